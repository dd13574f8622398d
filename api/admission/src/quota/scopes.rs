//! The scopes of a quota, which narrow it to some pods or claims.

use api_json::Value;
use api_kinds::Kind;
use api_kinds::pod::qos_class;
use api_types::View;
use api_types::core::{
    Affinity, PersistentVolumeClaim, Pod, ResourceQuota, ResourceQuotaScope, ScopeSelectorOperator,
    ScopedResourceSelectorRequirement as Expression,
};

/// Whether an object is within all scopes of a quota.
pub(super) fn contain(quota: &ResourceQuota, kind: &Kind, object: &Value) -> bool {
    of(quota).all(|(scope, expression)| contains(scope, expression, kind, object))
}

/// The scopes of a quota, each with the expression that narrows it.
pub(super) fn of(quota: &ResourceQuota) -> impl Iterator<Item = (Option<ResourceQuotaScope>, &Expression)> {
    let plain = quota.spec().scopes().iter().map(|scope| (scope, Expression::absent()));
    let expressions = quota.spec().scope_selector().match_expressions().iter();
    plain.chain(expressions.map(|expression| (expression.scope_name(), expression)))
}

/// Whether an object is within one scope.
pub(super) fn contains(
    scope: Option<ResourceQuotaScope>,
    expression: &Expression,
    kind: &Kind,
    object: &Value,
) -> bool {
    match (kind.builtin_name(), scope) {
        ("Pod", Some(scope)) => contains_pod(scope, expression, Pod::of(object)),
        ("PersistentVolumeClaim", Some(ResourceQuotaScope::VolumeAttributesClass)) => {
            selects(expression, &attributes_classes(PersistentVolumeClaim::of(object)))
        }
        _ => false,
    }
}

pub(super) fn is_terminating(pod: &Pod) -> bool {
    pod.spec().active_deadline_seconds().is_some()
}

fn contains_pod(scope: ResourceQuotaScope, expression: &Expression, pod: &Pod) -> bool {
    let is_best_effort = || qos_class(pod.spec().json()) == "BestEffort";
    match scope {
        ResourceQuotaScope::Terminating => is_terminating(pod),
        ResourceQuotaScope::NotTerminating => !is_terminating(pod),
        ResourceQuotaScope::BestEffort => is_best_effort(),
        ResourceQuotaScope::NotBestEffort => !is_best_effort(),
        ResourceQuotaScope::PriorityClass => selects(expression, &[pod.spec().priority_class_name()]),
        ResourceQuotaScope::CrossNamespacePodAffinity => crosses_namespaces(pod.spec().affinity()),
        ResourceQuotaScope::VolumeAttributesClass => false,
    }
}

/// The class that a claim asks for, the one that it has, and the one that it is being changed to.
fn attributes_classes(claim: &PersistentVolumeClaim) -> [&str; 3] {
    [
        claim.spec().volume_attributes_class_name(),
        claim.status().current_volume_attributes_class_name(),
        claim.status().modify_volume_status().target_volume_attributes_class_name(),
    ]
}

/// Whether an expression selects one of the classes of an object. Without an operator any class will do.
fn selects(expression: &Expression, classes: &[&str]) -> bool {
    let mut named = classes.iter().filter(|class| !class.is_empty()).peekable();
    let is_listed = |class: &&str| expression.values().contains(class);
    match expression.operator() {
        Some(ScopeSelectorOperator::In) => named.any(is_listed),
        Some(ScopeSelectorOperator::NotIn) => named.peek().is_none() || !named.all(is_listed),
        Some(ScopeSelectorOperator::DoesNotExist) => named.peek().is_none(),
        Some(ScopeSelectorOperator::Exists) | None => named.peek().is_some(),
    }
}

fn crosses_namespaces(affinity: &Affinity) -> bool {
    let (affinity, anti_affinity) = (affinity.pod_affinity(), affinity.pod_anti_affinity());
    let required = (affinity.required_during_scheduling_ignored_during_execution().iter())
        .chain(anti_affinity.required_during_scheduling_ignored_during_execution());
    let preferred = (affinity.preferred_during_scheduling_ignored_during_execution().iter())
        .chain(anti_affinity.preferred_during_scheduling_ignored_during_execution());
    let mut terms = required.chain(preferred.map(|weighted| weighted.pod_affinity_term()));
    terms.any(|term| !term.namespaces().is_empty() || term.namespace_selector().is_present())
}
