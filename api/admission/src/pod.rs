//! The parts of a pod that several plugins read.

use api_json::Value;
use api_kinds::path::{has, items, text};

/// The lists of containers in a spec, in the order in which they start.
pub(crate) const CONTAINER_LISTS: [&str; 3] = ["initContainers", "containers", "ephemeralContainers"];
/// The annotation of the copy that a node makes of a static pod.
pub(crate) const MIRROR: &str = "kubernetes.io/config.mirror";

pub(crate) fn is_mirror(pod: &Value) -> bool {
    has(&pod["metadata"]["annotations"], MIRROR)
}

pub(crate) fn containers(pod: &Value) -> impl Iterator<Item = &Value> {
    CONTAINER_LISTS.into_iter().flat_map(|list| items(&pod["spec"], list))
}

pub(crate) fn images(pod: &Value) -> impl Iterator<Item = &str> {
    containers(pod).map(|container| text(container, "image"))
}

pub(crate) fn volumes(pod: &Value) -> impl Iterator<Item = &Value> {
    items(&pod["spec"], "volumes").iter()
}

/// The type of a volume, as `hostPath`.
pub(crate) fn volume_type(volume: &Value) -> &str {
    let mut fields = volume.as_object().into_iter().flatten();
    fields.find(|(_, source)| source.is_object()).map_or("unknown", |(name, _)| name.as_str())
}

/// The sources of one type, as `serviceAccountToken`, in all projected volumes.
pub(crate) fn projections<'a>(pod: &'a Value, source: &'a str) -> impl Iterator<Item = &'a Value> {
    let sources = volumes(pod).flat_map(|volume| items(&volume["projected"], "sources"));
    sources.map(move |one| &one[source]).filter(|one| one.is_object())
}

/// The names of the objects that the environment of containers comes from.
fn environment_sources<'a>(pod: &'a Value, one_key: &'a str, all_keys: &'a str) -> impl Iterator<Item = &'a Value> {
    containers(pod).flat_map(move |container| {
        let keys = items(container, "env").iter().map(move |variable| &variable["valueFrom"][one_key]["name"]);
        keys.chain(items(container, "envFrom").iter().map(move |source| &source[all_keys]["name"]))
    })
}

/// The Secrets of volumes and of the environment.
pub(crate) fn mounted_secrets(pod: &Value) -> impl Iterator<Item = &str> {
    let sources = volumes(pod).map(|volume| &volume[volume_type(volume)]);
    sources
        .flat_map(|source| {
            [&source["secretName"], &source["secretRef"]["name"], &source["nodePublishSecretRef"]["name"]]
        })
        .chain(projections(pod, "secret").map(|source| &source["name"]))
        .chain(environment_sources(pod, "secretKeyRef", "secretRef"))
        .filter_map(Value::as_str)
}

pub(crate) fn references_secrets(pod: &Value) -> bool {
    mounted_secrets(pod).next().is_some() || !items(&pod["spec"], "imagePullSecrets").is_empty()
}

/// A resource of which the pod names an object, and which its node may therefore read.
pub(crate) fn referenced_resource(pod: &Value) -> Option<&'static str> {
    let mounts = |source| volumes(pod).any(|volume| has(volume, source)) || projections(pod, source).next().is_some();
    let reads_config = environment_sources(pod, "configMapKeyRef", "configMapRef").any(Value::is_string);
    let references = [
        ("serviceaccounts", !text(&pod["spec"], "serviceAccountName").is_empty() || mounts("serviceAccountToken")),
        ("secrets", references_secrets(pod)),
        ("configmaps", reads_config || mounts("configMap")),
        ("resourceclaims", !items(&pod["spec"], "resourceClaims").is_empty()),
        ("persistentvolumeclaims", mounts("persistentVolumeClaim") || mounts("ephemeral")),
        ("csidrivers", mounts("csi")),
        ("endpoints", mounts("glusterfs")),
        ("clustertrustbundles", mounts("clusterTrustBundle")),
        ("podcertificates", mounts("podCertificate")),
    ];
    references.into_iter().find_map(|(resource, is_referenced)| is_referenced.then_some(resource))
}
