//! The wall clock.

/// Microseconds since the Unix epoch.
pub fn now_us() -> i64 {
    std::time::UNIX_EPOCH
        .elapsed()
        .map_or(0, |since| since.as_micros().try_into().unwrap_or(i64::MAX))
}
