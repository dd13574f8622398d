//! The scenarios for the controllers, the scheduler and the authorizers. Each exception says why
//! its functions grow.

use api_json::json;

use super::Scenario;
use super::callgrind::TOTAL;
use super::objects::{
    self, HOST, NAMESPACE, RBAC, add_example, create, name, path, pod, set_ready, workload,
};
use crate::cluster::Cluster;
use crate::seeds;

/// A scan of ten times as many objects exceeds the slack at about 110 instructions for each.
const SIZE: usize = 20;
/// The endpoints of a full EndpointSlice.
const SLICE_SIZE: usize = 100;
/// The first number of the objects that events create: above those of the unrelated ones.
const NEW: usize = 1000;

pub(super) const ALL: &[Scenario<'static>] = &[
    Scenario {
        name: "workloads of one namespace",
        size: SIZE,
        add_unrelated: |cluster, number| {
            objects::add_database(cluster, number);
            objects::add_deployment(cluster, number);
            objects::add_jobs(cluster, number);
            objects::add_pod_with_volume(cluster, number);
            objects::add_device_claim(cluster, number);
        },
        events: &[
            (
                "a StatefulSet starts",
                |cluster, round| objects::add_database(cluster, NEW + round),
                &[],
            ),
            (
                "a replica gets ready",
                |cluster, round| set_ready(cluster, &format!("o{round}-0"), round, "True"),
                &[],
            ),
            ("a replica fails", fail_replica, &[]),
            (
                "a Deployment starts",
                |cluster, round| objects::add_deployment(cluster, NEW + round),
                &[],
            ),
            ("an autoscaler decides", raise_autoscaler, &[]),
            ("a Job starts", |cluster, round| objects::add_jobs(cluster, NEW + round), &[]),
            ("a Job ends", end_job, &[]),
            ("a DaemonSet and a ReplicationController start", add_other_workloads, &[]),
            (
                "a pod gets a volume",
                |cluster, round| objects::add_pod_with_volume(cluster, NEW + round),
                &[],
            ),
            ("a pod waits for generated claims", add_pod_with_templates, &[]),
            ("a node reads a Secret", read_as_node, &[]),
            ("a pod and its claim are deleted", delete_pod_with_claim, &[]),
            (
                "devices are tainted",
                |cluster, round| add_example(cluster, "DeviceTaintRule", round),
                &[],
            ),
        ],
    },
    Scenario {
        name: "tenants",
        size: SIZE,
        add_unrelated: |cluster, number| {
            if number == 0 {
                add_aggregating_role(cluster);
            }
            objects::add_tenant(cluster, number);
            objects::add_user(cluster, number);
        },
        events: &[
            ("a tenant comes", |cluster, round| objects::add_tenant(cluster, NEW + round), &[]),
            (
                "a system namespace is deleted",
                |cluster, _| cluster.delete("/api/v1/namespaces/kube-node-lease"),
                &[],
            ),
            ("a new user is authorized", authorize_new_user, &[]),
            ("the cluster is configured", configure, &[]),
            ("an API comes and goes", add_and_remove_apis, &[]),
            ("a role is aggregated", add_aggregated_role, &[]),
            // The warning about an owner in another namespace needs a lookup in each. An index
            // would need the UID of every object.
            ("an owner is missing", add_stray_dependent, &[TOTAL, "owner_references"]),
        ],
    },
    Scenario {
        name: "aggregated rules",
        size: SIZE,
        add_unrelated: |cluster, number| {
            if number == 0 {
                add_aggregating_role(cluster);
            }
            add_aggregated_role(cluster, number);
        },
        events: &[(
            "another role is created",
            |cluster, round| create(cluster, RBAC, "ClusterRole", round, json!({})),
            &[],
        )],
    },
    Scenario {
        name: "nodes",
        size: SIZE,
        add_unrelated: |cluster, number| {
            objects::add_node(cluster, number);
            let mut pod = pod(&name(number));
            pod["metadata"]["annotations"] = json!({"trireme.io/failover-within": "30s"});
            pod["spec"]["nodeName"] = name(number).into();
            create(cluster, "v1", "Pod", number, pod);
        },
        events: &[
            ("a node reports", report_node, &[]),
            ("a node joins", |cluster, round| objects::add_node(cluster, NEW + round), &[]),
            ("a node is lost", lose_node, &[]),
        ],
    },
    Scenario {
        name: "pods of one Service and budget",
        size: SLICE_SIZE,
        add_unrelated: add_backend,
        events: &[
            ("a pod is annotated", annotate_backend, &[]),
            // The output grows: Endpoints list all pods, and the budget counts them.
            // `endpoints::slices` is not excepted.
            (
                "a pod gets unready",
                |cluster, round| set_ready(cluster, &name(round), round, "False"),
                &[
                    TOTAL,
                    "::service::",
                    "::subsets::",
                    "::unordered::",
                    "::backends::",
                    "::full_slices::",
                    "View::apply",
                    "::disruption::",
                ],
            ),
        ],
    },
];

