//! A moment in a cluster's past, as a user types it, and times in the user's zone.

use std::fmt;
use std::str::FromStr;

use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;
use jiff::{Timestamp, Zoned};

/// A point in the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// Just after the write with this revision.
    Revision(u64),
    /// A time.
    Time(Timestamp),
}

impl Moment {
    /// The path below which the API shows this moment.
    pub fn root(self) -> String {
        format!("/trireme/at/{self}")
    }

    fn parse(text: &str, now: &Zoned) -> Option<Self> {
        if let Ok(revision) = text.parse() {
            return Some(Self::Revision(revision));
        }
        let time = if let Ok(ago) = api_duration::flag::duration(text) {
            now.timestamp().checked_sub(ago).ok()?
        } else if let Ok(time) = text.parse::<Timestamp>() {
            time
        } else if let Ok(local) = text.parse::<DateTime>() {
            local.to_zoned(now.time_zone().clone()).ok()?.timestamp()
        } else {
            let padded = if text.find(':')? == 1 { format!("0{text}") } else { text.to_owned() };
            let today = now.with().time(padded.parse::<Time>().ok()?).build().ok()?;
            if today > *now { today.yesterday().ok()?.timestamp() } else { today.timestamp() }
        };
        (time >= Timestamp::UNIX_EPOCH).then_some(Self::Time(time))
    }
}

impl FromStr for Moment {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let now = Timestamp::from_microsecond(trireme_process::clock::now_us()).unwrap_or_default();
        Self::parse(text, &now.to_zoned(local_zone()))
            .ok_or("a moment is 10m (ago), 14:05, \"2026-03-01 14:05\", 2026-03-01T14:05:00Z, or a revision")
    }
}

/// As the API takes it.
impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Revision(revision) => write!(f, "{revision}"),
            Self::Time(time) => write!(f, "{time:.3}"),
        }
    }
}

/// The zone that `TZ` names, else the machine's, else UTC.
pub fn local_zone() -> TimeZone {
    let file = |path: &str| TimeZone::tzif("local", &std::fs::read(path).ok()?).ok();
    let zone = match std::env::var("TZ") {
        Ok(name) => {
            let name = name.trim_start_matches(':');
            TimeZone::get(name).or_else(|_| TimeZone::posix(name)).ok().or_else(|| file(name))
        }
        Err(_) => file("/etc/localtime"),
    };
    zone.unwrap_or(TimeZone::UTC)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_is_read_in_the_users_zone() {
        let now: Zoned = "2026-03-02T14:30:00[Europe/Berlin]".parse().unwrap();
        for (text, expected) in [
            ("1405", Some("1405")),
            ("10m", Some("2026-03-02T13:20:00.000Z")),
            ("2d", Some("2026-02-28T13:30:00.000Z")),
            ("14:05", Some("2026-03-02T13:05:00.000Z")),
            ("9:05:30", Some("2026-03-02T08:05:30.000Z")),
            ("23:00", Some("2026-03-01T22:00:00.000Z")),
            ("2026-03-01 14:05", Some("2026-03-01T13:05:00.000Z")),
            ("2026-03-01", Some("2026-02-28T23:00:00.000Z")),
            ("2026-03-01T14:05:00.25+02:00", Some("2026-03-01T12:05:00.250Z")),
            ("25:00", None),
            ("-5m", None),
            ("99999d", None),
            ("soon", None),
            ("", None),
        ] {
            assert_eq!(Moment::parse(text, &now).map(|moment| moment.to_string()).as_deref(), expected, "{text}");
        }
    }
}
