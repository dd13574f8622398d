//! PodSecurity (KEP-2579): enforces the standard that the labels of a pod's namespace name, and
//! warns about workloads whose pods would be refused.

use std::collections::BTreeMap;

use api_json::Value;
use api_kinds::core::namespace::NAMESPACE;
use api_kinds::pod::POD;
use api_types::View;
use api_types::core::{Namespace, Pod};

use crate::pod;
use crate::pod_security::{
    CHECKED_KINDS, Policy, Standard, default_rule, describe, pod_of, violations,
};
use crate::review::{Plugin, Refusal, Review};

/// The most pods that are checked when a namespace gets a stricter standard, as in kube-apiserver.
const EXISTING_PODS_MAX: usize = 3000;

pub(crate) const PLUGIN: Plugin = Plugin { validate, ..Plugin::new("PodSecurity", CHECKED_KINDS) };

fn validate(review: &mut Review<'_>, object: &Value) -> Result<(), Refusal> {
    if !review.writes() && !review.updates("ephemeralcontainers") {
        return Ok(());
    }

    if review.kind.is(&NAMESPACE) {
        return check_namespace(review, Namespace::of(object));
    }

    let pod = pod_of(review.kind, object);
    // A pod that is older than the namespace's label can still be labelled, and lose its
    // finalizers.
    let is_exempt = review.kind.is(&POD)
        && !review.creates()
        && pod::images(pod).eq(pod::images(Pod::of(review.old)));
    if is_exempt { Ok(()) } else { check_pod(review, pod) }
}

/// The standards of a namespace, where its labels name none.
fn defaults_of<'a>(review: &Review<'a>, is_under_rule: bool) -> &'a BTreeMap<String, String> {
    if is_under_rule { &default_rule::DEFAULTS } else { &review.settings.pod_security.defaults }
}

/// Checks a pod, or a template of pods.
fn check_pod(review: &mut Review<'_>, pod: &Pod) -> Result<(), Refusal> {
    let exemptions = &review.settings.pod_security.exemptions;
    let exempt = [
        ("namespace", &exemptions.namespaces, review.namespace),
        ("user", &exemptions.usernames, review.user),
        ("runtimeClass", &exemptions.runtime_classes, pod.spec().runtime_class_name()),
    ];
    if let Some((reason, ..)) = exempt.into_iter().find(|(_, names, name)| is_listed(names, name)) {
        review.outcome.annotations.push(("pod-security.kubernetes.io/exempt", reason.to_owned()));
        return Ok(());
    }

    let namespace = review.get(&NAMESPACE, review.namespace);
    let namespace = namespace.as_ref().unwrap_or(Namespace::absent());
    let is_under_rule = default_rule::applies(review, namespace);
    let policy = Policy::of(namespace, defaults_of(review, is_under_rule));
    let name = review.namespace;
    let subresource = review.subresource;
    let advice = || {
        let is_refused = is_under_rule && violations(policy.enforce, pod).next().is_some();
        if is_refused { default_rule::advice(name, subresource) } else { String::new() }
    };

    let outcome = &mut review.outcome;
    if let Some(faults) = describe(policy.audit, pod) {
        outcome.annotations.push((
            "pod-security.kubernetes.io/audit-violations",
            format!("would violate {faults}"),
        ));
    }

    if review.kind.is(&POD) && !policy.enforce.allows_all() {
        outcome
            .annotations
            .push(("pod-security.kubernetes.io/enforce-policy", policy.enforce.to_string()));
        if let Some(faults) = describe(policy.enforce, pod) {
            return Err(Refusal::Forbidden(format!("violates {faults}{}", advice())));
        }
        if policy.warn == policy.enforce {
            return Ok(());
        }
    }

    if let Some(faults) = describe(policy.warn, pod) {
        outcome.warnings.push(format!("would violate {faults}{}", advice()));
    }
    Ok(())
}

fn is_listed(names: &[String], name: &str) -> bool {
    !name.is_empty() && names.iter().any(|listed| listed == name)
}

fn check_namespace(review: &mut Review<'_>, namespace: &Namespace) -> Result<(), Refusal> {
    let exemptions = &review.settings.pod_security.exemptions;
    // A label that repeats Trireme's rule counts as stricter, so that a dry run finds old pods.
    let defaults = defaults_of(review, default_rule::applies(review, namespace));
    let new = Policy::of(namespace, defaults);
    let old = Policy::of(Namespace::of(review.old), defaults);
    if !new.faults.is_empty() && new.faults != old.faults {
        return Err(Refusal::Invalid(new.faults));
    }

    let is_stricter = new.enforce.may_refuse_more_than(old.enforce);
    if is_listed(&exemptions.namespaces, review.name) {
        let name = review.name;
        let ignored = new.labelled(namespace);
        let is_default = new.standards() == Policy::of(Namespace::absent(), defaults).standards();
        if (is_stricter || review.creates()) && !ignored.is_empty() && !is_default {
            let warning = format!(
                "namespace {name:?} is exempt from Pod Security, and the policy ({ignored}) will be ignored"
            );
            review.outcome.warnings.push(warning);
        }
    } else if is_stricter {
        warn_of_existing_pods(review, new.enforce);
    }
    Ok(())
}

fn warn_of_existing_pods(review: &mut Review<'_>, standard: Standard) {
    let namespace = review.name;
    let warnings = &mut review.outcome.warnings;
    let pods = review.cluster.list(&POD, namespace, EXISTING_PODS_MAX);
    if pods.len() == EXISTING_PODS_MAX {
        warnings.push(format!(
            "new PodSecurity enforce level only checked against the first {EXISTING_PODS_MAX} existing pods"
        ));
    }

    let mut by_reasons = BTreeMap::<String, Vec<String>>::new();
    let exempt = &review.settings.pod_security.exemptions.runtime_classes;
    let unexempted =
        pods.map(Pod::from_json).filter(|pod| !is_listed(exempt, pod.spec().runtime_class_name()));
    for pod in unexempted {
        let reasons: Vec<&str> = violations(standard, &pod).map(|(reason, _)| reason).collect();
        if !reasons.is_empty() {
            by_reasons
                .entry(reasons.join(", "))
                .or_default()
                .push(pod.metadata().name().to_owned());
        }
    }

    if !by_reasons.is_empty() {
        warnings.push(format!(
            "existing pods in namespace {namespace:?} violate the new PodSecurity enforce level \"{standard}\""
        ));
    }
    let first = warnings.len();
    warnings.extend(by_reasons.iter().map(|(reasons, names)| match names.len() - 1 {
        0 => format!("{}: {reasons}", names[0]),
        1 => format!("{} (and 1 other pod): {reasons}", names[0]),
        others => format!("{} (and {others} other pods): {reasons}", names[0]),
    }));
    warnings[first..].sort();
}