fn fail_replica(cluster: &mut Cluster, round: usize) {
    let status =
        json!({"phase": "Failed", "conditions": [{"type": "DisruptionTarget", "status": "True"}]});
    cluster.patch(&path("pods", &format!("o{round}-0/status")), &json!({"status": status}));
}

fn raise_autoscaler(cluster: &mut Cluster, round: usize) {
    let path =
        format!("/apis/autoscaling/v2/namespaces/{NAMESPACE}/horizontalpodautoscalers/o{round}");
    cluster.patch(&path, &json!({"spec": {"maxReplicas": 3}}));
}

/// A Job without work finishes and expires, one that runs is deleted, and a pod is left of a third.
fn end_job(cluster: &mut Cluster, round: usize) {
    let mut job =
        json!({"spec": {"template": pod("job"), "completions": 0, "ttlSecondsAfterFinished": 0}});
    job["spec"]["template"]["spec"]["restartPolicy"] = "Never".into();
    create(cluster, "batch/v1", "Job", 2 * NEW + round, job);
    cluster.delete(&format!("/apis/batch/v1/namespaces/{NAMESPACE}/jobs/o{round}"));
    // Each round has its own class. A prepared one would replay what the scheduler did in an
    // earlier round.
    let mut left = pod(&format!("left-{round}"));
    left["metadata"]["finalizers"] = json!(["batch.kubernetes.io/job-tracking"]);
    create(cluster, "v1", "Pod", 3 * NEW + round, left);
}

fn add_other_workloads(cluster: &mut Cluster, round: usize) {
    create(cluster, "apps/v1", "DaemonSet", NEW + round, workload(&format!("daemon-{round}")));
    let template = pod(&format!("legacy-{round}"));
    create(
        cluster,
        "v1",
        "ReplicationController",
        NEW + round,
        json!({"spec": {"template": template}}),
    );
}

fn add_pod_with_templates(cluster: &mut Cluster, round: usize) {
    add_example(cluster, "ResourceClaimTemplate", round);
    let mut pod = pod("templates");
    pod["spec"]["volumes"] =
        json!([{"name": "scratch", "ephemeral": {"volumeClaimTemplate": objects::claim()}}]);
    pod["spec"]["resourceClaims"] =
        json!([{"name": "gpu", "resourceClaimTemplateName": name(round)}]);
    create(cluster, "v1", "Pod", 2 * NEW + round, pod);
}

fn read_as_node(cluster: &mut Cluster, round: usize) {
    assert!(objects::may_read(
        cluster,
        &format!("system:node:{}", name(HOST)),
        "system:nodes",
        round
    ));
}

fn delete_pod_with_claim(cluster: &mut Cluster, round: usize) {
    for plural in ["pods", "persistentvolumeclaims"] {
        cluster.delete(&path(plural, &name(round)));
    }
}

/// No binding allows the second request, so its search does not end early.
fn authorize_new_user(cluster: &mut Cluster, round: usize) {
    objects::add_user(cluster, NEW + round);
    let mut may_read =
        |secret| objects::may_read(cluster, &name(NEW + round), "system:authenticated", secret);
    assert!(may_read(NEW + round) && !may_read(round));
}

