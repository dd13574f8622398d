//! The objects of the scenarios. Those with one number belong together, and are named `oNUMBER`.

use api_json::{Value, json};

use crate::cluster::{Cluster, JSON};
use crate::seeds;

/// It has no quota and no limits.
pub(super) const NAMESPACE: &str = "test-apart";
/// The number of the node that has room for all pods. No scenario counts so far.
pub(super) const HOST: usize = 9999;
pub(super) const RBAC: &str = "rbac.authorization.k8s.io/v1";

pub(super) fn name(number: usize) -> String {
    format!("o{number}")
}

/// Creates an object of a built-in kind, and gives it the name and namespace that it lacks.
pub(super) fn create(
    cluster: &mut Cluster,
    version: &str,
    kind: &str,
    number: usize,
    mut object: Value,
) {
    object["apiVersion"] = version.into();
    object["kind"] = kind.into();
    // The API drops the namespace of a cluster-wide object.
    for (field, value) in [("name", name(number)), ("namespace", NAMESPACE.to_owned())] {
        if object["metadata"][field].is_null() {
            object["metadata"][field] = value.into();
        }
    }
    cluster.create(&seeds::collection_of(&object), &object);
}

/// Creates the sweep's seed of a kind.
pub(super) fn add_example(cluster: &mut Cluster, kind: &str, number: usize) {
    let mut object = seeds::example(kind);
    object["metadata"] = json!({"name": name(number), "namespace": NAMESPACE});
    cluster.create(&seeds::collection_of(&object), &object);
}

/// The path of an object of the core group.
pub(super) fn path(plural: &str, name: &str) -> String {
    format!("/api/v1/namespaces/{NAMESPACE}/{plural}/{name}")
}

/// As in a Helm chart, neither the first label nor the last tells workloads apart.
fn labels(instance: &str) -> Value {
    json!({"component": "server", "instance": instance, "name": "shop"})
}

pub(super) fn pod(instance: &str) -> Value {
    let containers = json!([{"name": "c", "image": "i"}]);
    json!({"metadata": {"labels": labels(instance)}, "spec": {"containers": containers, "nodeSelector": {"host": name(HOST)}}})
}

/// A workload whose pods prefer to be apart.
pub(super) fn workload(instance: &str) -> Value {
    let selector = json!({"matchLabels": labels(instance)});
    let terms = json!([{"weight": 1, "podAffinityTerm": {"labelSelector": selector.clone(), "topologyKey": "host"}}]);
    let mut template = pod(instance);
    template["spec"]["affinity"] =
        json!({"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": terms}});
    json!({"spec": {"selector": selector, "template": template}})
}

pub(super) fn service(instance: &str) -> Value {
    json!({"spec": {"selector": labels(instance), "ports": [{"port": 80}]}})
}

pub(super) fn add_node(cluster: &mut Cluster, number: usize) {
    let room = json!({"cpu": "1000", "memory": "1Ti", "pods": "10000"});
    let status = json!({"capacity": room, "allocatable": room, "conditions": [{"type": "Ready", "status": "True"}]});
    create(
        cluster,
        "v1",
        "Node",
        number,
        json!({"metadata": {"labels": {"host": name(number)}}, "status": status}),
    );
}

pub(super) fn set_ready(cluster: &mut Cluster, pod: &str, number: usize, ready: &str) {
    let address = format!("10.1.{}.{}", number / 250, number % 250 + 1);
    let status = json!({"phase": "Running", "podIP": address, "conditions": [{"type": "Ready", "status": ready}]});
    cluster.patch(&(path("pods", pod) + "/status"), &json!({"status": status}));
}

/// A StatefulSet with a Service, and with a budget that has no `matchLabels`.
pub(super) fn add_database(cluster: &mut Cluster, number: usize) {
    let instance = format!("database-{number}");
    let selector = json!({"matchExpressions": [{"key": "instance", "operator": "In", "values": [instance.clone()]}]});
    create(cluster, "apps/v1", "StatefulSet", number, workload(&instance));
    create(
        cluster,
        "policy/v1",
        "PodDisruptionBudget",
        number,
        json!({"spec": {"selector": selector, "maxUnavailable": 1}}),
    );
    create(cluster, "v1", "Service", number, service(&instance));
}

