//! Percent-encoded paths: they name the same resource as plain ones, for every verb. Official
//! clients encode the colon of `system:…`.

use api_json::json;
use http::Method;

use crate::server::Server;

const ROLES: &str = "/apis/rbac.authorization.k8s.io/v1/clusterroles";
const JSON: [(&str, &str); 1] = [("content-type", "application/json")];
const MERGE: [(&str, &str); 1] = [("content-type", "application/merge-patch+json")];
const APPLY: [(&str, &str); 1] = [("content-type", "application/apply-patch+yaml")];

#[tokio::test]
async fn an_encoded_path_is_the_same_address_in_every_verb() {
    let server = Server::new().await;
    let role = json!({"metadata": {"name": "system:a b"}, "rules": []});
    let path = format!("{ROLES}/system%3Aa%20b");
    server.post("/apis/rbac.authorization%2Ek8s.io/v1/%63lusterroles", &role).await.ok();
    for same in
        [path.clone(), format!("{ROLES}/%73ystem:a%20b"), format!("{ROLES}%2Fsystem%3aa%20b")]
    {
        assert_eq!(server.get(&same).await.ok()["metadata"]["name"], "system:a b", "{same}");
    }
    server.put(&path, &role).await.ok();
    server.send(Method::PATCH, &path, &MERGE, r#"{"metadata":{"labels":{"a":"b"}}}"#).await.ok();
    let config = r#"{"apiVersion":"rbac.authorization.k8s.io/v1","kind":"ClusterRole","metadata":{"name":"system:a b"}}"#;
    let applied =
        server.send(Method::PATCH, &format!("{path}?fieldManager=m"), &APPLY, config).await.ok();
    assert_eq!(applied["metadata"]["labels"]["a"], "b");
    let mut watch = server.watch(&format!("{path}?watch=true&resourceVersion=0")).await;
    assert_eq!(watch.next().await.unwrap()["object"]["metadata"]["name"], "system:a b");
    server.delete(&path, &json!({})).await.ok();
    assert_eq!(
        server.get(&path).await.refusal().2,
        "clusterroles.rbac.authorization.k8s.io \"system:a b\" not found"
    );
}

#[tokio::test]
async fn namespaces_and_subresources_may_be_encoded_too() {
    let server = Server::new().await;
    let container = json!({"name": "c", "image": "i"});
    let deployment = json!({"metadata": {"name": "d.x"}, "spec": {"replicas": 0, "selector": {"matchLabels": {"a": "b"}},
        "template": {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [container]}}}});
    server.post("/apis/apps/v1/namespaces/%64efault/deployments", &deployment).await.ok();
    let scale = "/apis/apps/v1/namespaces/default/deployments/d%2Ex/%73cale";
    assert_eq!(server.get(scale).await.ok()["metadata"]["name"], "d.x");
    server.send(Method::PATCH, scale, &MERGE, r#"{"spec":{"replicas":2}}"#).await.ok();
    assert_eq!(server.get(scale).await.ok()["spec"]["replicas"], 2);
    let status = "/apis/apps/v1/namespaces/default/deployments/d.x%2Fstatus";
    assert_eq!(server.get(status).await.ok()["spec"]["replicas"], 2);
    let answer = server
        .send(Method::POST, "/api/v1/namespaces/default/pods/%zz/eviction", &JSON, "{}")
        .await;
    assert_eq!(answer.code, 400);
}

#[tokio::test]
async fn the_status_has_the_forms_of_its_object() {
    let server = Server::new().await;
    let namespace = json!({"metadata": {"name": "forms"}, "status": {"phase": "Active"}});
    server.post("/api/v1/namespaces", &namespace).await.ok();
    for (kind, accept) in [
        ("PartialObjectMetadata", "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1"),
        ("Table", "application/json;as=Table;g=meta.k8s.io;v=v1"),
    ] {
        for (method, content, body) in [
            (Method::GET, JSON, String::new()),
            (Method::PUT, JSON, namespace.to_string()),
            (Method::PATCH, MERGE, "{}".to_owned()),
        ] {
            let headers = [content[0], ("accept", accept)];
            let answer = server
                .send(method.clone(), "/api/v1/namespaces/forms/status", &headers, body)
                .await;
            assert_eq!(answer.ok()["kind"], kind, "{method}");
        }
    }
}

#[tokio::test]
async fn odd_paths_get_what_kubernetes_says_of_them() {
    let server = Server::new().await;
    let maps = "/api/v1/namespaces/default/configmaps";
    server.post(maps, &json!({"metadata": {"name": "a"}})).await.ok();
    let check = |method: Method, path: &'static str, code: u16, expected: &'static str| {
        let server = &server;
        async move {
            let answer = server.send(method, path, &JSON, "").await;
            let said = String::from_utf8_lossy(&answer.body).into_owned();
            assert!(
                answer.code == code && said.contains(expected),
                "{path}: {} {said}",
                answer.code
            );
        }
    };
    check(Method::GET, "/api/v1/namespaces/default/configmaps/a/", 200, "\"name\":\"a\"").await;
    check(Method::GET, "/api/v1/namespaces//configmaps", 200, "\"name\":\"a\"").await;
    check(Method::GET, "//api/v1/namespaces/default/configmaps/a", 404, "").await;
    check(Method::GET, "/api/v1/namespaces/default//configmaps/a", 404, "").await;
    check(Method::GET, "/api/v1/namespaces/default/configmaps/%FF", 404, "not found").await;
    check(Method::GET, "/api/v1/namespaces/default/configmaps/a%00", 404, "not found").await;
    check(Method::GET, "/api/v1/namespaces/default/configmaps/a%25b", 400, "may not contain '%'")
        .await;
    check(Method::GET, "/api/v1/namespaces/default/configmaps/%2E%2E", 400, "may not be '..'")
        .await;
    for path in ["/api/v1/configmaps", "/api/v1/namespaces//configmaps"] {
        check(Method::DELETE, path, 405, "MethodNotAllowed").await;
    }
    for method in [Method::PUT, Method::PATCH, Method::DELETE] {
        check(
            method,
            "/api/v1/configmaps/a",
            404,
            "the server could not find the requested resource",
        )
        .await;
    }
    server.get(&format!("{maps}/a")).await.ok();
}
