//! One object in two versions: HorizontalPodAutoscalers as autoscaling/v1 and v2.

use api_json::{Value, json};
use http::Method;

use crate::server::Server;

const V1: &str = "/apis/autoscaling/v1/namespaces/default/horizontalpodautoscalers";
const V2: &str = "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers";
const MERGE: &str = "application/merge-patch+json";

fn autoscaler(version: &str, name: &str) -> Value {
    json!({
        "apiVersion": format!("autoscaling/{version}"), "kind": "HorizontalPodAutoscaler", "metadata": {"name": name},
        "spec": {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}, "maxReplicas": 3},
    })
}

#[tokio::test]
async fn both_versions_show_the_same_objects() {
    let server = Server::new().await;
    let mut object = autoscaler("v1", "api");
    object["spec"]["targetCPUUtilizationPercentage"] = json!(50);
    let made = server.post(V1, &object).await.ok();
    assert_eq!(
        (&made["apiVersion"], &made["spec"]["minReplicas"]),
        (&json!("autoscaling/v1"), &json!(1))
    );
    assert_eq!(made["status"], json!({"currentReplicas": 0, "desiredReplicas": 0}));
    assert_eq!(server.get(&format!("{V1}/api")).await.ok(), made);

    let newer = server.get(&format!("{V2}/api")).await.ok();
    assert_eq!(newer["apiVersion"], "autoscaling/v2");
    let metric =
        json!({"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}});
    assert_eq!(newer["spec"]["metrics"], json!([{"type": "Resource", "resource": metric}]));
    assert_eq!(newer["spec"].get("targetCPUUtilizationPercentage"), None);
    assert_eq!(newer["status"], json!({"currentMetrics": null, "desiredReplicas": 0}));
    for field in ["uid", "resourceVersion", "generation", "managedFields"] {
        assert_eq!(newer["metadata"][field], made["metadata"][field], "{field}");
    }

    server.post(V2, &autoscaler("v2", "web")).await.ok();
    for (version, path) in [("autoscaling/v1", V1), ("autoscaling/v2", V2)] {
        let list = server.get(path).await.ok();
        assert_eq!(
            (&list["apiVersion"], list["items"].as_array().unwrap().len()),
            (&json!(version), 2)
        );
        assert!(
            list["items"]
                .as_array()
                .unwrap()
                .iter()
                .all(|item| item["apiVersion"].is_null() && item["kind"].is_null()),
            "{list}"
        );
        let table = [("accept", "application/json;as=Table;v=v1;g=meta.k8s.io")];
        let table = server.send(Method::GET, path, &table, "").await.ok();
        assert_eq!(table["rows"][0]["cells"][2], "cpu: <unknown>/50%");
        let protobuf = [("accept", "application/vnd.kubernetes.protobuf")];
        let message = server.send(Method::GET, &format!("{path}/api"), &protobuf, "").await.body;
        assert!(message.windows(version.len()).any(|part| part == version.as_bytes()));
    }
    let wrong = server.post(V1, &autoscaler("v2", "x")).await.refusal();
    assert!(
        wrong.0 == 400 && wrong.2.contains("does not match the expected API version"),
        "{wrong:?}"
    );
}

#[tokio::test]
async fn a_change_in_one_version_is_seen_in_the_other() {
    let server = Server::new().await;
    let mut object = autoscaler("v2", "web");
    let memory =
        json!({"name": "memory", "target": {"type": "AverageValue", "averageValue": "1Gi"}});
    object["spec"]["metrics"] = json!([{"type": "Resource", "resource": memory}]);
    let made = server.post(V2, &object).await.ok();
    let mut watch = server
        .watch(&format!(
            "{V1}?watch=true&resourceVersion={}",
            made["metadata"]["resourceVersion"].as_str().unwrap()
        ))
        .await;

    // Whoever writes the older version does not take away what only the newer one has.
    let older = server.get(&format!("{V1}/web")).await.ok();
    let same = server.put(&format!("{V1}/web"), &older).await.ok();
    assert_eq!(same["metadata"]["resourceVersion"], made["metadata"]["resourceVersion"]);
    let patch = json!({"spec": {"maxReplicas": 5, "targetCPUUtilizationPercentage": 70}});
    let patched = server.patch(&format!("{V1}/web"), MERGE, &patch).await.ok();
    assert_eq!(patched["metadata"]["generation"], 2);
    let newer = server.get(&format!("{V2}/web")).await.ok();
    assert_eq!(newer["spec"]["maxReplicas"], 5);
    assert_eq!(newer["spec"]["metrics"][0]["resource"], memory);
    assert_eq!(newer["spec"]["metrics"][1]["resource"]["target"]["averageUtilization"], 70);
    let event = watch.next().await.unwrap();
    assert_eq!((&event["type"], &event["object"]), (&json!("MODIFIED"), &patched));

    let (code, _, message) = server
        .patch(&format!("{V1}/web"), MERGE, &json!({"spec": {"maxReplicas": 0}}))
        .await
        .refusal();
    assert!(code == 422 && message.contains("spec.maxReplicas: Required value"), "{message}");
}

#[tokio::test]
async fn the_newer_version_is_preferred() {
    let server = Server::new().await;
    let group = server.get("/apis/autoscaling").await.ok();
    let names: Vec<&Value> =
        group["versions"].as_array().unwrap().iter().map(|version| &version["version"]).collect();
    assert_eq!(names, ["v2", "v1"]);
    assert_eq!(group["preferredVersion"]["groupVersion"], "autoscaling/v2");
    for version in ["v1", "v2"] {
        let resources = server.get(&format!("/apis/autoscaling/{version}")).await.ok();
        assert_eq!(resources["resources"][0]["name"], "horizontalpodautoscalers", "{version}");
        let document = server.get(&format!("/openapi/v3/apis/autoscaling/{version}")).await.ok();
        let schema = format!("io.k8s.api.autoscaling.{version}.HorizontalPodAutoscaler");
        assert!(document["components"]["schemas"][&schema].is_object(), "{version}");
    }
    assert_eq!(server.get("/apis/autoscaling/v3").await.code, 404);
    let aggregated =
        [("accept", "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList")];
    let groups = server.send(Method::GET, "/apis", &aggregated, "").await.ok();
    let group = groups["items"]
        .as_array()
        .unwrap()
        .iter()
        .find(|item| item["metadata"]["name"] == "autoscaling");
    assert_eq!(group.unwrap()["versions"][1]["version"], "v1");
}
