//! The conditions and events of workloads that cannot proceed.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use api_json::{Value, json};
use api_kinds::accessors::{items, text};
use api_rest::outbound::InProcess;
use axum::Router;
use axum::routing::{get, post};
use trireme_manager::SchedulerOptions;

use crate::cluster::{Cluster, Role, with_spec};
use crate::users::require_of;

const WEB: &str = "deployments/web";

pub(crate) fn workload(mut pod_spec: Value) -> Value {
    pod_spec["containers"] = json!([{"name": "main", "image": "web"}]);
    let labels = json!({"app": "web"});
    json!({"spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod_spec}}})
}

#[test]
fn refused_pods_are_reported_and_tried_again() {
    for plural in ["deployments", "statefulsets", "daemonsets"] {
        let (cluster, path) = (Cluster::new(), format!("{plural}/web"));
        cluster.add_node("a", "east");
        cluster.create(&path, workload(json!({"priorityClassName": "high"})));
        let events = cluster.events("FailedCreate");
        assert!(
            events
                .first()
                .is_some_and(|message| message.contains("no PriorityClass with name high")),
            "{events:?}"
        );
        assert_eq!(
            cluster.condition(&path, "ReplicaFailure"),
            if path == WEB { "True FailedCreate" } else { "" }
        );
        cluster.create("priorityclasses/high", json!({"value": 1}));
        cluster.pass(60);
        assert_eq!(
            (cluster.list("pods").len(), &*cluster.condition(&path, "ReplicaFailure")),
            (1, ""),
            "{plural}"
        );
    }
}

#[test]
fn progress_deadline_counts_across_a_failover() {
    let mut cluster = Cluster::new();
    cluster.add_node("a", "east");
    cluster.create(WEB, with_spec(workload(json!({})), json!({"progressDeadlineSeconds": 60})));
    cluster.pass(50);
    cluster.fail_over();
    assert_eq!(cluster.condition(WEB, "Progressing"), "True ReplicaSetUpdated");
    cluster.pass(15);
    assert_eq!(cluster.condition(WEB, "Progressing"), "False ProgressDeadlineExceeded");
    cluster.start_pod(&cluster.names("pods")[0], "10.0.0.1");
    // Scaling is no rollout.
    cluster.patch(WEB, json!({"spec": {"replicas": 2}}));
    cluster.pass(70);
    assert_eq!(cluster.condition(WEB, "Progressing"), "True NewReplicaSetAvailable");
}

#[test]
fn autoscaler_keeps_its_bounds_without_metrics() {
    const AUTOSCALER: &str = "horizontalpodautoscalers/web";
    let cluster = Cluster::new();
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
    cluster.create(
        AUTOSCALER,
        json!({"spec": {"scaleTargetRef": target, "minReplicas": 3, "maxReplicas": 5}}),
    );
    assert_eq!(cluster.condition(AUTOSCALER, "AbleToScale"), "False FailedGetScale");
    cluster.create(WEB, workload(json!({})));
    cluster.pass(35);
    assert_eq!(cluster.list("pods").len(), 3);
    assert_eq!(cluster.condition(AUTOSCALER, "ScalingActive"), "False FailedGetResourceMetric");
}

#[test]
fn pod_group_outlasts_its_deletion_while_its_pods_run() {
    let cluster = Cluster::new();
    cluster.add_node("a", "east");
    cluster
        .create("podgroups/gang", json!({"spec": {"schedulingPolicy": {"gang": {"minCount": 1}}}}));
    cluster.add_pod("train", "a", json!({"schedulingGroup": {"podGroupName": "gang"}}));
    cluster.delete("podgroups/gang");
    assert!(cluster.is_terminating("podgroups/gang"));
    cluster.set_status("pods/train", json!({"phase": "Succeeded"}));
    assert_eq!(cluster.get("podgroups/gang"), Value::Null);
}

#[test]
fn autoscaler_reads_an_aggregated_metrics_api() {
    let adapter =
        Router::new().route("/apis/external.metrics.k8s.io/v1beta1", get(async || "{}")).route(
            "/apis/external.metrics.k8s.io/v1beta1/namespaces/test/queue",
            get(async || r#"{"items":[{"value":"30"}]}"#),
        );
    let cluster =
        Cluster::with_scheduler(SchedulerOptions::default(), Arc::new(InProcess(adapter)));
    cluster.add_node("a", "east");
    cluster.add_pod("adapter", "a", json!({}));
    cluster.start_pod("adapter", "10.0.0.1");
    cluster.create(
        "services/adapter",
        json!({"spec": {"selector": {"app": "web"}, "ports": [{"port": 443}]}}),
    );
    let api = json!({
        "group": "external.metrics.k8s.io", "version": "v1beta1", "service": {"namespace": "test", "name": "adapter"},
        "insecureSkipTLSVerify": true, "groupPriorityMinimum": 100, "versionPriority": 100,
    });
    cluster.create("apiservices/v1beta1.external.metrics.k8s.io", json!({"spec": api}));
    let available = json!({"conditions": [{"type": "Available", "status": "True"}]});
    cluster.set_status("apiservices/v1beta1.external.metrics.k8s.io", available);
    cluster.create(WEB, workload(json!({})));
    let queue = json!({"metric": {"name": "queue"}, "target": {"type": "AverageValue", "averageValue": "10"}});
    let spec = json!({
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}, "maxReplicas": 5,
        "metrics": [{"type": "External", "external": queue}],
    });
    cluster.create("horizontalpodautoscalers/web", json!({"spec": spec}));
    cluster.pass(50);
    assert_eq!(
        cluster.get(WEB)["spec"]["replicas"],
        3,
        "{:?}",
        cluster.events("FailedGetExternalMetric")
    );
    assert_eq!(
        cluster.events("SuccessfulRescale"),
        ["New size: 3; reason: external metric queue above target"]
    );
}

#[test]
fn new_deployment_keeps_its_generation_and_has_the_usual_managers() {
    let cluster = Cluster::new();
    cluster.create(WEB, workload(json!({})));
    let managers = |object: &Value| {
        let mut names: Vec<_> = items(&object["metadata"], "managedFields")
            .iter()
            .map(|one| text(one, "manager"))
            .collect();
        names.sort_unstable();
        names.join(" ")
    };
    let deployment = cluster.get(WEB);
    assert_eq!(deployment["metadata"]["annotations"]["deployment.kubernetes.io/revision"], "1");
    assert_eq!(deployment["metadata"]["generation"], 1);
    assert_eq!(managers(&deployment), "kube-controller-manager test");
    assert_eq!(managers(&cluster.list("pods")[0]), "kube-controller-manager kube-scheduler");
}

#[test]
fn claims_go_with_an_owner_of_their_template_in_lower_case() {
    let cluster = Cluster::new();
    cluster.create("configmaps/owner", json!({}));
    let owner = json!({"apiVersion": "v1", "kind": "configmap", "name": "owner", "uid": cluster.get("configmaps/owner")["metadata"]["uid"]});
    let spec =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let claim = json!({"metadata": {"name": "data", "ownerReferences": [owner]}, "spec": spec});
    cluster.create(
        "statefulsets/web",
        with_spec(workload(json!({})), json!({"volumeClaimTemplates": [claim]})),
    );
    cluster.patch("statefulsets/web", json!({"spec": {"replicas": 0}}));
    assert_eq!(
        cluster.get("persistentvolumeclaims/data-web-0")["metadata"]["ownerReferences"],
        json!([owner])
    );
    cluster.delete("configmaps/owner");
    assert_eq!(cluster.names("persistentvolumeclaims"), [""; 0]);
}

#[test]
fn event_lives_for_an_hour_after_its_last_write() {
    let cluster = Cluster::new();
    let about = json!({"kind": "Pod", "namespace": "test", "name": "p"});
    cluster.create(
        "events/old",
        json!({"involvedObject": about, "reason": "Old", "lastTimestamp": "2001-01-01T00:00:00Z"}),
    );
    cluster.pass(3000);
    cluster.patch("events/old", json!({"count": 2}));
    cluster.pass(3500);
    assert_eq!(cluster.events("Old").len(), 1);
    cluster.pass(200);
    assert_eq!(cluster.events("Old").len(), 0);
}

#[test]
fn job_without_labels_has_all_of_its_template() {
    let cluster = Cluster::new();
    let template = &workload(json!({"restartPolicy": "Never"}))["spec"]["template"];
    cluster.create("jobs/bare", json!({"spec": {"template": template}}));
    cluster.create(
        "jobs/labelled",
        json!({"metadata": {"labels": {"app": "web"}}, "spec": {"template": template}}),
    );
    let bare = cluster.get("jobs/bare");
    assert_eq!(bare["metadata"]["labels"]["job-name"], "bare");
    assert_eq!(bare["metadata"]["labels"], bare["spec"]["template"]["metadata"]["labels"]);
    assert_eq!(cluster.get("jobs/labelled")["metadata"]["labels"], json!({"app": "web"}));
}

#[test]
fn refusal_ends_the_creations_of_a_plan() {
    static CALLS: AtomicUsize = AtomicUsize::new(0);
    let broken =
        Router::new().route("/", post(async || CALLS.fetch_add(1, Ordering::Relaxed).to_string()));
    let cluster = Cluster::with_scheduler(SchedulerOptions::default(), Arc::new(InProcess(broken)));
    let rule = json!({"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]});
    let webhook = json!({
        "name": "pods.example.com", "clientConfig": {"url": "https://webhook.invalid/"}, "rules": [rule], "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    });
    cluster.create("validatingwebhookconfigurations/broken", json!({"webhooks": [webhook]}));
    let spec = json!({"replicas": 500, "podManagementPolicy": "Parallel"});
    cluster.create("statefulsets/web", with_spec(workload(json!({})), spec));
    // Each plan but the first reports the refusal of the one before.
    let reports =
        cluster.list("events").into_iter().filter(|event| event["reason"] == "FailedCreate");
    let plans = 2 + reports.map(|event| event["count"].as_u64().unwrap()).sum::<u64>() as usize;
    assert!(
        (16..=16 * plans).contains(&CALLS.load(Ordering::Relaxed)),
        "{CALLS:?} calls in {plans} plans"
    );
}

#[test]
fn revision_of_kubernetes_1_33_is_no_other_template() {
    for plural in ["statefulsets", "daemonsets"] {
        let mut cluster = Cluster::new();
        cluster.add_node("a", "east");
        cluster.create(&format!("{plural}/web"), workload(json!({})));
        let (names, pods) = (cluster.names("controllerrevisions"), cluster.list("pods"));
        let path = format!("controllerrevisions/{}", names[0]);
        let mut revision = cluster.get(&path);
        revision["data"]["spec"]["template"]["metadata"]["creationTimestamp"] = Value::Null;
        // The data is immutable, so a newer revision stands for it.
        let metadata = json!({"labels": revision["metadata"]["labels"], "ownerReferences": revision["metadata"]["ownerReferences"]});
        cluster.create(
            "controllerrevisions/web-old",
            json!({"metadata": metadata, "data": revision["data"], "revision": 2}),
        );
        cluster.fail_over();
        assert_eq!(cluster.get(&path)["revision"], 1, "{plural}");
        assert_eq!((cluster.names("controllerrevisions").len(), pods.len()), (2, 1), "{plural}");
    }
}

pub(crate) fn roll(cluster: &Cluster, path: &str, version: &str) {
    cluster
        .patch(path, json!({"spec": {"template": {"metadata": {"labels": {"version": version}}}}}));
}

/// Reports the pending pods ready since their creation.
pub(crate) fn start_pending(cluster: &Cluster) {
    for pod in cluster.list("pods").iter().filter(|pod| pod["status"]["phase"] == "Pending") {
        let ready = json!({"type": "Ready", "status": "True", "lastTransitionTime": pod["metadata"]["creationTimestamp"]});
        let path = format!("pods/{}", text(&pod["metadata"], "name"));
        cluster.set_status(&path, json!({"phase": "Running", "conditions": [ready]}));
    }
}

fn nodes_of_terminating_pods(cluster: &Cluster) -> Vec<Value> {
    let pods = cluster
        .list("pods")
        .into_iter()
        .filter(|pod| pod["metadata"]["deletionTimestamp"].is_string());
    pods.map(|pod| pod["spec"]["nodeName"].clone()).collect()
}

#[test]
fn surging_daemon_set_goes_on_after_min_ready_seconds() {
    let cluster = Cluster::new();
    cluster.add_node("a", "east");
    let spec = json!({"minReadySeconds": 10, "updateStrategy": {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}});
    cluster.create("daemonsets/web", with_spec(workload(json!({})), spec));
    start_pending(&cluster);
    cluster.pass(20);
    roll(&cluster, "daemonsets/web", "2");
    start_pending(&cluster);
    cluster.pass(8);
    assert_eq!(nodes_of_terminating_pods(&cluster).len(), 0);
    cluster.pass(3);
    assert_eq!(nodes_of_terminating_pods(&cluster), ["a"]);
}

#[test]
fn daemon_set_keeps_old_pods_when_no_node_can_get_a_new_one() {
    let cluster = Cluster::new();
    cluster.add_node("a", "east");
    let spec =
        json!({"updateStrategy": {"rollingUpdate": {"maxSurge": "100%", "maxUnavailable": 0}}});
    cluster.create("daemonsets/web", with_spec(workload(json!({})), spec));
    start_pending(&cluster);
    cluster
        .patch("nodes/a", json!({"spec": {"taints": [{"key": "other", "effect": "NoSchedule"}]}}));
    roll(&cluster, "daemonsets/web", "2");
    assert_eq!((cluster.list("pods").len(), nodes_of_terminating_pods(&cluster).len()), (1, 0));
}

#[test]
fn stateful_set_counts_its_pods_during_a_foreground_deletion() {
    let cluster = Cluster::new();
    cluster.add_node("a", "east");
    let spec = json!({"replicas": 2, "podManagementPolicy": "Parallel"});
    cluster.create("statefulsets/web", with_spec(workload(json!({})), spec));
    start_pending(&cluster);
    cluster.delete_with_policy("statefulsets/web", "Foreground");
    assert_eq!(cluster.list("controllerrevisions").len(), 0);
    cluster.delete("pods/web-1");
    assert_eq!(cluster.get("statefulsets/web")["status"]["replicas"], 1);
}

#[test]
fn claim_of_a_surplus_pod_changes_its_owner_without_an_event() {
    let cluster = Cluster::new();
    cluster.add_node("a", "east");
    let claim =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let spec = json!({
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
        "persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete"},
    });
    cluster.create("statefulsets/web", with_spec(workload(json!({"nodeName": "a"})), spec));
    cluster.patch("statefulsets/web", json!({"spec": {"replicas": 0}}));
    assert_eq!(
        cluster.get("persistentvolumeclaims/data-web-0")["metadata"]["ownerReferences"][0]["name"],
        "web-0"
    );
    assert_eq!(cluster.events("SuccessfulUpdate").len(), 0);
}

#[test]
fn history_is_trimmed_only_when_complete_or_paused() {
    for pauses in [false, true] {
        let cluster = Cluster::new();
        let spec = json!({"revisionHistoryLimit": 1, "strategy": {"type": "Recreate"}});
        cluster.create(WEB, with_spec(workload(json!({})), spec));
        ["2", "3", "4"].into_iter().for_each(|version| roll(&cluster, WEB, version));
        assert_eq!(cluster.list("replicasets").len(), 4);
        if pauses {
            cluster.patch(WEB, json!({"spec": {"paused": true}}));
        } else {
            start_pending(&cluster);
        }
        assert_eq!(cluster.list("replicasets").len(), 2);
    }
}

#[test]
fn rollout_first_removes_the_old_pod_beside_a_new_one() {
    let cluster = Cluster::new();
    cluster.add_node("a", "east");
    cluster.create(WEB, workload(json!({})));
    cluster.pass(5);
    cluster.add_node("b", "west");
    cluster.patch(WEB, json!({"spec": {"replicas": 2}}));
    start_pending(&cluster);
    assert!(cluster.list("pods").iter().any(|pod| pod["spec"]["nodeName"] == "b"));
    cluster.patch(WEB, json!({"spec": {"template": {"spec": {"nodeName": "a"}}}}));
    start_pending(&cluster);
    assert_eq!(nodes_of_terminating_pods(&cluster), ["a"]);
}

#[test]
fn change_of_strategy_keeps_the_bounds_of_a_replica_set() {
    let cluster = Cluster::new();
    cluster.create(WEB, workload(json!({})));
    cluster.patch(WEB, json!({"spec": {"strategy": {"rollingUpdate": {"maxSurge": 5}}}}));
    assert_eq!(
        cluster.list("replicasets")[0]["metadata"]["annotations"]["deployment.kubernetes.io/max-replicas"],
        "2"
    );
}

#[test]
fn workloads_with_the_longest_names_get_pods() {
    for plural in ["deployments", "replicasets", "daemonsets"] {
        for name in ["a".repeat(253), format!("{}.{}", "a".repeat(241), "b".repeat(8))] {
            let cluster = Cluster::new();
            cluster.add_node("a", "east");
            cluster.create(&format!("{plural}/{name}"), workload(json!({})));
            assert_eq!(
                cluster.list("pods").len(),
                1,
                "{plural}: {:?}",
                cluster.events("FailedCreate")
            );
        }
    }
}

#[test]
fn refused_pods_of_a_job_are_not_active() {
    let cluster = Cluster::new();
    cluster.create("resourcequotas/one", json!({"spec": {"hard": {"pods": "1"}}}));
    let template = &workload(json!({"restartPolicy": "Never"}))["spec"]["template"];
    cluster.create("jobs/work", json!({"spec": {"parallelism": 3, "template": template}}));
    assert_eq!(cluster.get("jobs/work")["status"]["active"], 1);
}

#[test]
fn indexes_that_a_failed_job_stops_are_not_listed() {
    let cluster = Cluster::new();
    let spec = json!({
        "completionMode": "Indexed", "completions": 4, "parallelism": 4, "backoffLimitPerIndex": 0, "maxFailedIndexes": 0,
        "template": workload(json!({"restartPolicy": "Never"}))["spec"]["template"],
    });
    cluster.create("jobs/work", json!({"spec": spec}));
    cluster.set_status(&format!("pods/{}", cluster.names("pods")[0]), json!({"phase": "Failed"}));
    assert_eq!(cluster.condition("jobs/work", "Failed"), "True MaxFailedIndexesExceeded");
    assert_eq!(cluster.get("jobs/work")["status"]["failedIndexes"], "0");
}

#[test]
fn job_that_is_deleted_in_the_foreground_does_not_fail() {
    let cluster = Cluster::new();
    cluster.add_node("a", "east");
    let template = &workload(json!({"restartPolicy": "Never"}))["spec"]["template"];
    cluster.create("jobs/work", json!({"spec": {"backoffLimit": 0, "template": template}}));
    cluster.delete_with_policy("jobs/work", "Foreground");
    assert!(cluster.is_terminating("jobs/work"));
    assert_eq!(cluster.condition("jobs/work", "FailureTarget"), "");
}

#[test]
fn changed_schedule_waits_for_its_next_time() {
    // The clock starts at a full hour.
    let cluster = Cluster::new();
    let template = &workload(json!({"restartPolicy": "Never"}))["spec"]["template"];
    cluster.create(
        "cronjobs/c",
        json!({"spec": {"schedule": "30 * * * *", "jobTemplate": {"spec": {"template": template}}}}),
    );
    cluster.pass(120);
    cluster.patch("cronjobs/c", json!({"spec": {"schedule": "1,3 * * * *"}}));
    for role in [Role::Follower, Role::Leader] {
        cluster.set_role(role);
        cluster.pass(20);
    }
    assert_eq!(cluster.list("jobs").len(), 0);
    cluster.pass(20);
    assert_eq!(cluster.list("jobs").len(), 1);
}

#[test]
fn adoption_keeps_other_owner_references_as_they_are() {
    let cluster = Cluster::new();
    cluster.add_pod("p", "", json!({}));
    let other = json!({"apiVersion": "a.io/v1", "kind": "A", "name": "a", "uid": "a", "controller": false, "blockOwnerDeletion": false});
    cluster.patch("pods/p", json!({"metadata": {"ownerReferences": [other]}}));
    cluster.create("replicasets/web", workload(json!({})));
    assert_eq!(cluster.get("pods/p")["metadata"]["ownerReferences"][1], other);
}

#[test]
fn job_counts_a_pod_whose_deletion_is_refused() {
    let cluster = Cluster::new();
    cluster.add_node("a", "east");
    let template = &workload(json!({"restartPolicy": "Never"}))["spec"]["template"];
    cluster.create("jobs/web", json!({"spec": {"template": template}}));
    start_pending(&cluster);
    require_of(&cluster, "DELETE", "pods", "false");
    cluster.patch("jobs/web", json!({"spec": {"parallelism": 0}}));
    cluster.pass(5);
    let status = &cluster.get("jobs/web")["status"];
    let counts = ["active", "ready", "terminating"].map(|field| status[field].as_i64());
    assert_eq!(counts, [Some(1), Some(1), Some(0)]);
}

#[test]
fn rollout_times_out_and_retries_when_a_scale_down_is_refused() {
    let cluster = Cluster::new();
    cluster.add_node("a", "east");
    cluster.create(WEB, with_spec(workload(json!({})), json!({"progressDeadlineSeconds": 60})));
    start_pending(&cluster);
    require_of(&cluster, "UPDATE", "replicasets", "object.spec.replicas > 0");
    roll(&cluster, WEB, "2");
    start_pending(&cluster);
    cluster.pass(120);
    assert_eq!(cluster.condition(WEB, "Progressing"), "False ProgressDeadlineExceeded");
    assert_eq!(nodes_of_terminating_pods(&cluster).len(), 0);

    cluster.delete("validatingadmissionpolicybindings/replicasets");
    cluster.pass(1000);
    assert_eq!(nodes_of_terminating_pods(&cluster), ["a"]);
}

#[test]
fn replica_set_lacks_the_scheduling_annotations_of_its_deployment() {
    let cluster = Cluster::new();
    let mut deployment = workload(json!({}));
    deployment["metadata"] = json!({"annotations": {
        "scheduling.k8s.io/workload-name": "w",
        "scheduling.k8s.io/group-template-name": "t",
        "team": "shop",
    }});
    cluster.create(WEB, deployment);
    let annotations = &cluster.list("replicasets")[0]["metadata"]["annotations"];
    assert_eq!(annotations["team"], "shop");
    assert!(annotations["scheduling.k8s.io/workload-name"].is_null());
    assert!(annotations["scheduling.k8s.io/group-template-name"].is_null());
}
