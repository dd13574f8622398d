//! StorageClass (storage.k8s.io/v1).

use api_json::Value;

use crate::findings::Findings;
use crate::kind::{age, column};
use crate::path::{Path, default, entries, has, is_true, items, text};
use crate::warnings::{Warnings, replaced_label};
use crate::{Causes, Cell, Kind, Scope, Strategy, names};

/// StorageClass.
pub static STORAGE_CLASS: Kind = Kind {
    group: "storage.k8s.io",
    kind: "StorageClass",
    plural: "storageclasses",
    singular: "storageclass",
    short_names: &["sc"],
    scope: Scope::Cluster,
    schema: "io.k8s.api.storage.v1.StorageClass",
    strategy: Strategy {
        default: |object| {
            default(object, "reclaimPolicy", || "Delete".into());
            default(object, "volumeBindingMode", || "Immediate".into());
        },
        validate,
        validate_update: |new, old| {
            let mut findings = Findings::default();
            for field in ["parameters", "provisioner", "reclaimPolicy", "volumeBindingMode"] {
                findings.immutable_unshown(Path::root(field), &new[field], &old[field]);
            }
            findings.done()
        },
        warnings: |class, _| warnings(class),
        ..Strategy::PLAIN
    },
    name_cell: Some(|object| {
        let name = text(&object["metadata"], "name");
        let default = text(&object["metadata"]["annotations"], "storageclass.kubernetes.io/is-default-class") == "true";
        if default { format!("{name} (default)") } else { name.to_owned() }
    }),
    columns: &[
        column("Provisioner"),
        column("ReclaimPolicy"),
        column("VolumeBindingMode"),
        column("AllowVolumeExpansion"),
        column("Age"),
    ],
    cells,
    returns_deleted: true,
    ..Kind::BASE
};

const PARAMETERS_MAX: usize = 512;
const PARAMETERS_BYTES_MAX: usize = 256 * 1024;

/// Labels of nodes that were replaced, where volumes are to be reachable from.
fn warnings(class: &Value) -> Vec<String> {
    let mut warnings = Warnings::default();
    let list = Path::root("allowedTopologies");
    for (index, topology) in items(class, "allowedTopologies").iter().enumerate() {
        let at = list.index(index);
        let terms = at.field("matchLabelExpressions");
        for (index, term) in items(topology, "matchLabelExpressions").iter().enumerate() {
            if let Some(message) = replaced_label(text(term, "key")) {
                warnings.at(terms.index(index).field("key"), message);
            }
        }
    }
    warnings.done()
}

/// Findings about the driver that a class names in this field, and about its parameters.
pub(super) fn validate_driver_and_parameters(object: &Value, field: &str, findings: &mut Findings) {
    let at = Path::root(field);
    match text(object, field) {
        "" => findings.required(at, ""),
        provisioner => {
            let lower = provisioner.to_lowercase();
            findings.names(at, &lower, names::qualified_name(&lower));
        }
    }
    let at = Path::root("parameters");
    let mut bytes = 0;
    let mut count = 0;
    for (key, value) in entries(object, "parameters") {
        if key.is_empty() {
            findings.invalid(at, key, "field can not be empty.");
        }
        count += 1;
        bytes += key.len() + value.as_str().map_or(0, str::len);
    }
    if count > PARAMETERS_MAX {
        findings.too_long(at, PARAMETERS_MAX);
    } else if bytes > PARAMETERS_BYTES_MAX {
        findings.too_long(at, PARAMETERS_BYTES_MAX);
    }
}

fn validate(object: &Value) -> Causes {
    let mut findings = Findings::default();
    validate_driver_and_parameters(object, "provisioner", &mut findings);
    findings.one_of(Path::root("reclaimPolicy"), text(object, "reclaimPolicy"), &["Delete", "Retain"]);
    if has(object, "volumeBindingMode") {
        let mode = text(object, "volumeBindingMode");
        findings.one_of(Path::root("volumeBindingMode"), mode, &["Immediate", "WaitForFirstConsumer"]);
    } else {
        findings.required(Path::root("volumeBindingMode"), "");
    }
    findings.done()
}

fn cells(object: &Value, now_us: i64) -> Vec<Cell> {
    vec![
        text(object, "provisioner").into(),
        text(object, "reclaimPolicy").into(),
        text(object, "volumeBindingMode").into(),
        is_true(object, "allowVolumeExpansion").into(),
        age(object, now_us),
    ]
}
