//! CustomResourceDefinition (apiextensions.k8s.io/v1), and the kinds that such objects define. Their schemas are judged and
//! compiled in `api/crd`, which has CEL.

mod approval;
mod conversion;
mod crd;
mod custom_kind;
mod validate;

pub use approval::Approval;
pub use crd::{Condition, Crd, CrdVersion, Names, PrinterColumn, ScalePaths};
pub use validate::each_version;

use api_json::{Value, json};

use crate::kind::{bump_generation, column, keep_status, set_generation, set_status, status, wide};
use crate::path::{default as default_field, default_text, is_true, items, part, set, text};
use crate::{Cell, Column, Kind, Scope, Strategy};

/// The finalizer that keeps a definition until its objects are gone.
pub const CLEANUP_FINALIZER: &str = "customresourcecleanup.apiextensions.k8s.io";

/// The field manager of storage version migrations.
pub const STORAGE_MIGRATOR: &str = "storage-version-migrator-controller";

/// CustomResourceDefinition.
pub static CUSTOM_RESOURCE_DEFINITION: Kind = Kind {
    group: "apiextensions.k8s.io",
    kind: "CustomResourceDefinition",
    plural: "customresourcedefinitions",
    singular: "customresourcedefinition",
    short_names: &["crd", "crds"],
    categories: &["api-extensions"],
    scope: Scope::Cluster,
    schema: "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinition",
    subresources: &[status("CustomResourceDefinition")],
    strategy: Strategy {
        default,
        prepare_create: |new| {
            set_status(new, json!({}));
            set_generation(new, 1);
            record_storage_version(new);
        },
        prepare_update: |new, old| {
            keep_status(new, old);
            bump_generation(new, old);
            record_storage_version(new);
        },
        validate: validate::validate,
        validate_create: |new| approval::validate(new, None),
        validate_update: validate::validate_update,
        validate_status: validate::validate_status,
        unconditional_update: false,
        ..Strategy::SPEC_AND_STATUS
    },
    columns: &[
        column("Scope"),
        column("Versions"),
        Column { kind: "date", ..column("Created At") },
        wide("Group"),
        wide("Kind"),
        wide("ShortNames"),
        Column { kind: "boolean", ..wide("Established") },
    ],
    cells,
    ..Kind::BASE
};

fn cells(crd: &Value, _now_us: i64) -> Vec<Cell> {
    let spec = &crd["spec"];
    let shown =
        |version| format!("{}{}", text(version, "name"), if is_true(version, "storage") { "(storage)" } else { "" });
    let mut versions: Vec<String> =
        items(spec, "versions").iter().filter(|version| is_true(version, "served")).map(shown).collect();
    versions.sort();
    let short_names: Vec<&str> = items(&spec["names"], "shortNames").iter().filter_map(Value::as_str).collect();
    vec![
        text(spec, "scope").into(),
        versions.join(",").into(),
        text(&crd["metadata"], "creationTimestamp").into(),
        text(spec, "group").into(),
        text(&spec["names"], "kind").into(),
        short_names.join(",").into(),
        validate::is_established(crd).into(),
    ]
}

fn default(crd: &mut Value) {
    let Some(spec) = part(crd, "spec") else { return };
    if let Some(names) = part(spec, "names").filter(|names| !text(names, "kind").is_empty()) {
        let kind = text(names, "kind").to_owned();
        default_text(names, "singular", &kind.to_lowercase());
        default_text(names, "listKind", &format!("{kind}List"));
    }
    default_field(spec, "conversion", || json!({"strategy": "None"}));
    if let Some(service) = ["conversion", "webhook", "clientConfig", "service"].into_iter().try_fold(spec, part) {
        default_field(service, "port", || 443.into());
    }
}

/// Adds the storage version to `status.storedVersions`: objects may exist in it from here on.
fn record_storage_version(crd: &mut Value) {
    let Some(storage) = items(&crd["spec"], "versions").iter().find(|version| is_true(version, "storage")) else {
        return;
    };
    let mut stored = items(&crd["status"], "storedVersions").to_vec();
    if !stored.contains(&storage["name"]) {
        stored.push(storage["name"].clone());
        set(&mut crd["status"], "storedVersions", stored.into());
    }
}

/// At the first DELETE of a definition: it stays, terminating, until a controller has deleted its objects.
pub fn begin_deletion(crd: &mut Value, now_us: i64) {
    let mut finalizers = items(&crd["metadata"], "finalizers").to_vec();
    if !finalizers.iter().any(|finalizer| finalizer == CLEANUP_FINALIZER) {
        finalizers.push(CLEANUP_FINALIZER.into());
    }
    set(&mut crd["metadata"], "finalizers", finalizers.into());
    let mut conditions = items(&crd["status"], "conditions").to_vec();
    conditions.retain(|condition| condition["type"] != "Terminating");
    conditions.push(json!({
        "type": "Terminating", "status": "True", "lastTransitionTime": crate::time::rfc3339(now_us),
        "reason": "InstanceDeletionPending",
        "message": "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon",
    }));
    set(&mut crd["status"], "conditions", conditions.into());
}
