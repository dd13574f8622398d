//! Administrative access to devices (KEP-5018): only claims in a namespace with a label may ask for it.

use api_json::Value;
use api_kinds::core::namespace::NAMESPACE;
use api_kinds::{Cause, Reason};

use crate::review::{Plugin, Refusal, Review};

pub(super) const PLUGIN: Plugin =
    Plugin { validate, ..Plugin::new("DeviceAdminAccess", &["ResourceClaim", "ResourceClaimTemplate"]) };

const LABEL: &str = "resource.kubernetes.io/admin-access";
/// The lists whose items may have `adminAccess`.
const LISTS: [&str; 3] =
    ["/spec/devices/requests", "/spec/spec/devices/requests", "/status/allocation/devices/results"];

fn validate(review: &mut Review<'_>, claim: &Value) -> Result<(), Refusal> {
    let first = |object: &Value, list: &str| {
        let asks = |item: &Value| item["adminAccess"] == true || item["exactly"]["adminAccess"] == true;
        object.pointer(list)?.as_array()?.iter().position(asks)
    };
    for list in LISTS {
        if let (Some(index), None) = (first(claim, list), first(review.old, list))
            && review.existing(&NAMESPACE, review.namespace)?["metadata"]["labels"][LABEL] != "true"
        {
            let field = format!("{}[{index}].adminAccess", list[1..].replace('/', "."));
            let message = format!(
                "Forbidden: admin access to devices requires the `{LABEL}: true` label on the containing namespace"
            );
            return Err(Refusal::Invalid(vec![Cause { reason: Reason::Forbidden, field, message }]));
        }
    }
    Ok(())
}
