//! Durations and timestamps as text.

use jiff::SignedDuration;
use jiff::civil::DateTime;

pub(crate) const SECOND_NS: i64 = 1_000_000_000;
pub(crate) const HOUR_NS: i64 = 3600 * SECOND_NS;
/// No honest duration or timestamp is longer, and data is parsed whenever it is read.
const TEXT_BYTES_MAX: usize = 128;

/// Nanoseconds of a duration in Go's form: `1h30m`, `-1.5s`.
pub fn parse_duration(text: &str) -> Option<i64> {
    parse_with(text, go_unit)
}

/// Nanoseconds of a string of the format `duration`, which also has days, weeks and words: `3 days`.
pub(super) fn parse_schema_duration(text: &str) -> Option<i64> {
    const WORDS: [(&str, i64); 8] = [
        ("nano", 1),
        ("micro", 1000),
        ("milli", 1_000_000),
        ("sec", SECOND_NS),
        ("min", 60 * SECOND_NS),
        ("h", HOUR_NS),
        ("d", 24 * HOUR_NS),
        ("w", 168 * HOUR_NS),
    ];
    parse_with(text, |unit| {
        let unit = unit.trim().to_lowercase();
        go_unit(&unit).or_else(|| Some(WORDS.iter().find(|(word, _)| unit.starts_with(word))?.1))
    })
}

fn go_unit(unit: &str) -> Option<i64> {
    Some(match unit {
        "ns" => 1,
        "us" | "µs" | "μs" => 1000,
        "ms" => 1_000_000,
        "s" => SECOND_NS,
        "m" => 60 * SECOND_NS,
        "h" => HOUR_NS,
        _ => return None,
    })
}

fn parse_with(text: &str, unit_ns: fn(&str) -> Option<i64>) -> Option<i64> {
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let (mut rest, mut total) = (text.strip_prefix(['-', '+']).unwrap_or(text), 0_i64);
    if rest == "0" || rest.len() > TEXT_BYTES_MAX {
        return (rest == "0").then_some(0);
    }
    loop {
        let (number, after) = rest.split_at(rest.find(|c| !is_numeric(c)).filter(|length| *length > 0)?);
        let (unit, after) = after.split_at(after.find(is_numeric).unwrap_or(after.len()));
        let ((whole, fraction), unit) = (number.split_once('.').unwrap_or((number, "")), unit_ns(unit)?);
        let whole = format!("0{whole}").parse::<i64>().ok()?.checked_mul(unit)?;
        let fraction = format!("0.{fraction}").parse::<f64>().ok()? * unit as f64;
        total = total.checked_add(whole)?.checked_add(fraction.round() as i64)?;
        if after.is_empty() {
            return Some(if text.starts_with('-') { -total } else { total });
        }
        rest = after;
    }
}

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