/// A Deployment with an autoscaler.
pub(super) fn add_deployment(cluster: &mut Cluster, number: usize) {
    create(cluster, "apps/v1", "Deployment", number, workload(&format!("web-{number}")));
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": name(number)});
    let autoscaler = json!({"spec": {"scaleTargetRef": target, "maxReplicas": 2}});
    create(cluster, "autoscaling/v2", "HorizontalPodAutoscaler", number, autoscaler);
}

/// A Job and a CronJob.
pub(super) fn add_jobs(cluster: &mut Cluster, number: usize) {
    let mut job = json!({"spec": {"template": pod("job"), "ttlSecondsAfterFinished": 0}});
    job["spec"]["template"]["spec"]["restartPolicy"] = "Never".into();
    create(cluster, "batch/v1", "Job", number, job.clone());
    create(
        cluster,
        "batch/v1",
        "CronJob",
        number,
        json!({"spec": {"schedule": "@yearly", "jobTemplate": job}}),
    );
}

pub(super) fn claim() -> Value {
    let resources = json!({"requests": {"storage": "1Gi"}});
    json!({"spec": {"accessModes": ["ReadWriteOnce"], "storageClassName": "grows", "resources": resources}})
}

/// A volume, its claim, and a pod without a controller that mounts it and a Secret.
pub(super) fn add_pod_with_volume(cluster: &mut Cluster, number: usize) {
    let spec = json!({
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": "grows",
        "capacity": {"storage": "1Gi"},
        "claimRef": {"namespace": NAMESPACE, "name": name(number)},
        "csi": {"driver": "csi.example.com", "volumeHandle": name(number)},
    });
    create(cluster, "v1", "PersistentVolume", number, json!({"spec": spec}));
    create(cluster, "v1", "PersistentVolumeClaim", number, claim());
    create(cluster, "v1", "Secret", number, json!({}));
    let mut pod = pod(&name(number));
    pod["spec"]["volumes"] = json!([
        {"name": "data", "persistentVolumeClaim": {"claimName": name(number)}},
        {"name": "key", "secret": {"secretName": name(number)}},
    ]);
    create(cluster, "v1", "Pod", number, pod);
}

pub(super) fn add_device_claim(cluster: &mut Cluster, number: usize) {
    let requests = json!([{"name": "gpu", "exactly": {"deviceClassName": "gpu"}}]);
    create(
        cluster,
        "resource.k8s.io/v1",
        "ResourceClaim",
        number,
        json!({"spec": {"devices": {"requests": requests}}}),
    );
}

/// A namespace with a quota. Its ReplicaSet has the same labels as those of all other tenants.
pub(super) fn add_tenant(cluster: &mut Cluster, number: usize) {
    create(cluster, "v1", "Namespace", number, json!({}));
    let quota = json!({"spec": {"hard": {"services": "10"}}});
    for (version, kind, mut object) in
        [("v1", "ResourceQuota", quota), ("apps/v1", "ReplicaSet", workload("web"))]
    {
        object["metadata"]["namespace"] = name(number).into();
        create(cluster, version, kind, 0, object);
    }
}

/// A ClusterRole, bound to a user in the namespace and in the cluster.
pub(super) fn add_user(cluster: &mut Cluster, number: usize) {
    let rule = json!({"apiGroups": [""], "resources": ["secrets"], "resourceNames": [name(number)], "verbs": ["get"]});
    create(
        cluster,
        RBAC,
        "ClusterRole",
        number,
        json!({"metadata": {"labels": labels(&name(number))}, "rules": [rule]}),
    );
    let binding = json!({
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": name(number)},
        "subjects": [{"kind": "User", "name": name(number)}],
    });
    for kind in ["RoleBinding", "ClusterRoleBinding"] {
        create(cluster, RBAC, kind, number, binding.clone());
    }
}

/// Whether a user may read a Secret.
pub(super) fn may_read(cluster: &mut Cluster, user: &str, group: &str, number: usize) -> bool {
    let attributes =
        json!({"namespace": NAMESPACE, "verb": "get", "resource": "secrets", "name": name(number)});
    let spec = json!({"user": user, "groups": [group], "resourceAttributes": attributes});
    let review = json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview", "spec": spec});
    let path = "/apis/authorization.k8s.io/v1/subjectaccessreviews";
    let answer = cluster.send("POST", path, &[("content-type", JSON)], review.to_string());
    let answer: Value = api_json::from_slice(&answer.body).expect("a review");
    answer["status"]["allowed"].as_bool() == Some(true)
}
