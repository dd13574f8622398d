//! What restoring a deleted object means for each kind: whether it comes back, in which form, and how early.

use api_json::Value;
use api_types::View;
use api_types::batch::{Job, JobSpec};
use api_types::core::{
    ObjectReference, PersistentVolume, PersistentVolumeClaim, PersistentVolumeClaimSpec, PersistentVolumeReclaimPolicy,
    PersistentVolumeSpec, Pod, PodPhase, PodSpec, Secret, Service, ServicePort, ServiceSpec,
};
use api_types::meta::ObjectMeta;

use crate::change::{CLAIMS, DEFINITIONS, Key, NAMESPACES, meta, meta_mut};
use crate::diff::intent;

/// The annotation of a token's Secret that names its ServiceAccount.
pub const ACCOUNT_UID: &str = "kubernetes.io/service-account.uid";
/// The annotation of a volume that names its provisioner.
const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
/// The provisioner whose nodes keep the data of deleted volumes.
const LOCAL_PATH: &str = "trireme.io/local-path";

/// What others need comes first. Policies precede what they apply to, so that no pod starts without them.
const FIRST: &[&str] = &[
    DEFINITIONS,
    NAMESPACES,
    "limitranges",
    "resourcequotas",
    "networkpolicies.networking.k8s.io",
    "serviceaccounts",
    "clusterroles.rbac.authorization.k8s.io",
    "roles.rbac.authorization.k8s.io",
    "clusterrolebindings.rbac.authorization.k8s.io",
    "rolebindings.rbac.authorization.k8s.io",
    "priorityclasses.scheduling.k8s.io",
    "runtimeclasses.node.k8s.io",
    "storageclasses.storage.k8s.io",
    "secrets",
    "configmaps",
    "persistentvolumes",
    CLAIMS,
    "services",
    "endpoints",
];
/// These send requests to servers, which must be back first.
const LAST: &[&str] = &[
    "apiservices.apiregistration.k8s.io",
    "mutatingwebhookconfigurations.admissionregistration.k8s.io",
    "validatingwebhookconfigurations.admissionregistration.k8s.io",
];

/// Objects are restored in the order of this number.
pub fn stage(key: &Key) -> usize {
    let otherwise = FIRST.len() + usize::from(LAST.iter().any(|kind| key.is(kind)));
    FIRST.iter().position(|kind| key.is(kind)).unwrap_or(otherwise)
}

/// Whether a controller makes such an object again from others. A restored one would be a second, or stale.
pub fn is_derived(key: &Key, object: &Value) -> bool {
    let meta = meta(object);
    let has_controller = meta.owner_references().iter().any(|owner| owner.controller() == Some(true));
    match key.kind().as_str() {
        "pods" | "endpointslices.discovery.k8s.io" => has_controller,
        "endpoints" => meta.labels().contains_key("endpoints.kubernetes.io/managed-by"),
        "configmaps" => key.name == "kube-root-ca.crt",
        "leases.coordination.k8s.io" | "ipaddresses.networking.k8s.io" => true,
        _ => false,
    }
}

/// Whether it is a pod or a Job that has ended. Restored, it would run a second time.
pub fn has_finished(key: &Key, object: &Value) -> bool {
    match key.kind().as_str() {
        "pods" => matches!(Pod::of(object).status().phase(), Some(PodPhase::Succeeded | PodPhase::Failed)),
        "jobs.batch" => ["Complete", "Failed"].iter().any(|end| Job::of(object).status().conditions().is_true(end)),
        _ => false,
    }
}

/// Whether a provisioner destroys the volume's data when its claim is deleted.
pub fn is_destroyed_with_claim(volume: &Value) -> bool {
    let volume = PersistentVolume::of(volume);
    let provisioner = volume.metadata().annotations().get(PROVISIONED_BY);
    volume.spec().persistent_volume_reclaim_policy() == Some(PersistentVolumeReclaimPolicy::Delete)
        && provisioner.is_some_and(|name| name != LOCAL_PATH)
}

/// The node that has the folder of a local volume.
pub fn node_of_volume(volume: &Value) -> Option<&str> {
    let annotations = meta(volume).annotations();
    annotations
        .get("volume.kubernetes.io/selected-node")
        .filter(|_| annotations.get(PROVISIONED_BY) == Some(LOCAL_PATH))
}

