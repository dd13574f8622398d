//! Objects that an earlier release stored, and that today's rules refuse.

use api_json::{Value, json};
use http::StatusCode;

use crate::server::Server;

const HOME: &str = "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers";
const MERGE: &str = "application/merge-patch+json";

fn behavior(policy: &str) -> Value {
    json!({"spec": {"behavior": {"scaleUp": {"selectPolicy": policy}}}})
}

#[tokio::test]
async fn a_stored_invalid_object_is_read_updated_and_deleted() {
    let server = Server::new().await;
    let mut object = behavior("Fastest");
    object["metadata"] = json!({"name": "web", "finalizers": ["example.com/hold"]});
    object["spec"]["maxReplicas"] = 3.into();
    object["spec"]["scaleTargetRef"] =
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
    assert_eq!(server.post(HOME, &object).await.code, StatusCode::UNPROCESSABLE_ENTITY);
    server.store_unchecked("autoscaling", "horizontalpodautoscalers", &object).await;

    let path = format!("{HOME}/web");
    let stored = server.get(&path).await.ok();
    assert_eq!(stored["spec"]["behavior"]["scaleUp"]["selectPolicy"], "Fastest");
    server.put(&path, &stored).await.ok();
    let changed = server.patch(&path, MERGE, &json!({"spec": {"maxReplicas": 5}})).await.ok();
    assert_eq!(changed["spec"]["maxReplicas"], 5);
    let status = server
        .patch(&format!("{path}/status"), MERGE, &json!({"status": {"desiredReplicas": 2}}))
        .await
        .ok();
    assert_eq!(status["status"]["desiredReplicas"], 2);

    for (patch, field) in [
        (behavior("Slowest"), "spec.behavior.scaleUp.selectPolicy"),
        (json!({"spec": {"minReplicas": -1}}), "spec.minReplicas"),
    ] {
        let refusal = server.patch(&path, MERGE, &patch).await.json();
        let causes = refusal["details"]["causes"].as_array().unwrap();
        assert_eq!(
            causes.iter().map(|cause| cause["field"].as_str().unwrap()).collect::<Vec<_>>(),
            [field]
        );
    }

    server.delete(&path, &json!({})).await.ok();
    server.patch(&path, MERGE, &json!({"metadata": {"finalizers": null}})).await.ok();
    assert_eq!(server.get(&path).await.code, StatusCode::NOT_FOUND);
}
