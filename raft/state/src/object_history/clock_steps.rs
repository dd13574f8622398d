//! Clock steps: the revisions at which the history's time goes back, because a clock was wrong or
//! has been corrected.
//!
//! Between two steps times only rise, so a search by time looks at each such range separately.

use serde::{Deserialize, Serialize};

use crate::Revision;

/// A step back in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockStep {
    /// The first revision after it.
    pub(super) revision: Revision,
    pub(super) from_ms: i64,
    pub(super) to_ms: i64,
}

/// The steps between consecutive changes, which are given by revision and time.
pub(super) fn between(changes: impl Iterator<Item = (Revision, i64)> + Clone) -> Vec<ClockStep> {
    let pairs = changes.clone().zip(changes.skip(1));
    let steps =
        pairs.map(|((_, from_ms), (revision, to_ms))| ClockStep { revision, from_ms, to_ms });
    steps.filter(|step| step.to_ms < step.from_ms).collect()
}
