//! RuntimeClass (node.k8s.io/v1).

use std::collections::BTreeSet;

use api_json::{Value, json};

use crate::findings::Findings;
use crate::kind::{age, column};
use crate::path::{Path, part, text};
use crate::quantity::canonicalize_list;
use crate::validation::{Field, immutable};
use crate::{Causes, Kind, Scope, Strategy, meta, names, pod};

/// RuntimeClass.
pub static RUNTIME_CLASS: Kind = Kind {
    group: "node.k8s.io",
    kind: "RuntimeClass",
    plural: "runtimeclasses",
    singular: "runtimeclass",
    scope: Scope::Cluster,
    schema: "io.k8s.api.node.v1.RuntimeClass",
    strategy: Strategy {
        default: |class| {
            part(class, "overhead")
                .and_then(|overhead| part(overhead, "podFixed"))
                .into_iter()
                .for_each(canonicalize_list);
        },
        validate,
        validate_update: |new, old| immutable(new, old, &["handler"]),
        unconditional_update: false,
        create_on_update: true,
        ..Strategy::PLAIN
    },
    columns: &[column("Handler"), column("Age")],
    cells: |class, now_us| vec![text(class, "handler").into(), age(class, now_us)],
    ..Kind::BASE
};

fn validate(class: &Value) -> Causes {
    let mut findings = Findings::default();
    Field::of(class, "handler").required_name(names::dns1123_label, &mut findings);
    let overhead = json!({"limits": class["overhead"]["podFixed"].clone()});
    pod::check_resources(&overhead, Path::root("overhead"), &mut findings);
    let scheduling = Field::of(class, "scheduling");
    meta::labels(scheduling.value, scheduling.at, "nodeSelector", &mut findings);
    pod::check_tolerations(scheduling.value, scheduling.at, &mut findings);
    let tolerations = scheduling.get("tolerations");
    let mut seen = BTreeSet::new();
    for toleration in tolerations.items() {
        if !seen.insert(["key", "operator", "value", "effect"].map(|field| text(toleration.value, field))) {
            findings.duplicate(toleration.at, toleration.value);
        }
    }
    findings.done()
}
