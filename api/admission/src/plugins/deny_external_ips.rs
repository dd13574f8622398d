//! DenyServiceExternalIPs: no Service gains an external IP, with which it could intercept traffic
//! to any address.

use api_types::View;
use api_types::core::Service;

use crate::review::{Plugin, Refusal, Review, require, validating};

pub(super) const PLUGIN: Plugin = Plugin {
    validate: validating!(validate),
    is_default: false,
    ..Plugin::new("DenyServiceExternalIPs", &["Service"])
};

fn validate(review: &mut Review<'_>, service: &Service) -> Result<(), Refusal> {
    let known = Service::of(review.old).spec().external_ips();
    let gains_none = service.spec().external_ips().iter().all(|address| known.contains(address));
    require!(gains_none, "Use of external IPs is denied by admission control");
    Ok(())
}