/// Reserves a volume for whichever claim has the name of its former claim.
pub fn reserve_by_name(volume: &mut Value) {
    if let Some(claim) = PersistentVolume::of_mut(volume).spec_mut().get_mut(PersistentVolumeSpec::CLAIM_REF) {
        claim.remove(ObjectReference::UID);
        claim.remove(ObjectReference::RESOURCE_VERSION);
    }
}

/// Makes a claim ask for a new volume.
pub fn forget_volume(claim: &mut Value) {
    let claim = PersistentVolumeClaim::of_mut(claim);
    claim.spec_mut().remove(PersistentVolumeClaimSpec::VOLUME_NAME);
    for annotation in ["pv.kubernetes.io/bound-by-controller", "volume.kubernetes.io/selected-node"] {
        remove_annotation(claim.metadata_mut(), annotation);
    }
}

/// The object to create in place of a deleted one: without owners, and without what named the old UID or was assigned to it.
pub fn fresh(key: &Key, old: &Value) -> Value {
    let mut object = intent(old);
    meta_mut(&mut object).remove(ObjectMeta::OWNER_REFERENCES);
    match key.kind().as_str() {
        "pods" => {
            let spec = Pod::of_mut(&mut object).spec_mut();
            spec.remove(PodSpec::EPHEMERAL_CONTAINERS);
            // The scheduler's binding has no field manager.
            if meta(old).managed_fields().iter().all(|entry| entry.json()["fieldsV1"]["f:spec"]["f:nodeName"].is_null())
            {
                spec.remove(PodSpec::NODE_NAME);
            }
        }
        "jobs.batch" if Job::of(old).spec().manual_selector() != Some(true) => {
            let job = Job::of_mut(&mut object);
            job.spec_mut().remove(JobSpec::SELECTOR);
            for label in ["controller-uid", "batch.kubernetes.io/controller-uid"] {
                job.metadata_mut().labels_mut().remove(label);
                job.spec_mut().template_mut().metadata_mut().labels_mut().remove(label);
            }
        }
        // The token is of the old ServiceAccount. The controller issues another.
        "secrets" if meta(old).annotations().contains_key(ACCOUNT_UID) => {
            remove_annotation(meta_mut(&mut object), ACCOUNT_UID);
            Secret::of_mut(&mut object).data_mut().remove("token");
        }
        // With this annotation, a claim whose volume is not back yet would be Lost.
        CLAIMS => remove_annotation(meta_mut(&mut object), "pv.kubernetes.io/bind-completed"),
        "persistentvolumes" => reserve_by_name(&mut object),
        // The server drops it, unless the definition makes the status a field like any other.
        _ if key.group.contains('.') && !key.group.ends_with(".k8s.io") && !old["status"].is_null() => {
            object["status"] = old["status"].clone();
        }
        _ => {}
    }
    object
}

fn remove_annotation(meta: &mut ObjectMeta, name: &str) {
    meta.get_mut(ObjectMeta::ANNOTATIONS).map(|annotations| annotations.remove(name));
}

/// A Service with less of what was allocated to it, for when another has taken that: each form with what it gives up.
pub fn service_fallbacks(service: &Value) -> Vec<(Value, &'static str)> {
    let without = |addresses: bool, ports: bool| {
        let mut service = Service::of(service).clone();
        let spec = service.spec_mut();
        if addresses && spec.cluster_ip() != "None" {
            spec.remove(ServiceSpec::CLUSTER_IP);
            spec.remove(ServiceSpec::CLUSTER_IPS);
        }
        if ports {
            spec.remove(ServiceSpec::HEALTH_CHECK_NODE_PORT);
            for port in spec.ports_mut().json_mut().as_array_mut().into_iter().flatten() {
                ServicePort::of_mut(port).remove(ServicePort::NODE_PORT);
            }
        }
        service.into_json()
    };
    vec![
        (without(true, false), "with a new address: its own is taken"),
        (without(false, true), "with new node ports: its own are taken"),
        (without(true, true), "with a new address and new node ports: its own are taken"),
    ]
}
