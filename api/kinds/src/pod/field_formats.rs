//! Fields that several parts of a pod spec have, and their formats: containers, ports, relative paths, user ids, pull policies.

use api_types::core::{Container, PodSpec};
use api_types::{Field, IntOrString, ListOf};

use crate::findings::Findings;
use crate::names;
use crate::validation::Cursor;

/// The containers that a pod is created with. Findings come in this order, unless a check says otherwise.
pub(super) const CONTAINER_LISTS: [Field<PodSpec, ListOf<Container>>; 2] =
    [PodSpec::CONTAINERS, PodSpec::INIT_CONTAINERS];

/// Findings about the number of a port. An absent one is 0.
pub(crate) fn port_number(port: Cursor<'_, i64>, findings: &mut Findings) {
    for message in names::port_number(port.integer()) {
        findings.invalid(port.at, port.integer(), &message);
    }
}

/// Findings about a port that is given by number or by name.
pub(crate) fn port_number_or_name(port: Cursor<'_, IntOrString>, findings: &mut Findings) {
    match port.as_str() {
        Some(name) => findings.names(port.at, name, names::port_name(name)),
        None => port_number(port.cast(), findings),
    }
}

/// A relative path that stays where it is.
pub(super) fn relative_path(path: Cursor<'_, String>, findings: &mut Findings) {
    if path.text().starts_with('/') {
        path.invalid("must be a relative path", findings);
    }
    forbid_backsteps(path, findings);
}

/// No segment of the path may go up.
pub(super) fn forbid_backsteps(path: Cursor<'_, String>, findings: &mut Findings) {
    if !no_backsteps(path.text()) {
        path.invalid("must not contain '..'", findings);
    }
}

/// Whether no segment of a path goes up.
pub(super) fn no_backsteps(path: &str) -> bool {
    path.split('/').all(|segment| segment != "..")
}

/// Findings about the id of a Unix user or group.
pub(super) fn id(id: Cursor<'_, i64>, findings: &mut Findings) {
    if id.is_set() {
        for message in names::in_range(id.integer(), 0, i64::from(i32::MAX)) {
            id.invalid(&message, findings);
        }
    }
}
