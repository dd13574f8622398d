//! Trireme's default of Pod Security: `baseline` in every namespace without a level of its own, but
//! `kube-system`. A pod with access to a master's machine can read the cluster's keys.
//!
//! The rule applies from the moment that `kube-system` has the [`MARK`]. The leader stores it after
//! it has labelled the namespaces whose workloads the rule would stop. That object cannot be
//! deleted, is in every backup, and is covered by the precondition of a first attempt.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use api_json::Value;
use api_kinds::Kind;
use api_kinds::apps::replica_set::REPLICA_SET;
use api_kinds::core::namespace::NAMESPACE;
use api_kinds::pod::POD;
use api_types::View;
use api_types::apps::ReplicaSet;
use api_types::core::{Namespace, Pod};

use super::{Policy, pod_of, violations};
use crate::review::Review;

/// The label with the level that a namespace enforces.
pub const ENFORCE_LABEL: &str = "pod-security.kubernetes.io/enforce";
/// The namespace that the rule leaves out, and that has the mark.
pub const SYSTEM_NAMESPACE: &str = "kube-system";
/// An annotation of [`SYSTEM_NAMESPACE`]: namespaces without a label have been under Pod Security.
/// So a workload that violates it there was refused, and must not earn its namespace a label.
pub const MARK: &str = "trireme.io/pod-security-enforced";

/// The rule, as the `defaults` of a PodSecurityConfiguration.
pub(crate) static DEFAULTS: LazyLock<BTreeMap<String, String>> =
    LazyLock::new(|| ["enforce", "warn"].map(|mode| (mode.into(), "baseline".into())).into());

pub fn has_mark(system: &Namespace) -> bool {
    system.metadata().annotations().contains_key(MARK)
}

/// Whether a namespace is under the rule, once that applies.
pub fn covers(namespace: &Namespace) -> bool {
    let metadata = namespace.metadata();
    metadata.name() != SYSTEM_NAMESPACE && !metadata.labels().contains_key(ENFORCE_LABEL)
}

/// Whether the rule would refuse a pod, or the pods of a workload, in a namespace that it covers. A
/// finished pod without an owner, as `kubectl debug` leaves one, has no successor to refuse.
/// Nor has an old revision of a Deployment, whose current template is checked instead.
pub fn would_stop(namespace: &Namespace, kind: &Kind, object: &Value) -> bool {
    if kind.is(&POD) {
        let pod = Pod::of(object);
        if pod.status().is_finished() && pod.metadata().owner_references().is_empty() {
            return false;
        }
    }
    if kind.is(&REPLICA_SET) {
        let set = ReplicaSet::of(object);
        let is_revision =
            set.metadata().owner_references().iter().any(|it| it.kind() == "Deployment");
        if is_revision && set.spec().replicas() == Some(0) {
            return false;
        }
    }
    violations(Policy::of(namespace, &DEFAULTS).enforce, pod_of(kind, object)).next().is_some()
}

/// Whether the rule applies to a namespace. A new cluster is under it from the start: its
/// `kube-system` is created with the mark.
pub(crate) fn applies(review: &Review<'_>, namespace: &Namespace) -> bool {
    review.settings.pod_security.has_default_rule
        && covers(namespace)
        && review.get(&NAMESPACE, SYSTEM_NAMESPACE).as_ref().is_none_or(has_mark)
}

/// The end of a refusal or a warning: how to get by with the rule, or to lift it.
pub(crate) fn advice(namespace: &str, subresource: &str) -> String {
    // kubectl's default profile adds a capability. That is no reason to open a namespace.
    if subresource == "ephemeralcontainers" {
        return ". Run kubectl debug with --profile=baseline".to_owned();
    }
    format!(
        ". Such a pod can control its machine. To allow that to all who create pods here, an \
         administrator runs: kubectl label namespace {namespace} {ENFORCE_LABEL}=privileged"
    )
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn an_old_revision_earns_no_label() {
        for (owner, replicas, is_stopped) in
            [("Deployment", 0, false), ("Deployment", 1, true), ("Rollout", 0, true)]
        {
            let set = json!({
                "metadata": {"ownerReferences": [{"kind": owner}]},
                "spec": {"replicas": replicas, "template": {"spec": {"hostNetwork": true}}},
            });
            let stops = would_stop(Namespace::absent(), &REPLICA_SET, &set);
            assert_eq!(stops, is_stopped, "{owner}, {replicas}");
        }
    }

    #[test]
    fn debugging_a_pod_is_not_advised_to_open_its_namespace() {
        assert!(advice("shop", "").contains("kubectl label namespace shop"));
        assert_eq!(
            advice("shop", "ephemeralcontainers"),
            ". Run kubectl debug with --profile=baseline"
        );
    }
}
