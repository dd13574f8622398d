//! Strategies that several kinds share.

use api_json::Value;

use crate::Strategy;
use crate::equality::same;
use crate::kind::{bump_generation, keep_all_but_status, keep_status, set_generation, set_status};
use crate::path::{copy, integer, part};

/// A kind without a status, whose spec bumps the generation.
pub(crate) const SPEC_ONLY: Strategy =
    Strategy { prepare_create: |new| set_generation(new, 1), prepare_update: bump_generation, ..Strategy::PLAIN };

/// A kind with a status, and without a generation.
pub(crate) const STATUS_ONLY: Strategy = Strategy {
    prepare_create: |new| set_status(new, api_json::json!({})),
    prepare_update: keep_status,
    prepare_status: take_status_alone,
    ..Strategy::PLAIN
};

/// The rules of a subresource that takes the whole object and writes one part of it.
#[derive(Clone, Copy, Debug)]
pub struct PartialUpdate {
    /// Restores everything else from the old object.
    pub prepare: fn(new: &mut Value, old: &Value),
    /// Findings about the result.
    pub validate: fn(new: &Value, old: &Value) -> crate::Causes,
}

/// Of an update through `/status` the metadata is dropped too (`ResetObjectMetaForStatus`).
pub(crate) fn take_status_alone(new: &mut Value, old: &Value) {
    keep_all_but_status(new, old);
    keep_metadata(new, old);
}

/// The metadata that clients write stays as it was.
pub(crate) fn keep_metadata(new: &mut Value, old: &Value) {
    if let Some(metadata) = part(new, "metadata") {
        for field in ["labels", "annotations", "finalizers", "ownerReferences"] {
            copy(metadata, &old["metadata"], field);
        }
    }
}

/// Bumps the generation when a field has changed, for kinds that have no spec or begin without a generation.
pub(crate) fn bump_generation_by(field: &str, new: &mut Value, old: &Value) {
    if !same(&new[field], &old[field]) {
        set_generation(new, integer(&old["metadata"], "generation") + 1);
    }
}
