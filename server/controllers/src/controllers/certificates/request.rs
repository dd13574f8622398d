//! What approver and signer share about a CertificateSigningRequest.

use api_json::{Value, json};
use api_kinds::certificates::signing_request::{CERTIFICATE_SIGNING_REQUEST, is};
use api_kinds::path::{items, text};

use crate::objects::Object;
use crate::{Change, Key, View};

pub(super) fn wakes(_: &View, change: &Change) -> Vec<Key> {
    change.key_if(&CERTIFICATE_SIGNING_REQUEST)
}

pub(super) fn is_issued(request: Object<'_>) -> bool {
    !text(request.status(), "certificate").is_empty()
}

/// The request of a key, if it may still get a certificate.
pub(super) fn open<'a>(view: &'a View, key: &Key) -> Option<Object<'a>> {
    let request = view.object(&CERTIFICATE_SIGNING_REQUEST, key)?;
    (!is_issued(request) && !is(request.json, "Denied") && !is(request.json, "Failed")).then_some(request)
}

/// The fields of a status with one more condition. The API sets its times.
pub(super) fn with_condition(request: Object<'_>, kind: &str, reason: &str, message: &str) -> Value {
    let mut conditions = items(request.status(), "conditions").to_vec();
    conditions.push(json!({"type": kind, "status": "True", "reason": reason, "message": message}));
    json!({"conditions": conditions})
}
