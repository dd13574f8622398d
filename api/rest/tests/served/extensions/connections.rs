//! Logs, streams and proxies.

use api_json::json;
use axum::Router;
use axum::response::{Html, Redirect};
use axum::routing::get;
use futures::StreamExt;
use http::Method;

use super::{MERGE, assert_answer, dialling, echo, service};
use crate::server::Server;

const DEFAULT: &str = "/api/v1/namespaces/default";
const PAGE: &str =
    r#"<a href="/x"><img src=y><a href='//other/z'><script>'<a href="/x">'</script>"#;

const BOLD: [(&str, &str); 4] = [
    ("content-security-policy", "sandbox allow-same-origin"),
    ("access-control-allow-origin", "*"),
    ("service-worker-allowed", "/"),
    ("clear-site-data", "\"*\""),
];

async fn cluster() -> Server {
    let server = dialling(
        Router::new()
            .route("/page", get(Html(PAGE)))
            .route("/away", get(async || Redirect::to("/page")))
            .route("/bold", get((BOLD, "")))
            .fallback(echo),
    )
    .await;
    let node = json!({"metadata": {"name": "n1"}, "status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}]}});
    server.post("/api/v1/nodes", &node).await.ok();
    server
        .post(&format!("{DEFAULT}/serviceaccounts"), &json!({"metadata": {"name": "default"}}))
        .await
        .ok();
    for (name, ip) in [("web", "192.0.2.5"), ("local", "127.0.0.1")] {
        let spec = json!({"nodeName": "n1", "containers": [{"name": "c", "image": "i", "ports": [{"containerPort": 81}]}]});
        server
            .post(&format!("{DEFAULT}/pods"), &json!({"metadata": {"name": name}, "spec": spec}))
            .await
            .ok();
        let status = json!({"status": {"podIP": ip, "podIPs": [{"ip": ip}]}});
        server.patch(&format!("{DEFAULT}/pods/{name}/status"), MERGE, &status).await.ok();
    }
    service(&server, "web", "192.0.2.5").await;
    service(&server, "foreign", "192.0.2.6").await;
    server
}

#[tokio::test]
async fn connections_reach_their_servers_or_are_refused() {
    let server = cluster().await;
    for (path, code, part) in [
        (
            "pods/web/exec?command=a+b&stdin=true&tty=false&error=1",
            200,
            "192.0.2.1:10250/exec/default/web/c?input=1&command=a%20b\"",
        ),
        ("pods/web/attach?container=x", 400, "container x is not valid for pod web"),
        ("pods/web/portforward?ports=80,81", 200, "/portForward/default/web?port=80&port=81"),
        (
            "pods/web/log?follow=1&tailLines=3",
            200,
            "/containerLogs/default/web/c?follow=true&tailLines=3",
        ),
        ("pods/web/log?limitBytes=0", 422, "limitBytes"),
        ("pods/none/log", 404, "not found"),
        (
            "pods/web/proxy/a%20b/?limit=x",
            200,
            r#"192.0.2.5:81/a%20b/?limit=x","node":"n1","certificate":null"#,
        ),
        ("pods/https:web:82/proxy/", 200, r#"192.0.2.5:82/","node":"n1","certificate":"None""#),
        ("pods/ftp:web:82/proxy/", 400, "invalid pod request"),
        (&format!("pods/web:{:0>64}/proxy/", 81), 400, "invalid pod request"),
        ("pods/local/proxy/", 400, "address not allowed"),
        ("services/web:main/proxy/", 200, "192.0.2.5:8443/"),
        ("services/web:80/proxy/", 503, "no service port 80"),
        ("services/foreign:443/proxy/", 503, "no endpoints available"),
        ("nodes/n1/proxy/pods", 404, ""),
    ] {
        let headers = [("connection", "Upgrade"), ("upgrade", "SPDY/3.1")];
        assert_answer(
            &server.send(Method::GET, &format!("{DEFAULT}/{path}"), &headers, "").await,
            code,
            part,
        );
    }
    assert_eq!(
        server.get("/api/v1/nodes/n1/proxy/pods").await.ok()["certificate"],
        "KubeletClient"
    );
    assert_eq!(server.get("/api/v1/nodes/https:n1:9100/proxy/").await.ok()["certificate"], "None");
}

#[tokio::test]
async fn links_and_redirects_stay_below_the_proxy() {
    let (server, base) = (cluster().await, format!("{DEFAULT}/pods/web/proxy"));
    assert_eq!(
        server.get(&format!("{base}?q=1")).await.headers["location"],
        format!("{base}/?q=1")
    );
    assert_eq!(
        server.get(&format!("{base}/away")).await.headers["location"],
        format!("{base}/page")
    );
    assert_eq!(
        server.get(&format!("{base}/page")).await.body,
        PAGE.replacen("/x", &format!("{base}/x"), 1)
    );
}

#[tokio::test]
async fn what_tenants_serve_is_sandboxed() {
    let server = cluster().await;
    let paths = [
        "pods/web/proxy/bold",
        "services/web:main/proxy/bold",
        "pods/web/proxy/page",
        "pods/web/log",
    ];
    for path in paths
        .map(|path| format!("{DEFAULT}/{path}"))
        .into_iter()
        .chain(["/api/v1/nodes/n1/proxy/bold".into()])
    {
        let answer =
            server.send(Method::GET, &path, &[("accept", "application/yaml, */*")], "").await;
        let policy = answer
            .headers
            .get_all("content-security-policy")
            .iter()
            .next_back()
            .unwrap()
            .to_str()
            .unwrap();
        assert!(
            policy.starts_with("sandbox") && !policy.contains("allow-same-origin"),
            "{path}: {policy}"
        );
        assert!(BOLD[1..].iter().all(|(name, _)| !answer.headers.contains_key(*name)), "{path}");
    }
}

#[tokio::test]
async fn streams_of_a_node_need_create() {
    let server = cluster().await;
    let rbac = "/apis/rbac.authorization.k8s.io/v1";
    for (user, verbs) in [
        ("reader", json!(["get", "update", "delete"])),
        ("operator", json!(["get", "update", "create"])),
    ] {
        let rule = json!({"apiGroups": [""], "resources": ["nodes/proxy"], "verbs": verbs});
        server
            .post(
                &format!("{rbac}/clusterroles"),
                &json!({"metadata": {"name": user}, "rules": [rule]}),
            )
            .await
            .ok();
        let binding = json!({
            "metadata": {"name": user}, "roleRef": {"kind": "ClusterRole", "name": user},
            "subjects": [{"kind": "User", "name": user}],
        });
        server.post(&format!("{rbac}/clusterrolebindings"), &binding).await.ok();
    }
    let upgrade = [("connection", "Upgrade"), ("upgrade", "websocket")];
    for (method, path, headers, of_reader) in [
        (Method::GET, "n1/proxy/pods", &[][..], 200),
        (Method::GET, "n1/proxy/containerLogs/exec/run/attach", &[], 200),
        (Method::GET, "n1/proxy/anything", &upgrade, 403),
        (Method::GET, "n1/proxy/exec/a/b/c", &[], 403),
        (Method::HEAD, "https:n1:10250/proxy/attach/a/b/c", &[], 403),
        (Method::PUT, "n1/proxy/portforward/a/b", &[], 403),
        (Method::GET, "n1/proxy//./run/a/b/c", &[], 403),
        (Method::GET, "n1/proxy/pods/%2e%2e/exec/a/b/c", &[], 403),
        (Method::GET, "n1%2Fproxy%2F%65xec/a/b/c", &[], 403),
    ] {
        let path = format!("/api/v1/nodes/{path}");
        for (user, code) in [("reader", of_reader), ("operator", 200)] {
            let answer = server.as_user_with(Some(user), method.clone(), &path, headers).await;
            assert_eq!(answer.code, code, "{user}: {method} {path}");
        }
    }
}

#[tokio::test]
async fn addresses_of_nodes_pods_and_endpoints_are_claims() {
    let server = cluster().await;
    for path in ["pods/web/log", "pods/web/proxy/", "services/web:main/proxy/"] {
        assert_eq!(
            server.get(&format!("{DEFAULT}/{path}")).await.ok()["isClaimed"],
            true,
            "{path}"
        );
    }
}

#[tokio::test]
async fn logs_come_over_a_websocket() {
    let address = cluster().await.listen().await;
    let stream = tokio::net::TcpStream::connect(address).await.unwrap();
    let (mut socket, _) =
        tokio_tungstenite::client_async(format!("ws://{address}{DEFAULT}/pods/web/log"), stream)
            .await
            .unwrap();
    assert!(
        socket
            .next()
            .await
            .unwrap()
            .unwrap()
            .to_text()
            .unwrap()
            .contains("/containerLogs/default/web/c")
    );
    assert!(socket.next().await.unwrap().unwrap().is_close());
}
