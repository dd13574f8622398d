//! Formats of fields that several parts of a pod spec have: ports, relative paths, user ids, pull policies.

use api_json::Value;

use crate::findings::Findings;
use crate::names;
use crate::path::{Path, has, integer, text};

const PULL_POLICIES: &[&str] = &["Always", "IfNotPresent", "Never"];

/// Findings about a policy of pulling images.
pub(super) fn pull_policy(value: &Value, field: &str, at: Path<'_>, findings: &mut Findings) {
    match text(value, field) {
        "" => findings.required(at.field(field), ""),
        policy => findings.one_of(at.field(field), policy, PULL_POLICIES),
    }
}

/// Findings about the number of a port.
pub(crate) fn port_number(at: Path<'_>, number: i64, findings: &mut Findings) {
    for message in names::port_number(number) {
        findings.invalid(at, number, &message);
    }
}

/// Findings about a port that is given by number or by name.
pub(crate) fn port_number_or_name(at: Path<'_>, port: &Value, findings: &mut Findings) {
    match port {
        Value::String(name) => findings.names(at, name, names::port_name(name)),
        port => port_number(at, port.as_i64().unwrap_or(0), findings),
    }
}

/// A relative path that stays where it is.
pub(super) fn relative_path(path: &str, at: Path<'_>, findings: &mut Findings) {
    if path.starts_with('/') {
        findings.invalid(at, path, "must be a relative path");
    }
    if !no_backsteps(path) {
        findings.invalid(at, path, "must not contain '..'");
    }
}

/// Whether no segment of a path goes up.
pub(super) fn no_backsteps(path: &str) -> bool {
    path.split('/').all(|segment| segment != "..")
}

/// Findings about the id of a Unix user or group.
pub(super) fn id(value: &Value, field: &str, at: Path<'_>, findings: &mut Findings) {
    if has(value, field) {
        for message in names::in_range(integer(value, field), 0, i64::from(i32::MAX)) {
            findings.invalid(at.field(field), &value[field], &message);
        }
    }
}