fn configure(cluster: &mut Cluster, round: usize) {
    let kinds = [
        "CertificateSigningRequest",
        "FlowSchema",
        "PodCertificateRequest",
        "PodGroup",
        "ServiceCIDR",
        "StorageVersionMigration",
        "VolumeAttributesClass",
    ];
    for kind in kinds {
        add_example(cluster, kind, round);
    }
    let metadata =
        json!({"namespace": "kube-system", "name": format!("bootstrap-token-{round:06}")});
    create(cluster, "v1", "Secret", round, json!({"metadata": metadata}));
    let metadata = json!({"name": "kubernetes.io:kube-apiserver-serving:cluster"});
    let mut bundle = seeds::example("ClusterTrustBundle");
    bundle["metadata"] = metadata;
    bundle["spec"]["signerName"] = "kubernetes.io/kube-apiserver-serving".into();
    add_and_remove(cluster, &bundle);
}

fn add_and_remove_apis(cluster: &mut Cluster, _round: usize) {
    for kind in ["CustomResourceDefinition", "APIService"] {
        add_and_remove(cluster, &seeds::example(kind));
    }
}

fn add_and_remove(cluster: &mut Cluster, object: &api_json::Value) {
    let collection = seeds::collection_of(object);
    cluster.create(&collection, object);
    cluster.pass();
    cluster
        .delete(&format!("{collection}/{}", object["metadata"]["name"].as_str().expect("a name")));
}

fn add_aggregating_role(cluster: &mut Cluster) {
    let rule = json!({"clusterRoleSelectors": [{"matchLabels": {"aggregate": "true"}}]});
    create(cluster, RBAC, "ClusterRole", 3 * NEW, json!({"aggregationRule": rule}));
}

fn add_aggregated_role(cluster: &mut Cluster, round: usize) {
    let rule = json!({"apiGroups": [name(round)], "resources": ["widgets"], "verbs": ["get"]});
    let role = json!({"metadata": {"labels": {"aggregate": "true"}}, "rules": [rule]});
    create(cluster, RBAC, "ClusterRole", 2 * NEW + round, role);
}

fn add_stray_dependent(cluster: &mut Cluster, round: usize) {
    let owner = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "gone", "uid": "gone"});
    create(
        cluster,
        "v1",
        "ConfigMap",
        NEW + round,
        json!({"metadata": {"ownerReferences": [owner]}}),
    );
}

fn report_node(cluster: &mut Cluster, round: usize) {
    create(
        cluster,
        "coordination.k8s.io/v1",
        "Lease",
        round,
        json!({"metadata": {"namespace": "kube-node-lease"}}),
    );
    let patch = json!({"metadata": {"annotations": {"trireme.io/local-volumes": "/data"}}});
    cluster.patch(&format!("/api/v1/nodes/o{round}"), &patch);
}

fn lose_node(cluster: &mut Cluster, round: usize) {
    let node = format!("/api/v1/nodes/o{round}");
    cluster.patch(
        &format!("{node}/status"),
        &json!({"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}),
    );
    cluster.pass();
    cluster.delete(&node);
}

fn add_backend(cluster: &mut Cluster, number: usize) {
    if number == 0 {
        create(cluster, "v1", "Service", 0, objects::service("web"));
        let spec =
            json!({"selector": workload("web")["spec"]["selector"].clone(), "minAvailable": 1});
        create(cluster, "policy/v1", "PodDisruptionBudget", 0, json!({"spec": spec}));
    }
    let mut pod = pod("web");
    pod["spec"]["nodeName"] = name(HOST).into();
    create(cluster, "v1", "Pod", number, pod);
    set_ready(cluster, &name(number), number, "True");
}

fn annotate_backend(cluster: &mut Cluster, round: usize) {
    cluster
        .patch(&path("pods", &name(round)), &json!({"metadata": {"annotations": {"note": "a"}}}));
}
