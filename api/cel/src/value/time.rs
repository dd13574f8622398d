//! Timestamps as text.

use jiff::SignedDuration;
use jiff::civil::DateTime;

/// No honest timestamp is longer, and data is parsed whenever it is read.
const TEXT_BYTES_MAX: usize = 128;

/// A time of RFC 3339, in UTC.
pub(crate) fn parse_timestamp(text: &str) -> Option<DateTime> {
    let (local, offset) = match text.strip_suffix(['Z', 'z']) {
        Some(local) => (local, "+00:00"),
        None => text.split_at_checked(text.len().checked_sub("+00:00".len())?)?,
    };
    let is_sound =
        offset.starts_with(['+', '-']) && ("0000-00-00T00:00:00".len()..TEXT_BYTES_MAX).contains(&local.len());
    let local: DateTime = is_sound.then(|| local.parse().ok())??;
    local.checked_sub(parse_offset(offset)?).ok().filter(|time| time.year() >= 1)
}

/// `+01:00`.
pub(crate) fn parse_offset(text: &str) -> Option<SignedDuration> {
    let (hours, minutes) = text.strip_prefix('-').unwrap_or(text).split_once(':')?;
    let minutes = 60 * i64::from(hours.parse::<u8>().ok()?) + i64::from(minutes.parse::<u8>().ok()?);
    Some(SignedDuration::from_mins(if text.starts_with('-') { -minutes } else { minutes }))
}
