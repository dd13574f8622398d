//! PersistentVolumeClaimResize: a claim grows only if it is bound and its class allows expansion.

use api_json::Value;
use api_kinds::quantity::Quantity;
use api_kinds::storage::storage_class::STORAGE_CLASS;

use crate::resources::storage_class;
use crate::review::{Plugin, Refusal, Review, require};

pub(super) const PLUGIN: Plugin =
    Plugin { validate, ..Plugin::new("PersistentVolumeClaimResize", &["PersistentVolumeClaim"]) };

fn validate(review: &mut Review<'_>, claim: &Value) -> Result<(), Refusal> {
    let size = |claim: &Value| Quantity::of_json(&claim["spec"]["resources"]["requests"]["storage"]);
    if !review.updates("") || size(claim) <= size(review.old) {
        return Ok(());
    }
    require!(review.old["status"]["phase"] == "Bound", "Only bound persistent volume claims can be expanded");
    let class = storage_class(review.old).and_then(|name| review.get(&STORAGE_CLASS, name));
    require!(
        class.is_some_and(|class| class["allowVolumeExpansion"] == true),
        "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize"
    );
    Ok(())
}
