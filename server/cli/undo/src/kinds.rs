//! What restoring a deleted object means for each kind: whether it comes back, in which form, and
//! how early.

use api_json::Value;
use api_kinds::FeatureGates;
use api_kinds::pod::POD;
use api_kinds::storage::local_path;
use api_types::View;
use api_types::batch::{Job, JobSpec};
use api_types::core::{
    Node, NodeSpec, ObjectReference, PersistentVolume, PersistentVolumeSpec, Pod, PodSpec, Secret,
    Service, ServicePort, ServiceSpec, Taint,
};
use api_types::meta::ObjectMeta;
use api_types::rbac::ClusterRole;

use crate::change::{CLAIMS, DEFINITIONS, JOBS, Key, NAMESPACES, VOLUMES, meta, meta_mut};
use crate::diff::{Edit, intent};

/// The annotation of a token's Secret that names its ServiceAccount.
pub const ACCOUNT_UID: &str = "kubernetes.io/service-account.uid";

/// What others need comes first. Policies precede what they apply to, so that no pod starts without
/// them.
const FIRST: &[&str] = &[
    DEFINITIONS,
    NAMESPACES,
    "limitranges",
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
/// Any workload with a matching selector would adopt a ControllerRevision without an owner. A
/// namespace may have been above its quota. The others send requests to servers, which must be back
/// first.
const LAST: &[&str] = &[
    "controllerrevisions.apps",
    "resourcequotas",
    "apiservices.apiregistration.k8s.io",
    "mutatingwebhookconfigurations.admissionregistration.k8s.io",
    "validatingwebhookconfigurations.admissionregistration.k8s.io",
];

/// Objects are restored in the order of this number.
pub fn restore_order(key: &Key) -> usize {
    match FIRST.iter().position(|kind| key.is(kind)) {
        Some(position) => position,
        None if LAST.iter().any(|kind| key.is(kind)) => FIRST.len() + 1,
        None => FIRST.len(),
    }
}

pub fn has_controller(object: &Value) -> bool {
    meta(object).owner_references().iter().any(|owner| owner.controller() == Some(true))
}

/// Whether it is an entry in a workload's rollout history.
pub fn is_revision(key: &Key, object: &Value) -> bool {
    (key.is("replicasets.apps") || key.is("controllerrevisions.apps")) && has_controller(object)
}

/// Whether a controller makes such an object again from others. A restored one would be a
/// duplicate, or stale.
pub fn is_derived(key: &Key, object: &Value) -> bool {
    let meta = meta(object);
    match key.kind().as_str() {
        "pods" | "endpointslices.discovery.k8s.io" => has_controller(object),
        CLAIMS => meta.owner_references().iter().any(|owner| {
            owner.kind() == "Pod" && key.name.starts_with(&format!("{}-", owner.name()))
        }),
        "endpoints" => meta.labels().contains_key("endpoints.kubernetes.io/managed-by"),
        "configmaps" => key.name == "kube-root-ca.crt",
        "leases.coordination.k8s.io" | "ipaddresses.networking.k8s.io" => true,
        _ => false,
    }
}

/// Whether it is a pod or a Job that has ended. Restored, it would run a second time.
pub fn has_finished(key: &Key, object: &Value) -> bool {
    match key.kind().as_str() {
        "pods" => Pod::of(object).status().is_finished(),
        "jobs.batch" => ["Complete", "Failed"]
            .iter()
            .any(|end| Job::of(object).status().conditions().is_true(end)),
        _ => false,
    }
}

/// Whether it is a Job that has succeeded.
pub fn is_complete_job(key: &Key, object: &Value) -> bool {
    key.is(JOBS) && Job::of(object).status().conditions().is_true("Complete")
}

/// Reserves a volume for whichever claim has the name of its former claim.
pub fn reserve_by_name(volume: &mut Value) {
    if let Some(claim) =
        PersistentVolume::of_mut(volume).spec_mut().get_mut(PersistentVolumeSpec::CLAIM_REF)
    {
        claim.remove(ObjectReference::UID);
        claim.remove(ObjectReference::RESOURCE_VERSION);
    }
}

/// The object to create in place of a deleted one: without owners, and without what named the old
/// UID or was assigned to it.
pub fn fresh(key: &Key, old: &Value) -> Value {
    let mut object = intent(old);
    meta_mut(&mut object).remove(ObjectMeta::OWNER_REFERENCES);

    match key.kind().as_str() {
        "pods" => {
            let spec = Pod::of_mut(&mut object).spec_mut();
            spec.remove(PodSpec::EPHEMERAL_CONTAINERS);
            // The scheduler's binding has no field manager.
            if meta(old)
                .managed_fields()
                .iter()
                .all(|entry| entry.json()["fieldsV1"]["f:spec"]["f:nodeName"].is_null())
            {
                spec.remove(PodSpec::NODE_NAME);
            }
        }
        "jobs.batch" if Job::of(old).spec().manual_selector() != Some(true) => {
            let job = Job::of_mut(&mut object);
            job.spec_mut().remove(JobSpec::SELECTOR);
            for label in JOB_LABELS {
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
        VOLUMES => {
            reserve_by_name(&mut object);
            // Volumes that 0.3.0 and earlier stored lack this annotation. With a new creation time, a
            // node would take one for new, and give it an empty directory.
            let volume = PersistentVolume::of(old);
            if local_path::is_provisioned(volume) && local_path::was_mounted(volume).is_none() {
                meta_mut(&mut object).annotations_mut().insert(local_path::MOUNTED, "true");
            }
        }
        // The node would remove the directories of volumes that have come back since.
        "nodes" => meta_mut(&mut object)
            .annotations_mut()
            .retain(|name, _| !name.starts_with("released.trireme.io/")),
        // The server drops it, unless the definition makes the status a field like any other.
        _ if key.is_custom() && !old["status"].is_null() => {
            object["status"] = old["status"].clone();
        }
        _ => {}
    }
    object
}

fn remove_annotation(meta: &mut ObjectMeta, name: &str) {
    if let Some(annotations) = meta.get_mut(ObjectMeta::ANNOTATIONS) {
        annotations.remove(name);
    }
}

/// Copies of a Service to try when another has taken what was allocated to it: without its
/// addresses, without its node ports, and without both.
pub fn service_fallbacks(service: &Value) -> [Value; 3] {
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
    [without(true, false), without(false, true), without(true, true)]
}

pub fn node_ports(service: &Value) -> Vec<i64> {
    Service::of(service).spec().ports().iter().filter_map(ServicePort::node_port).collect()
}

/// Gives a node port to the ports that had it in `earlier`.
pub fn restore_node_port(service: &mut Value, earlier: &Value, number: i64) {
    let earlier_ports = Service::of(earlier).spec().ports();
    for port in Service::of_mut(service).spec_mut().ports_mut() {
        let had_number = earlier_ports
            .iter()
            .any(|earlier| earlier.name() == port.name() && earlier.node_port() == Some(number));
        if had_number {
            port.set_node_port(number);
        }
    }
}

/// Says which of its address and node ports a Service has not got back.
pub fn lost_allocations(earlier: &Value, live: &Value) -> Vec<String> {
    let mut losses = Vec::new();
    let then = Service::of(earlier).spec().cluster_ip();
    let now = Service::of(live).spec().cluster_ip();
    if then != now {
        losses.push(format!("it has the new address {now} in place of {then}"));
    }

    let live_ports = node_ports(live);
    for port in node_ports(earlier).into_iter().filter(|port| !live_ports.contains(port)) {
        losses.push(format!("it has a new node port in place of {port}"));
    }
    losses
}

/// Takes out the taints that follow a Node's conditions.
pub fn take_condition_taints(key: &Key, object: &mut Value) -> Vec<Taint> {
    if !key.is("nodes") {
        return Vec::new();
    }

    let is_of_condition = |taint: &Taint| {
        ["node.kubernetes.io/", "node.cloudprovider.kubernetes.io/"]
            .iter()
            .any(|prefix| taint.key().starts_with(prefix))
            && taint.key() != "node.kubernetes.io/out-of-service"
    };
    let (taken, others) =
        Node::of(object).spec().taints().iter().cloned().partition(is_of_condition);
    Node::of_mut(object).spec_mut().remove(NodeSpec::TAINTS);
    add_taints(object, others);
    taken
}

pub fn add_taints(node: &mut Value, taints: Vec<Taint>) {
    for taint in taints {
        Node::of_mut(node).spec_mut().taints_mut().push(taint);
    }
}

/// Fields that the cluster assigns: the resource, the map that has them, and the prefixes of their
/// names.
type Assigned = (&'static str, &'static str, &'static [&'static str]);

const ANNOTATIONS: &str = "/metadata/annotations";
const JOB_LABELS: &[&str] = &["controller-uid", "batch.kubernetes.io/controller-uid"];

/// What controllers keep up to date. An undo sets it back only where a chosen edit wrote it.
const MAINTAINED: &[Assigned] = &[
    ("deployments.apps", ANNOTATIONS, &["deployment.kubernetes.io/revision"]),
    ("daemonsets.apps", ANNOTATIONS, &["deprecated.daemonset.template.generation"]),
    (
        "nodes",
        ANNOTATIONS,
        &[
            "trireme.io/",
            "released.trireme.io/",
            "node.alpha.kubernetes.io/",
            "csi.volume.kubernetes.io/",
        ],
    ),
    ("nodes", "/spec", &["podCIDR", "providerID"]),
    ("pods", "/spec", &["nodeName", "ephemeralContainers"]),
    (
        CLAIMS,
        ANNOTATIONS,
        &["pv.kubernetes.io/", "volume.kubernetes.io/", "volume.beta.kubernetes.io/"],
    ),
    (CLAIMS, "/spec", &["volumeName", "storageClassName"]),
    (VOLUMES, ANNOTATIONS, &["pv.kubernetes.io/bound-by-controller", local_path::MOUNTED]),
    (VOLUMES, "/spec", &["claimRef"]),
];

/// What belongs to one UID, and so differs in an object that was created again.
const ALLOCATED: &[Assigned] = &[
    ("services", "/spec", &["healthCheckNodePort"]),
    (JOBS, "/spec", &["selector"]),
    (JOBS, "/metadata/labels", JOB_LABELS),
    (JOBS, "/spec/template/metadata/labels", JOB_LABELS),
];

/// The part of an edit that an undo takes back. Owners are left to [`crate::owners`].
pub fn revertible(key: &Key, edit: &Edit, is_exact: bool) -> Edit {
    let Edit { mut before, mut after } = edit.clone();
    take_condition_taints(key, &mut before);
    take_condition_taints(key, &mut after);
    let is_replaced = meta(&before).uid() != meta(&after).uid();
    if key.is("pods") {
        // A restored pod may have a default that is newer than the deleted one, and keeps it.
        (POD.strategy.default_gated)(&mut before, Some(&after), &FeatureGates::default());
    }

    // A field that has the same value before and after is not taken back.
    let mut keep = |map: &str, prefixes: &[&str]| copy_fields(&mut before, &after, map, prefixes);
    keep("/metadata", &["ownerReferences"]);
    let maintained =
        if is_replaced || is_exact || key.is("daemonsets.apps") { MAINTAINED } else { &[] };
    let allocated = if is_replaced { ALLOCATED } else { &[] };
    for (kind, map, prefixes) in maintained.iter().chain(allocated) {
        if key.is(kind) {
            keep(map, prefixes);
        }
    }

    let has_all_finalizers =
        meta(&edit.before).finalizers().iter().all(|name| meta(&after).finalizers().contains(name));
    if (is_replaced || is_exact) && has_all_finalizers {
        keep("/metadata", &["finalizers"]);
    }

    if key.is("clusterroles.rbac.authorization.k8s.io")
        && ClusterRole::of(&edit.before).aggregation_rule().is_present()
    {
        keep("", &["rules"]);
    }

    if is_replaced
        && key.is("secrets")
        && meta(&edit.before).annotations().contains_key(ACCOUNT_UID)
    {
        keep(ANNOTATIONS, &[ACCOUNT_UID]);
        keep("/data", &["token", "ca.crt"]);
    }

    if is_replaced && key.is("services") {
        let has_address =
            |service: &Value| !["", "None"].contains(&Service::of(service).spec().cluster_ip());
        if has_address(&edit.before) && has_address(&after) {
            keep("/spec", &["clusterIP"]);
        }
        if !node_ports(&before).is_empty() {
            for port in node_ports(&after) {
                restore_node_port(&mut before, &after, port);
            }
        }
    }
    Edit { before, after }
}

/// In one map of `object`, replaces the fields that have these prefixes with `source`'s.
fn copy_fields(object: &mut Value, source: &Value, map: &str, prefixes: &[&str]) {
    let is_copied = |name: &str| prefixes.iter().any(|prefix| name.starts_with(prefix));
    let fields_of = |object: &Value| {
        object.pointer(map).and_then(Value::as_object).cloned().unwrap_or_default()
    };
    let mut fields = fields_of(object);
    fields.retain(|name, _| !is_copied(name));
    fields.extend(fields_of(source).into_iter().filter(|(name, _)| is_copied(name)));

    let Some((parent, name)) = map.rsplit_once('/') else {
        *object = Value::Object(fields);
        return;
    };
    let Some(parent) = object.pointer_mut(parent).and_then(Value::as_object_mut) else { return };
    // The API stores no empty map, but it stores an empty spec.
    if fields.is_empty() && name != "spec" {
        parent.remove(name);
    } else {
        parent.insert(name, Value::Object(fields));
    }
}
