//! The users as whom controllers write: those of kube-controller-manager with
//! `--use-service-account-credentials`.
//!
//! Admission policies and webhooks recognize Kubernetes' own components by these names and their
//! groups.

use api_rest::Identity;

/// The user of a controller.
pub(super) fn identity(controller: &str) -> Identity {
    let account = match controller {
        "api-priority-and-fairness-config-consumer-v1"
        | "crd-finalizer"
        | "crd-naming-controller"
        | "event-ttl-controller"
        | "system-namespaces-controller"
        | "trireme-manager" => return Identity::api_server(),
        "default-scheduler" => return Identity::built_in("system:kube-scheduler"),
        "serviceaccount-token-controller" => {
            return Identity::built_in("system:kube-controller-manager");
        }
        "attachdetach-status-controller" => "attachdetach-controller",
        "certificatesigningrequest-approving-controller"
        | "certificatesigningrequest-cleaner-controller"
        | "certificatesigningrequest-signing-controller" => "certificate-controller",
        "daemonset-controller" => "daemon-set-controller",
        "device-taint-rule-controller" => "device-taint-eviction-controller",
        "stale-pod-disruption-controller" => "disruption-controller",
        "ephemeral_volume" => "ephemeral-volume-controller",
        "volume_expand" => "expand-controller",
        "aggregated-garbage-collector" | "garbage-collector-controller" => {
            "generic-garbage-collector"
        }
        "job-orphan-pod-controller" => "job-controller",
        "kube-apiserver-serving-clustertrustbundle-publisher-controller" => {
            "kube-apiserver-serving-clustertrustbundle-publisher"
        }
        "cidrAllocator"
        | "node-lifecycle-controller"
        | "node-zones-controller"
        | "taint-eviction-controller" => "node-controller",
        "persistentvolume-controller" | "persistentvolume-phase-controller" => {
            "persistent-volume-binder"
        }
        "terminated-pod-garbage-collector" => "pod-garbage-collector",
        "podcertificaterequest-cleaner-controller" => "podcertificaterequestcleaner",
        "resource_claim" | "resourceclaim-release-controller" => "resource-claim-controller",
        "root-ca-certificate-publisher" => "root-ca-cert-publisher",
        "service-cidr-controller" => "service-cidrs-controller",
        "vac-protection-controller" => "volumeattributesclass-protection-controller",
        same => same,
    };
    Identity::component(account)
}
