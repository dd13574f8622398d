//! PriorityClass (scheduling.k8s.io/v1).

use api_json::Value;
use api_types::core::PreemptionPolicy;
use api_types::scheduling::PriorityClass;
use api_types::{View, typed};

use crate::findings::Findings;
use crate::kind::{age, boolean, column, integer, set_generation};
use crate::path::Path;
use crate::validation::{Cursor, findings_of};
use crate::{Causes, Kind, Scope, Strategy};

/// The highest value that users' classes may have.
const HIGHEST_USER_PRIORITY: i64 = 1_000_000_000;

/// Name and value of the classes that every cluster has, and what they are for.
pub const SYSTEM_CLASSES: [(&str, i64, &str); 2] = [
    (
        "system-cluster-critical",
        2_000_000_000,
        "Used for system critical pods that must run in the cluster, but can be moved to another node if necessary.",
    ),
    (
        "system-node-critical",
        2_000_001_000,
        "Used for system critical pods that must not be moved from their current node.",
    ),
];

pub static PRIORITY_CLASS: Kind = Kind {
    group: "scheduling.k8s.io",
    kind: "PriorityClass",
    plural: "priorityclasses",
    singular: "priorityclass",
    short_names: &["pc"],
    scope: Scope::Cluster,
    schema: "io.k8s.api.scheduling.v1.PriorityClass",
    strategy: Strategy {
        default: |object| {
            let class = PriorityClass::of_mut(object);
            class.set_default(
                PriorityClass::PREEMPTION_POLICY,
                PreemptionPolicy::PreemptLowerPriority,
            );
            class.set_default(PriorityClass::VALUE, 0);
        },
        prepare_create: |object| set_generation(object, 1),
        validate_create: validate,
        validate_update: |new, old| {
            findings_of::<PriorityClass>(new, |class, findings| {
                let old = PriorityClass::of(old);
                class.immutable(PriorityClass::VALUE, old, findings);
                class.immutable(PriorityClass::PREEMPTION_POLICY, old, findings);
            })
        },
        delete_refusal: |name| {
            let is_system = SYSTEM_CLASSES.iter().any(|(known, ..)| *known == name);
            is_system.then_some("this is a system priority class and cannot be deleted")
        },
        ..Strategy::PLAIN
    },
    columns: &[
        integer("Value"),
        boolean("Global-Default"),
        column("Age"),
        column("PreemptionPolicy"),
    ],
    cells: |object, now_us| {
        let class = PriorityClass::of(object);
        vec![
            class.value().unwrap_or(0).into(),
            class.global_default().unwrap_or(false).into(),
            age(object, now_us),
            class.text(PriorityClass::PREEMPTION_POLICY).unwrap_or_default().into(),
        ]
    },
    ..Kind::BASE
};

fn validate(object: &Value) -> Causes {
    let mut findings = Findings::default();
    let class = Cursor::<PriorityClass>::root(object);
    let name = class.metadata().name();
    let value = class.value().unwrap_or(0);
    if name.starts_with("system-") {
        let reserved =
            "priority class names with 'system-' prefix are reserved for system use only. error:";
        let at = Path::root("metadata.name");
        match SYSTEM_CLASSES.iter().find(|(known, _, _)| *known == name) {
            None => {
                findings.forbidden(
                    at,
                    &format!("{reserved} {name} is not a known system priority class"),
                );
            }
            Some((_, known, _)) if *known != value => {
                findings.forbidden(
                    at,
                    &format!("{reserved} value of {name} PriorityClass must be {known}"),
                );
            }
            Some(_) if class.global_default() == Some(true) => {
                findings.forbidden(
                    at,
                    &format!("{reserved} globalDefault of {name} PriorityClass must be false"),
                );
            }
            Some(_) => {}
        }
    } else if value > HIGHEST_USER_PRIORITY {
        let message =
            format!("maximum allowed value of a user defined priority is {HIGHEST_USER_PRIORITY}");
        findings.forbidden(class.at.child(PriorityClass::VALUE), &message);
    }

    class
        .field(PriorityClass::PREEMPTION_POLICY)
        .required_one_of(&["PreemptLowerPriority", "Never"], &mut findings);
    findings.done()
}

/// A class that every cluster has, as an object.
pub fn system_class((name, value, description): (&str, i64, &str)) -> Value {
    let class = typed!(PriorityClass {
        api_version: "scheduling.k8s.io/v1",
        kind: "PriorityClass",
        metadata: { name },
        value,
        description,
        preemption_policy: PreemptionPolicy::PreemptLowerPriority,
    });
    class.into_json()
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn the_system_keeps_names_and_values_for_itself() {
        let check = |name: &str, value: i64, expected: &[&str]| {
            let mut object = json!({"metadata": {"name": name}, "value": value});
            (PRIORITY_CLASS.strategy.default)(&mut object);
            let found: Vec<String> = validate(&object).iter().map(ToString::to_string).collect();
            assert_eq!(found, expected);
        };
        check("high", 1_000_000, &[]);
        check("system-node-critical", 2_000_001_000, &[]);
        check(
            "high",
            1_000_000_001,
            &["value: Forbidden: maximum allowed value of a user defined priority is 1000000000"],
        );
        check(
            "system-mine",
            1,
            &[
                "metadata.name: Forbidden: priority class names with 'system-' prefix are reserved for system use only. error: system-mine is not a known system priority class",
            ],
        );
    }
}
