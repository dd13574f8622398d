//! StorageVersionMigration (storagemigration.k8s.io/v1): a request to write every object of a resource anew.

use api_json::Value;

use crate::kind::{column, status};
use crate::path::text;
use crate::validation::conditions::{self, holds};
use crate::validation::{check, immutable};
use crate::{Causes, Cell, Kind, Scope, Strategy, names, strategy};

/// StorageVersionMigration.
pub static STORAGE_VERSION_MIGRATION: Kind = Kind {
    group: "storagemigration.k8s.io",
    kind: "StorageVersionMigration",
    plural: "storageversionmigrations",
    singular: "storageversionmigration",
    scope: Scope::Cluster,
    schema: "io.k8s.api.storagemigration.v1.StorageVersionMigration",
    subresources: &[status("StorageVersionMigration")],
    strategy: Strategy {
        validate: |migration| {
            check(migration, "spec.resource", |resource, findings| {
                resource.get("resource").require("resource is required to be set", findings);
                resource.get("resource").optional_name(names::dns1035_label, findings);
                resource.get("group").optional_name(names::dns1123_subdomain, findings);
            })
        },
        validate_update: |new, old| immutable(new, old, &["spec"]),
        validate_status,
        unconditional_update: false,
        ..strategy::STATUS_ONLY
    },
    columns: &[column("Resource"), column("Status")],
    cells,
    ..Kind::BASE
};

fn validate_status(new: &Value, old: &Value) -> Causes {
    check(new, "status", |status, findings| {
        let (version, list) = (status.get("resourceVersion"), status.get("conditions"));
        if version.text().starts_with('0') || !version.text().bytes().all(|byte| byte.is_ascii_digit()) {
            version.invalid(&format!("resource version is not well formed: {}", version.text()), findings);
        }
        conditions::validate(list, findings);
        if !text(&old["status"], "resourceVersion").is_empty() {
            findings.immutable(version.at, version.value, &old["status"]["resourceVersion"]);
        }
        if holds(new, "Succeeded") && holds(new, "Failed") {
            list.invalid("Both success and failed conditions cannot be true at the same time", findings);
        }
        for (kind, shown) in [("Succeeded", "Success"), ("Failed", "Failed")] {
            if holds(old, kind) && !holds(new, kind) {
                list.invalid(&format!("{shown} condition cannot be set to false once it is true"), findings);
            }
        }
    })
}

fn cells(migration: &Value, _: i64) -> Vec<Cell> {
    let resource = &migration["spec"]["resource"];
    let name = format!("{}.{}", text(resource, "resource"), text(resource, "group"));
    let state = ["Succeeded", "Failed", "Running"].into_iter().find(|kind| holds(migration, kind));
    vec![name.trim_end_matches('.').into(), state.unwrap_or("Unknown").into()]
}
