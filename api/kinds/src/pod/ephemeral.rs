//! Ephemeral containers (`pods/ephemeralcontainers`, KEP-277), for debugging a running pod. They can be added, not
//! changed or removed.

use api_json::Value;

use crate::Causes;
use crate::equality::same;
use crate::findings::Findings;
use crate::kind::bump_generation;
use crate::path::{Path, by_name, items, part, remove, set, text};
use crate::strategy::PartialUpdate;

const FIELD: &str = "ephemeralContainers";

/// The rules of the subresource.
pub const EPHEMERAL_CONTAINERS: PartialUpdate = PartialUpdate {
    prepare,
    validate: |new, old| [super::spec::validate_pod(new), validate_update(new, old)].concat(),
};

/// Everything else stands as it was.
pub fn prepare(new: &mut Value, old: &Value) {
    let wanted = part(new, "spec").and_then(|spec| remove(spec, FIELD));
    let managers = part(new, "metadata").and_then(|metadata| remove(metadata, "managedFields"));
    *new = old.clone();
    if let Some(spec) = part(new, "spec") {
        match wanted {
            Some(wanted) => set(spec, FIELD, wanted),
            None => drop(remove(spec, FIELD)),
        }
    }
    if let (Some(metadata), Some(managers)) = (part(new, "metadata"), managers) {
        set(metadata, "managedFields", managers);
    }
    bump_generation(new, old);
}

/// Containers of each sort in a pod: a hundred times what pods have. Scheduler, quota and node look each one up in the status.
const CONTAINERS_MAX: usize = 1000;

/// A pod begins without, and with a bounded number of the others. A stored pod may have more.
pub(super) fn validate_create(pod: &Value) -> Causes {
    let mut findings = Findings::default();
    if !items(&pod["spec"], FIELD).is_empty() {
        findings.forbidden(Path::root("spec").field(FIELD), "cannot be set on create");
    }
    for list in ["initContainers", "containers"] {
        let count = items(&pod["spec"], list).len();
        if count > CONTAINERS_MAX {
            findings.too_many(Path::root("spec").field(list), count, CONTAINERS_MAX);
        }
    }
    findings.done()
}

/// Findings about an update: those that are there stay.
pub fn validate_update(new: &Value, old: &Value) -> Causes {
    let mut findings = Findings::default();
    let at = Path::root("spec");
    let count = items(&new["spec"], FIELD).len();
    if count > CONTAINERS_MAX.max(items(&old["spec"], FIELD).len()) {
        findings.too_many(at.field(FIELD), count, CONTAINERS_MAX);
    }
    let now = by_name(&new["spec"], FIELD);
    for before in items(&old["spec"], FIELD) {
        let name = text(before, "name");
        let message = match now.get(name) {
            None => "removed",
            Some(after) if !same(after, before) => "changed",
            Some(_) => continue,
        };
        findings.forbidden(at.field(FIELD), &format!("existing ephemeral containers {name:?} may not be {message}\n"));
    }
    findings.done()
}
