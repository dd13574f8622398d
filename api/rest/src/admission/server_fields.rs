//! Fields that only the server writes, mostly from the user and the time of a request. They are set
//! last, so that no webhook changes them.

use api_admission::Operation;
use api_admission::default_rule::{MARK, SYSTEM_NAMESPACE};
use api_json::Value;
use api_kinds::Kind;
use api_kinds::certificates::signing_request;
use api_kinds::resource::{device_taint_rule, slice};
use api_types::View;
use api_types::core::{LimitRange, Namespace};

use super::request::Request;
use crate::Api;

pub(super) fn set(api: &Api, request: &Request<'_>, object: &mut Value) {
    if request.operation == Operation::Delete {
        return;
    }
    let identity = &request.context.identity;
    match (request.context.kind.builtin_name(), request.old) {
        ("CertificateSigningRequest", None) => {
            signing_request::set_requester(object, identity.user_info().json())
        }
        ("CertificateSigningRequest", Some(old)) => {
            signing_request::set_condition_times(object, old, api.now_us())
        }
        ("LimitRange", None) if LimitRange::of(object).metadata().name().is_empty() => {
            LimitRange::of_mut(object).metadata_mut().set_name(api.config.uid());
        }
        ("DeviceTaintRule" | "ResourceSlice", old) => {
            date_taints(request.context.kind, object, old, api.now_us())
        }
        ("Namespace", old) if request.name == SYSTEM_NAMESPACE && !request.context.trusted => {
            keep_mark(Namespace::of_mut(object), Namespace::of(old.unwrap_or_default()));
        }
        _ => {}
    }
}

/// No client sets or removes the mark of Pod Security, so `kubectl replace` and `undo` keep it.
fn keep_mark(new: &mut Namespace, old: &Namespace) {
    let stored = old.metadata().annotations().get(MARK);
    if new.metadata().annotations().get(MARK) == stored {
        return;
    }
    let annotations = new.metadata_mut().annotations_mut();
    match stored {
        Some(value) => annotations.insert(MARK, value),
        None => drop(annotations.remove(MARK)),
    }
}

/// Sets `timeAdded` of device taints. For a new object that is a default, which the object's field
/// manager then owns.
pub(crate) fn date_taints(kind: &Kind, object: &mut Value, old: Option<&Value>, now_us: i64) {
    match kind.builtin_name() {
        "DeviceTaintRule" => device_taint_rule::set_time_added(object, old, now_us),
        "ResourceSlice" => slice::set_time_added(object, now_us),
        _ => {}
    }
}
