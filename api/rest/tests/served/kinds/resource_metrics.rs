//! `metrics.k8s.io` without metrics-server.

use api_json::json;

use crate::server::Server;

#[tokio::test]
async fn an_object_without_metrics_is_not_called_missing() {
    let server = Server::new().await;
    let status = json!({"nodeInfo": {"containerRuntimeVersion": "containerd://2.0.0"}});
    server.post("/api/v1/nodes", &json!({"metadata": {"name": "n"}, "status": status})).await.ok();
    let account = json!({"metadata": {"name": "default"}});
    server.post("/api/v1/namespaces/default/serviceaccounts", &account).await.ok();
    for (name, node) in [("placed", "n"), ("pending", "")] {
        let spec = json!({"nodeName": node, "containers": [{"name": "c", "image": "i"}]});
        let pod = json!({"metadata": {"name": name}, "spec": spec});
        server.post("/api/v1/namespaces/default/pods", &pod).await.ok();
    }

    for (path, expected_code, expected) in [
        ("nodes/n", 503, "the node n has not answered"),
        ("namespaces/default/pods/placed", 503, "the node n has not answered"),
        ("namespaces/default/pods/pending", 404, r#"pods "pending" has no metrics yet"#),
        ("namespaces/default/pods/absent", 404, r#"pods "absent" not found"#),
    ] {
        let answer = server.get(&format!("/apis/metrics.k8s.io/v1beta1/{path}")).await;
        let (code, _, message) = answer.refusal();
        assert!(code == expected_code && message.contains(expected), "{path}: {code} {message}");
    }
}
