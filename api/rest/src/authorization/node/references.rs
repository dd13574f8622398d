//! The objects that pods and PersistentVolumes refer to.

use api_json::Value;
use api_kinds::path::{has, items, text};

/// Resource and name of every object that a pod needs of its namespace. Names may be empty or repeated.
pub(super) fn of_pod(pod: &Value) -> Vec<(&'static str, String)> {
    let (spec, status) = (&pod["spec"], &pod["status"]);
    let mut found = Vec::new();
    let mut add = |plural, name: &str| found.push((plural, name.to_owned()));
    add("serviceaccounts", text(spec, "serviceAccountName"));
    items(spec, "imagePullSecrets").iter().for_each(|secret| add("secrets", text(secret, "name")));
    for container in ["initContainers", "containers", "ephemeralContainers"].iter().flat_map(|list| items(spec, list)) {
        for source in items(container, "envFrom") {
            add("secrets", text(&source["secretRef"], "name"));
            add("configmaps", text(&source["configMapRef"], "name"));
        }
        for source in items(container, "env").iter().filter_map(|variable| variable.get("valueFrom")) {
            add("secrets", text(&source["secretKeyRef"], "name"));
            add("configmaps", text(&source["configMapKeyRef"], "name"));
        }
    }
    for volume in items(spec, "volumes") {
        add("configmaps", text(&volume["configMap"], "name"));
        add("persistentvolumeclaims", text(&volume["persistentVolumeClaim"], "claimName"));
        if has(volume, "ephemeral") {
            add("persistentvolumeclaims", &format!("{}-{}", text(&pod["metadata"], "name"), text(volume, "name")));
        }
        for source in items(&volume["projected"], "sources") {
            add("secrets", text(&source["secret"], "name"));
            add("configmaps", text(&source["configMap"], "name"));
        }
        secrets_of_volume(volume).for_each(|(_, name)| add("secrets", name));
    }
    let claims = items(spec, "resourceClaims").iter().chain(items(status, "resourceClaimStatuses"));
    for claim in claims.chain(status.get("extendedResourceClaimStatus")) {
        add("resourceclaims", text(claim, "resourceClaimName"));
    }
    found
}

/// Namespace (or nothing) and name of the Secrets that a node needs to mount a pod's volume or a PersistentVolume's spec.
pub(super) fn secrets_of_volume(volume: &Value) -> impl Iterator<Item = (&str, &str)> {
    const REFERENCES: [&str; 4] = ["secretRef", "nodePublishSecretRef", "nodeStageSecretRef", "nodeExpandSecretRef"];
    let sources = volume.as_object().into_iter().flat_map(|fields| fields.values());
    let by_reference = sources.flat_map(|source| REFERENCES.iter().filter_map(|field| source.get(*field)));
    let by_name = ["secret", "azureFile"].iter().filter_map(|source| volume.get(*source));
    by_reference
        .map(|secret| (text(secret, "namespace"), text(secret, "name")))
        .chain(by_name.map(|source| (text(source, "secretNamespace"), text(source, "secretName"))))
}
