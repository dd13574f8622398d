//! Validation of the health of a volume, which a claim has in its status.

use std::collections::BTreeSet;

use api_types::ListOf;
use api_types::core::VolumeHealthCondition as Condition;

use crate::findings::Findings;
use crate::validation::{Cursor, conditions};

/// Kubernetes' limits.
const CONDITIONS_MAX: usize = 16;
const REASON_BYTES_MAX: usize = 256;
const MESSAGE_BYTES_MAX: usize = 1024;

/// Findings about the conditions of one volume.
pub(crate) fn validate(list: Cursor<'_, ListOf<Condition>>, findings: &mut Findings) {
    if !list.max_items(CONDITIONS_MAX, findings) {
        return;
    }

    let mut seen = BTreeSet::new();
    for condition in list.items() {
        let status = condition.read().status().map(|status| status.as_str());
        if !seen.insert((status, condition.read().reason())) {
            findings.duplicate(condition.at, condition.value);
        }
        condition.field(Condition::STATUS).required_known(findings);
        condition.field(Condition::REASON).required_name(conditions::reason, findings);
        condition.field(Condition::REASON).max_bytes(REASON_BYTES_MAX, findings);
        condition.field(Condition::MESSAGE).max_bytes(MESSAGE_BYTES_MAX, findings);
    }
}
