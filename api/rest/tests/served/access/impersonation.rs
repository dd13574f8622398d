//! `kubectl --as`: whom a request is served as, and who may ask for it.

use api_json::{Value, json};
use http::Method;

use crate::server::{Answer, Server};

const WHOAMI: &str = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
const PODS: &str = "/api/v1/namespaces/default/pods";

/// Asks as an administrator who has these headers with the request.
async fn ask(server: &Server, method: Method, path: &str, headers: &[(&str, &str)]) -> Answer {
    let headers: Vec<_> =
        [("content-type", "application/json")].iter().chain(headers).copied().collect();
    server.send(method, path, &headers, "{}").await
}

async fn whoami(server: &Server, headers: &[(&str, &str)]) -> Value {
    ask(server, Method::POST, WHOAMI, headers).await.ok()["status"]["userInfo"].clone()
}

#[tokio::test]
async fn a_request_is_served_as_the_user_of_its_headers() {
    let server = Server::new().await;
    let binding = json!({
        "metadata": {"name": "whoami"}, "roleRef": {"kind": "ClusterRole", "name": "system:basic-user"},
        "subjects": [{"kind": "Group", "name": "system:unauthenticated"}],
    });
    server.post("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", &binding).await.ok();
    let cases: [(&[(&str, &str)], Value); 8] = [
        (&[], json!({"username": "admin", "groups": ["system:masters", "system:authenticated"]})),
        (
            &[("Impersonate-User", "bob")],
            json!({"username": "bob", "groups": ["system:authenticated"]}),
        ),
        (
            &[
                ("Impersonate-User", "bob"),
                ("Impersonate-Group", "dev"),
                ("Impersonate-Group", "ops"),
            ],
            json!({"username": "bob", "groups": ["dev", "ops", "system:authenticated"]}),
        ),
        (
            &[("Impersonate-User", "bob"), ("Impersonate-Group", "system:unauthenticated")],
            json!({"username": "bob", "groups": ["system:unauthenticated"]}),
        ),
        (
            &[("Impersonate-User", "system:anonymous")],
            json!({"username": "system:anonymous", "groups": ["system:unauthenticated"]}),
        ),
        (
            &[("Impersonate-User", "system:serviceaccount:a:b")],
            json!({
                "username": "system:serviceaccount:a:b",
                "groups": ["system:serviceaccounts", "system:serviceaccounts:a", "system:authenticated"],
            }),
        ),
        (
            &[("Impersonate-User", "bob"), ("Impersonate-Uid", "u-1")],
            json!({"username": "bob", "groups": ["system:authenticated"], "uid": "u-1"}),
        ),
        (
            &[
                ("Impersonate-User", "bob"),
                ("Impersonate-Extra-Scopes", "view"),
                ("Impersonate-Extra-acme.com%2Fproject", "p"),
                ("Impersonate-Extra-scopes", "edit"),
            ],
            json!({
                "username": "bob", "groups": ["system:authenticated"],
                "extra": {"acme.com/project": ["p"], "scopes": ["view", "edit"]},
            }),
        ),
    ];
    for (headers, expected) in cases {
        assert_eq!(whoami(&server, headers).await, expected, "{headers:?}");
    }
}

#[tokio::test]
async fn an_impersonated_user_has_no_rights_but_its_own() {
    let server = Server::new().await;
    let as_bob = [("impersonate-user", "bob")];
    for (method, path) in
        [(Method::GET, PODS), (Method::DELETE, PODS), (Method::GET, "/api/v1/watch/nodes")]
    {
        let (code, reason, message) = ask(&server, method, path, &as_bob).await.refusal();
        assert_eq!((code, reason.as_str()), (403, "Forbidden"), "{path}");
        assert!(message.contains("User \"bob\" cannot "), "{message}");
    }
    let masters = [("impersonate-user", "bob"), ("impersonate-group", "system:masters")];
    ask(&server, Method::GET, PODS, &masters).await.ok();
    let node = [("impersonate-user", "system:node:n1"), ("impersonate-group", "system:nodes")];
    ask(&server, Method::GET, &format!("{PODS}?fieldSelector=spec.nodeName%3Dn1"), &node)
        .await
        .ok();
    // The field manager is the client, whoever it acts as.
    let body = r#"{"metadata":{"name":"a"},"data":{"b":"c"}}"#;
    let headers =
        [masters[0], masters[1], ("content-type", "application/json"), ("user-agent", "tool/1")];
    let made = server
        .send(Method::POST, "/api/v1/namespaces/default/configmaps", &headers, body)
        .await
        .ok();
    assert_eq!(made["metadata"]["managedFields"][0]["manager"], "tool");
}

#[tokio::test]
async fn a_refused_impersonation_is_not_served_as_its_sender() {
    let server = Server::new().await;
    let check = |user: Option<&'static str>,
                 headers: &'static [(&'static str, &'static str)],
                 expected: &'static str| {
        let server = &server;
        async move {
            let (_, _, message) =
                server.as_user_with(user, Method::GET, PODS, headers).await.refusal();
            assert_eq!(message, expected, "{headers:?}");
        }
    };
    let users = "users \"bob\" is forbidden: User \"eve\" cannot impersonate resource \"users\" in API group \"\" at the cluster scope";
    check(Some("eve"), &[("impersonate-user", "bob")], users).await;
    let accounts = "serviceaccounts \"b\" is forbidden: User \"eve\" cannot impersonate resource \"serviceaccounts\" in API group \"\" in the namespace \"a\"";
    check(Some("eve"), &[("impersonate-user", "system:serviceaccount:a:b")], accounts).await;
    check(None, &[("impersonate-user", "bob")], "Unauthorized").await;
    let without = r#"requested &user.DefaultInfo{Name:"", UID:"", Groups:[]string{"dev"}, Extra:map[string][]string(nil)} without impersonating a user name"#;
    check(Some("eve"), &[("impersonate-group", "dev")], without).await;
    let without = r#"requested &user.DefaultInfo{Name:"", UID:"7", Groups:[]string(nil), Extra:map[string][]string{"scopes":[]string{"v"}}} without impersonating a user name"#;
    check(Some("eve"), &[("impersonate-extra-scopes", "v"), ("impersonate-uid", "7")], without)
        .await;
}
