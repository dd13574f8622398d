//! DenyServiceExternalIPs: no Service gains an external IP, with which it could intercept traffic to any address.

use api_json::Value;
use api_kinds::path::items;

use crate::review::{Plugin, Refusal, Review, require};

pub(super) const PLUGIN: Plugin =
    Plugin { validate, is_default: false, ..Plugin::new("DenyServiceExternalIPs", &["Service"]) };

fn validate(review: &mut Review<'_>, service: &Value) -> Result<(), Refusal> {
    let known = items(&review.old["spec"], "externalIPs");
    let gains_none = items(&service["spec"], "externalIPs").iter().all(|address| known.contains(address));
    require!(gains_none, "Use of external IPs is denied by admission control");
    Ok(())
}
