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
const PAGE: &str = r#"<a href="/x"><img src=y><a href='//other/z'><script>'<a href="/x">'</script>"#;

async fn cluster() -> Server {
    let server = dialling(
        Router::new()
            .route("/page", get(Html(PAGE)))
            .route("/away", get(async || Redirect::to("/page")))
            .fallback(echo),
    )
    .await;
    let node =
        json!({"metadata": {"name": "n1"}, "status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}]}});
    server.post("/api/v1/nodes", &node).await.ok();
    server.post(&format!("{DEFAULT}/serviceaccounts"), &json!({"metadata": {"name": "default"}})).await.ok();
    for (name, ip) in [("web", "192.0.2.5"), ("local", "127.0.0.1")] {
        let spec =
            json!({"nodeName": "n1", "containers": [{"name": "c", "image": "i", "ports": [{"containerPort": 81}]}]});
        server.post(&format!("{DEFAULT}/pods"), &json!({"metadata": {"name": name}, "spec": spec})).await.ok();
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
        ("pods/web/log?follow=1&tailLines=3", 200, "/containerLogs/default/web/c?follow=true&tailLines=3"),
        ("pods/web/log?limitBytes=0", 422, "limitBytes"),
        ("pods/none/log", 404, "not found"),
        ("pods/web/proxy/a%20b/?limit=x", 200, r#"192.0.2.5:81/a%20b/?limit=x","node":"n1","certificate":null"#),
        ("pods/https:web:82/proxy/", 200, r#"192.0.2.5:82/","node":"n1","certificate":"None""#),
        ("pods/ftp:web:82/proxy/", 400, "invalid pod request"),
        ("pods/local/proxy/", 400, "address not allowed"),
        ("services/web:main/proxy/", 200, "192.0.2.5:8443/"),
        ("services/web:80/proxy/", 503, "no service port 80"),
        ("services/foreign:443/proxy/", 503, "no endpoints available"),
        ("nodes/n1/proxy/pods", 404, ""),
    ] {
        let headers = [("connection", "Upgrade"), ("upgrade", "SPDY/3.1")];
        assert_answer(&server.send(Method::GET, &format!("{DEFAULT}/{path}"), &headers, "").await, code, part);
    }
    assert_eq!(server.get("/api/v1/nodes/n1/proxy/pods").await.ok()["certificate"], "KubeletClient");
    assert_eq!(server.get("/api/v1/nodes/https:n1:9100/proxy/").await.ok()["certificate"], "None");
}

#[tokio::test]
async fn links_and_redirects_stay_below_the_proxy() {
    let (server, base) = (cluster().await, format!("{DEFAULT}/pods/web/proxy"));
    assert_eq!(server.get(&format!("{base}?q=1")).await.headers["location"], format!("{base}/?q=1"));
    assert_eq!(server.get(&format!("{base}/away")).await.headers["location"], format!("{base}/page"));
    assert_eq!(server.get(&format!("{base}/page")).await.body, PAGE.replacen("/x", &format!("{base}/x"), 1));
}

#[tokio::test]
async fn logs_come_over_a_websocket() {
    let address = cluster().await.listen().await;
    let stream = tokio::net::TcpStream::connect(address).await.unwrap();
    let (mut socket, _) =
        tokio_tungstenite::client_async(format!("ws://{address}{DEFAULT}/pods/web/log"), stream).await.unwrap();
    assert!(socket.next().await.unwrap().unwrap().to_text().unwrap().contains("/containerLogs/default/web/c"));
    assert!(socket.next().await.unwrap().unwrap().is_close());
}
