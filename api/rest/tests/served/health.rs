//! `/readyz` and `/livez`.

use api_json::json;
use http::{Method, StatusCode};

use crate::server::Server;

#[tokio::test]
async fn a_member_is_ready_after_the_bootstrap() {
    let server = Server::new().await;
    let ready = || server.send(Method::GET, "/readyz?verbose", &[], String::new());
    let namespaces = "/api/v1/namespaces";
    let unready = ready().await;
    assert_eq!(unready.code, StatusCode::INTERNAL_SERVER_ERROR);
    assert!(String::from_utf8_lossy(&unready.body).contains("[-]bootstrap failed"));
    for name in ["default", "kube-system", "kube-public", "kube-node-lease"] {
        server.post(namespaces, &json!({"metadata": {"name": name}})).await;
    }
    assert_eq!(
        ready().await.code,
        StatusCode::INTERNAL_SERVER_ERROR,
        "pods have no account to run as"
    );
    server
        .post(
            &format!("{namespaces}/default/serviceaccounts"),
            &json!({"metadata": {"name": "default"}}),
        )
        .await
        .ok();
    assert_eq!(ready().await.code, StatusCode::OK);
    // What is deleted later comes back, and nobody stops serving for it.
    server.delete(&format!("{namespaces}/default/serviceaccounts/default"), &json!({})).await.ok();
    assert_eq!(ready().await.code, StatusCode::OK);
}

#[tokio::test]
async fn checks_have_kube_apiservers_names_and_can_be_excluded() {
    let server = Server::new().await;
    let ask = async |path: &str| {
        let answer = server.send(Method::GET, path, &[], String::new()).await;
        (answer.code.as_u16(), String::from_utf8_lossy(&answer.body).into_owned())
    };
    assert_eq!(ask("/healthz/etcd").await, (200, "ok".to_owned()));
    assert_eq!(ask("/readyz/poststarthook/rbac/bootstrap-roles").await.0, 500);
    assert_eq!(ask("/livez/informer-sync").await.0, 404);
    let (code, page) = ask("/livez?verbose&exclude=etcd").await;
    assert!(code == 200 && page.contains("[+]log ok\n[+]etcd excluded: ok\n"), "{page}");
    let page = ask("/readyz").await.1;
    let failing = page.lines().filter_map(|line| line.strip_prefix("[-]")?.split(' ').next());
    let excluded: Vec<_> =
        failing.map(|check| format!("exclude={}", check.replace('/', "%2F"))).collect();
    assert_eq!(ask(&format!("/readyz?{}", excluded.join("&"))).await, (200, "ok".to_owned()));
}
