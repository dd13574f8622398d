//! The controllers that work on every kind, with a custom one.

use api_json::{Value, json};

use crate::cluster::Cluster;

const DEFINITION: &str = "customresourcedefinitions/widgets.example.com";

fn widget(metadata: Value) -> Value {
    json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": metadata, "spec": {"size": 4}})
}

fn cluster_with_widget() -> Cluster {
    let cluster = Cluster::new();
    let version = json!({
        "name": "v1", "served": true, "storage": true,
        "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}},
        "subresources": {"scale": {"specReplicasPath": ".spec.size", "statusReplicasPath": ".status.size"}},
    });
    let names = json!({"plural": "widgets", "kind": "Widget"});
    let spec = json!({"group": "example.com", "scope": "Namespaced", "names": names, "versions": [version]});
    cluster.create(DEFINITION, json!({"spec": spec}));
    cluster.create("widgets/root", widget(json!({})));
    cluster
}

/// The metadata of a dependent.
fn owned_by(cluster: &Cluster, path: &str) -> Value {
    let owner = cluster.get(path);
    json!({"ownerReferences": [{
        "apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": owner["metadata"]["name"],
        "uid": owner["metadata"]["uid"], "controller": true,
    }]})
}

#[test]
fn deletion_cascades_through_custom_objects() {
    for (deleted, fails_over) in
        [("widgets/root", false), ("widgets/root", true), (DEFINITION, false)]
    {
        let mut cluster = cluster_with_widget();
        cluster.create("configmaps/child", json!({"metadata": owned_by(&cluster, "widgets/root")}));
        cluster.create("widgets/grandchild", widget(owned_by(&cluster, "configmaps/child")));
        if fails_over {
            cluster.fail_over();
        }
        assert_eq!(cluster.names("widgets"), ["grandchild", "root"]);
        cluster.delete(deleted);
        cluster.pass(10);
        assert_eq!(
            (cluster.list("widgets").len(), cluster.get("configmaps/child")),
            (0, Value::Null),
            "{deleted}"
        );
    }
}

#[test]
fn namespace_waits_for_its_custom_objects() {
    let cluster = cluster_with_widget();
    cluster.create("widgets/held", widget(json!({"finalizers": ["example.com/hold"]})));
    cluster.delete("namespaces/test");
    cluster.pass(3);
    assert_eq!(cluster.names("widgets"), ["held"]);
    assert_eq!(
        cluster.condition("namespaces/test", "NamespaceFinalizersRemaining"),
        "True SomeFinalizersRemain"
    );
    cluster.patch("widgets/held", json!({"metadata": {"finalizers": null}}));
    assert_eq!(cluster.get("namespaces/test"), Value::Null);
}

#[test]
fn budgets_and_autoscalers_use_a_custom_scale() {
    let cluster = cluster_with_widget();
    cluster.add_node("a", "east");
    cluster.add_pod("web", "a", json!({}));
    cluster.patch("pods/web", json!({"metadata": owned_by(&cluster, "widgets/root")}));
    cluster
        .create("poddisruptionbudgets/web", json!({"spec": {"selector": {}, "maxUnavailable": 1}}));
    assert_eq!(cluster.get("poddisruptionbudgets/web")["status"]["expectedPods"], 4);
    let target = json!({"apiVersion": "example.com/v1", "kind": "Widget", "name": "root"});
    cluster.create(
        "horizontalpodautoscalers/web",
        json!({"spec": {"scaleTargetRef": target, "maxReplicas": 2}}),
    );
    assert_eq!(cluster.get("widgets/root")["spec"]["size"], 2);
    assert_eq!(cluster.get("poddisruptionbudgets/web")["status"]["expectedPods"], 2);
}

#[test]
fn held_definition_reports_that_its_objects_are_deleted() {
    let cluster = cluster_with_widget();
    cluster.patch(DEFINITION, json!({"metadata": {"finalizers": ["example.com/hold"]}}));
    cluster.delete(DEFINITION);
    assert_eq!(cluster.condition(DEFINITION, "Terminating"), "False InstanceDeletionCompleted");
    let metadata = &cluster.get(DEFINITION)["metadata"];
    assert_eq!(metadata["finalizers"], json!(["example.com/hold"]));
    assert_eq!(metadata["deletionGracePeriodSeconds"], Value::Null);
}
