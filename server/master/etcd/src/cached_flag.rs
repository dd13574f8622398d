//! A cached flag of the replicated state. A snapshot for every call would slow down writes, which
//! copy the state that a reader holds.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

/// How long a value is cached: about one heartbeat, by which a follower may lag anyway.
const TTL_MS: u64 = 100;

pub(crate) struct CachedFlag {
    start: Instant,
    /// When the value was read, in milliseconds since `start`; 0 to read it again.
    checked_ms: AtomicU64,
    value: AtomicBool,
}

impl CachedFlag {
    pub(crate) fn new() -> Self {
        Self { start: Instant::now(), checked_ms: AtomicU64::new(0), value: AtomicBool::new(false) }
    }

    /// Makes the next call read the value.
    pub(crate) fn expire(&self) {
        self.checked_ms.store(0, Ordering::Release);
    }

    /// The value, at most [`TTL_MS`] old.
    pub(crate) fn get(&self, read: impl FnOnce() -> bool) -> bool {
        let now = u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX).max(1);
        let checked = self.checked_ms.load(Ordering::Acquire);
        if checked == 0 || now.saturating_sub(checked) >= TTL_MS {
            self.value.store(read(), Ordering::Relaxed);
            self.checked_ms.store(now, Ordering::Release);
        }
        self.value.load(Ordering::Relaxed)
    }
}
