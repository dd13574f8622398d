//! CSIDriver (storage.k8s.io/v1): what a CSI driver needs from Kubernetes.

use api_json::{Value, json};

use super::CSI_BASE;
use crate::findings::Findings;
use crate::kind::{age, boolean, column};
use crate::path::{count, default, is_true, items, set, text};
use crate::validation::{Field, check, immutable};
use crate::{Cell, Kind, Strategy, strategy};

/// CSIDriver.
pub static CSI_DRIVER: Kind = Kind {
    kind: "CSIDriver",
    plural: "csidrivers",
    singular: "csidriver",
    schema: "io.k8s.api.storage.v1.CSIDriver",
    strategy: Strategy {
        default: set_defaults,
        prepare_update: |new, old| strategy::bump_generation_by("spec", new, old),
        validate: |driver| check(driver, "spec", validate),
        validate_update: |new, old| immutable(new, old, &["spec.attachRequired", "spec.volumeLifecycleModes"]),
        unconditional_update: false,
        ..Strategy::PLAIN
    },
    columns: &[
        boolean("AttachRequired"),
        boolean("PodInfoOnMount"),
        boolean("StorageCapacity"),
        column("TokenRequests"),
        boolean("RequiresRepublish"),
        column("Modes"),
        column("Age"),
    ],
    cells,
    ..CSI_BASE
};

fn set_defaults(driver: &mut Value) {
    default(driver, "spec", || json!({}));
    let spec = &mut driver["spec"];
    default(spec, "attachRequired", || true.into());
    for name in
        ["podInfoOnMount", "storageCapacity", "requiresRepublish", "seLinuxMount", "preventPodSchedulingIfMissing"]
    {
        default(spec, name, || false.into());
    }
    default(spec, "fsGroupPolicy", || "ReadWriteOnceWithFSType".into());
    if count(spec, "volumeLifecycleModes") == 0 {
        set(spec, "volumeLifecycleModes", json!(["Persistent"]));
    }
}

fn validate(spec: Field<'_>, findings: &mut Findings) {
    spec.get("fsGroupPolicy").one_of(&["File", "None", "ReadWriteOnceWithFSType"], findings);
    let tokens = spec.get("tokenRequests");
    tokens.unique_field("audience", findings);
    for token in tokens.items() {
        let lifetime = token.get("expirationSeconds");
        lifetime.within(600.., "may not specify a duration less than 10 minutes", findings);
        lifetime.within(..=1 << 32, "may not specify a duration larger than 2^32 seconds", findings);
    }
    let modes = spec.get("volumeLifecycleModes");
    modes.items().for_each(|mode| findings.one_of(modes.at, mode.text(), &["Persistent", "Ephemeral"]));
    spec.get("nodeAllocatableUpdatePeriodSeconds").within(
        10..,
        "must be greater than or equal to 10 seconds",
        findings,
    );
    if let Some(field) = spec.find("serviceAccountTokenInSecrets").filter(|_| tokens.is_empty()) {
        field.invalid("serviceAccountTokenInSecrets is set but no tokenRequests are specified", findings);
    }
}

fn cells(driver: &Value, now_us: i64) -> Vec<Cell> {
    let spec = &driver["spec"];
    let audiences: Vec<&str> = items(spec, "tokenRequests").iter().map(|token| text(token, "audience")).collect();
    let modes: Vec<&str> = items(spec, "volumeLifecycleModes").iter().filter_map(Value::as_str).collect();
    vec![
        is_true(spec, "attachRequired").into(),
        is_true(spec, "podInfoOnMount").into(),
        is_true(spec, "storageCapacity").into(),
        if audiences.is_empty() { "<unset>".into() } else { audiences.join(",").into() },
        is_true(spec, "requiresRepublish").into(),
        modes.join(",").into(),
        age(driver, now_us),
    ]
}
