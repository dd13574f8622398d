//! Clock steps: the revisions at which the history's time goes back, because a clock was wrong or has been corrected.
//!
//! Between two steps times only rise, so a search by time looks at each such range separately.

use serde::{Deserialize, Serialize};

use super::rows::{self, CLOCK_STEPS, Rows, Unreadable};
use super::{Change, Operation, Replaced};
use crate::Revision;

/// A step back in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockStep {
    /// The first revision after it.
    pub(super) revision: Revision,
    pub(super) from_ms: i64,
    pub(super) to_ms: i64,
}

/// The steps between consecutive changes.
pub(super) fn between(changes: &[(Change, Replaced)]) -> Vec<ClockStep> {
    let timed = changes.iter().map(|(change, _)| change).filter(|change| change.operation != Operation::Purged);
    let pairs = timed.clone().zip(timed.skip(1));
    let steps =
        pairs.map(|(last, next)| ClockStep { revision: next.revision, from_ms: last.time_ms, to_ms: next.time_ms });
    steps.filter(|step| step.to_ms < step.from_ms).collect()
}

/// The first step above a revision that goes back across a time.
pub(super) fn next_across(
    rows: &mut dyn Rows,
    mut after: Revision,
    time_ms: i64,
) -> Result<Option<ClockStep>, Unreadable> {
    while let Some((revision, value)) = rows::seek_revision(rows, &rows::index_key(CLOCK_STEPS, b"", after + 1))? {
        let step: ClockStep = rows::decode(value)?;
        if (step.to_ms..step.from_ms).contains(&time_ms) {
            return Ok(Some(step));
        }
        after = revision;
    }
    Ok(None)
}
