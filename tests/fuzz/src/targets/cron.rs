//! Cron schedules, as `schedule|zone|time`: the next time is later, and the first of its kind.

use api_kinds::batch::schedule::Schedule;
use api_kinds::time::{self, Zone};

use crate::target::{Target, lines};

pub(super) const TARGET: Target = Target { name: "cron", seeds: || lines(SEEDS), check };

const SEEDS: &str = "
*/15 0-6 1,15 jan-mar MON|UTC|2026-01-31T12:00:00Z
30 2 ? * 0|Europe/Berlin|2026-03-28T12:00:00+01:00
5/10 0 29 2 *|America/Sao_Paulo|2017-10-14T23:59:59.999999Z
CRON_TZ=UTC @yearly|Pacific/Apia|9998-12-29T00:00:00Z
@midnight|Australia/Lord_Howe|1969-12-31T23:59:59Z
@every 1h30m0.5s|UTC|2026-01-31T12:00:07.5Z
";

fn check(input: &[u8]) -> Option<()> {
    let mut parts = str::from_utf8(input).ok()?.split('|');
    let schedule = Schedule::parse(parts.next()?).ok()?;
    let (zone, after_us) = (Zone::named(parts.next()?)?, time::parse(parts.next()?)?);
    let next_us = schedule.next_us(after_us, &zone)?;
    assert!(next_us > after_us);
    time::rfc3339_in(next_us, &zone);
    if matches!(schedule, Schedule::At { .. }) {
        assert_eq!(schedule.next_us(next_us - 1, &zone), Some(next_us));
    }
    Some(())
}
