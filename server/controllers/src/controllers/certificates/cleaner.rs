//! Deletes certificate requests that are settled or forgotten, after the times that Kubernetes uses.

use api_kinds::certificates::pod_request::POD_CERTIFICATE_REQUEST;
use api_kinds::certificates::signing_request::CERTIFICATE_SIGNING_REQUEST;
use api_kinds::certificates::x509;
use api_kinds::path::{items, text};
use api_kinds::time;

use super::request;
use crate::objects::Object;
use crate::{Controller, Intent, Now, Plan};

pub(crate) static SIGNING_REQUESTS: Controller =
    Controller::new("certificatesigningrequest-cleaner-controller", request::wakes, |view, key, now| {
        delete_when_due(view.object(&CERTIFICATE_SIGNING_REQUEST, key), end_us, now)
    })
    .of(&CERTIFICATE_SIGNING_REQUEST);

pub(crate) static POD_REQUESTS: Controller = Controller::new(
    "podcertificaterequest-cleaner-controller",
    |_, change| change.key_if(&POD_CERTIFICATE_REQUEST),
    |view, key, now| {
        delete_when_due(view.object(&POD_CERTIFICATE_REQUEST, key), |one| Some(created_us(one)? + POD_REQUEST_US), now)
    },
)
.of(&POD_CERTIFICATE_REQUEST);

const MINUTE_US: i64 = 60_000_000;
/// For the requester to fetch the certificate or the refusal.
const SETTLED_US: i64 = 60 * MINUTE_US;
/// For an approver or a signer to act.
const WAITING_US: i64 = 24 * 60 * MINUTE_US;
/// A kubelet that has no answer by then asks again.
const POD_REQUEST_US: i64 = 15 * MINUTE_US;

fn delete_when_due(object: Option<Object<'_>>, end_us: fn(Object<'_>) -> Option<i64>, now: &Now) -> Plan {
    let Some(object) = object.filter(|object| object.json["metadata"]["deletionTimestamp"].is_null()) else {
        return Plan::default();
    };
    match end_us(object) {
        Some(end_us) if end_us <= now.wall_us => Plan::of([Intent::delete(object.kind, object.meta)]),
        again_at_us => Plan { again_at_us, ..Plan::default() },
    }
}

fn created_us(object: Object<'_>) -> Option<i64> {
    time::parse(text(&object.json["metadata"], "creationTimestamp"))
}

fn end_us(object: Object<'_>) -> Option<i64> {
    let by_conditions = items(object.status(), "conditions").iter().filter_map(|condition| {
        let kept_us = match text(condition, "type") {
            "Approved" if !request::is_issued(object) => WAITING_US,
            "Approved" | "Denied" | "Failed" => SETTLED_US,
            _ => return None,
        };
        Some(time::parse(text(condition, "lastUpdateTime"))? + kept_us)
    });
    let certificate = x509::certificates(&x509::bytes(&object.status()["certificate"])).into_iter().flatten().next();
    let expiry_us = certificate.map(|certificate| certificate.not_after_s.saturating_mul(1_000_000));
    by_conditions.chain(expiry_us).min().or_else(|| Some(created_us(object)? + WAITING_US))
}
