//! The scopes of a quota, which narrow it to some pods or claims.

use api_json::Value;
use api_kinds::Kind;
use api_kinds::path::{count, has, items, text};
use api_kinds::pod::qos_class;

/// Whether an object is within all scopes of a quota.
pub(super) fn contain(quota: &Value, kind: &Kind, object: &Value) -> bool {
    let spec = &quota["spec"];
    let mut scopes = items(spec, "scopes").iter().filter_map(Value::as_str);
    let mut expressions = items(&spec["scopeSelector"], "matchExpressions").iter();
    scopes.all(|scope| is_within(scope, &Value::Null, kind, object))
        && expressions.all(|expression| is_within(text(expression, "scopeName"), expression, kind, object))
}

fn is_within(scope: &str, expression: &Value, kind: &Kind, object: &Value) -> bool {
    let (spec, status) = (&object["spec"], &object["status"]);
    match (kind.builtin_name(), scope) {
        ("Pod", "Terminating") => has(spec, "activeDeadlineSeconds"),
        ("Pod", "NotTerminating") => !has(spec, "activeDeadlineSeconds"),
        ("Pod", "BestEffort") => qos_class(spec) == "BestEffort",
        ("Pod", "NotBestEffort") => qos_class(spec) != "BestEffort",
        ("Pod", "PriorityClass") => selects(expression, &[text(spec, "priorityClassName")]),
        ("Pod", "CrossNamespacePodAffinity") => {
            ["podAffinity", "podAntiAffinity"].iter().any(|side| crosses_namespaces(&spec["affinity"][side]))
        }
        ("PersistentVolumeClaim", "VolumeAttributesClass") => {
            let target = text(&status["modifyVolumeStatus"], "targetVolumeAttributesClassName");
            let current = text(status, "currentVolumeAttributesClassName");
            selects(expression, &[text(spec, "volumeAttributesClassName"), current, target])
        }
        _ => false,
    }
}

/// Whether an expression selects one of the classes of an object. Without an operator any class will do.
fn selects(expression: &Value, classes: &[&str]) -> bool {
    let mut named = classes.iter().filter(|class| !class.is_empty()).peekable();
    let is_listed = |class: &&str| items(expression, "values").iter().any(|value| value == class);
    match text(expression, "operator") {
        "In" => named.any(is_listed),
        "NotIn" => named.peek().is_none() || !named.all(is_listed),
        "DoesNotExist" => named.peek().is_none(),
        _ => named.peek().is_some(),
    }
}

fn crosses_namespaces(affinity: &Value) -> bool {
    let required = items(affinity, "requiredDuringSchedulingIgnoredDuringExecution").iter();
    let preferred = items(affinity, "preferredDuringSchedulingIgnoredDuringExecution").iter();
    let mut terms = required.chain(preferred.map(|weighted| &weighted["podAffinityTerm"]));
    terms.any(|term| count(term, "namespaces") > 0 || has(term, "namespaceSelector"))
}
