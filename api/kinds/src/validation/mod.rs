//! Building blocks of validation: a value with its path, and the checks that many kinds share.

pub(crate) mod conditions;
mod field;

pub(crate) use field::Field;

use api_json::Value;

use crate::findings::Findings;
use crate::{Causes, names};

/// Bytes of the name of a CSI or DRA driver.
const DRIVER_NAME_BYTES_MAX: usize = 63;

/// The findings of a check about one field of an object.
pub(crate) fn check(object: &Value, path: &str, check: impl FnOnce(Field<'_>, &mut Findings)) -> Causes {
    let mut findings = Findings::default();
    check(Field::of(object, path), &mut findings);
    findings.done()
}

/// Findings about fields that an update may not change.
pub(crate) fn immutable(new: &Value, old: &Value, paths: &[&str]) -> Causes {
    let mut findings = Findings::default();
    for path in paths {
        let field = Field::of(new, path);
        findings.immutable(field.at, field.value, Field::of(old, path).value);
    }
    findings.done()
}

/// The name of a CSI or DRA driver: a short domain, in any case.
pub(crate) fn driver_name(name: Field<'_>, findings: &mut Findings) {
    name.max_bytes(DRIVER_NAME_BYTES_MAX, findings);
    name.required_name(|name| names::dns1123_subdomain(&name.to_lowercase()), findings);
}

/// The Service behind a webhook or an aggregated API.
pub(crate) fn service_reference(service: Field<'_>, findings: &mut Findings) {
    service.get("name").require("", findings);
    service.get("namespace").require("", findings);
    let port = service.get("port");
    for message in names::port_number(port.integer()) {
        port.invalid(&format!("port is not valid: {message}"), findings);
    }
}
