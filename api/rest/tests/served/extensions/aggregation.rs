//! Aggregated APIs.

use api_json::{Value, json};
use axum::response::Redirect;
use axum::routing::get;
use axum::{Json, Router};
use http::Method;

use super::{assert_answer, dialling, echo, run_controllers, service, until};
use crate::server::Server;

const API_SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";

fn backend() -> Router {
    let resources = json!([{"name": "cats", "kind": "Cat", "namespaced": true, "verbs": ["get"]}, {"name": "cats/status"}]);
    let documents = [
        ("/apis/pets.io/v1", json!({"resources": resources})),
        (
            "/openapi/v3",
            json!({"paths": {"apis/pets.io/v1": {"serverRelativeURL": "/elsewhere?hash=1"}}}),
        ),
        (
            "/openapi/v2",
            json!({"definitions": {"io.pets.v1.Cat": {"type": "object"}, "io.k8s.api.core.v1.Pod": {}}}),
        ),
    ];
    let router = Router::new()
        .route("/apis/pets.io/v1/away", get(async || Redirect::to("/")))
        .fallback(echo);
    documents
        .into_iter()
        .fold(router, |router, (path, document)| router.route(path, get(Json(document))))
}

async fn discovered(server: &Server) -> Value {
    let accept =
        [("accept", "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList")];
    let groups = server.send(Method::GET, "/apis", &accept, "").await.ok();
    groups["items"].as_array().unwrap().last().unwrap()["versions"][0].clone()
}

#[tokio::test]
async fn an_api_service_is_served_once_it_is_available() {
    let server = dialling(backend()).await;
    let leader = run_controllers(&server).await;
    let registration = json!({"metadata": {"name": "v1.pets.io"}, "spec": {
        "group": "pets.io", "version": "v1", "groupPriorityMinimum": 100, "versionPriority": 100,
        "service": {"namespace": "default", "name": "pets"}, "insecureSkipTLSVerify": true,
    }});
    server.post(API_SERVICES, &registration).await.ok();
    let has_reason = |name, reason: &'static str| {
        until(&server, API_SERVICES, name, move |object| {
            object["status"]["conditions"][0]["reason"] == reason
        })
    };
    has_reason("v1.apps", "Local").await;
    has_reason("v1.pets.io", "ServiceNotFound").await;
    assert_answer(&server.get("/apis/pets.io/v1/cats").await, 503, "");
    assert_eq!(discovered(&server).await["freshness"], "Stale");

    service(&server, "pets", "192.0.2.5").await;
    has_reason("v1.pets.io", "Passed").await;
    assert_eq!(
        discovered(&server).await["resources"][0]["subresources"][0]["subresource"],
        "status"
    );
    assert_answer(&server.get("/apis/pets.io").await, 200, "pets.io/v1");
    assert_answer(&server.get("/openapi/v3").await, 200, "/openapi/v3/apis/pets.io/v1?hash=1");
    let definitions = &server.get("/openapi/v2").await.ok()["definitions"];
    assert!(
        ["io.pets.v1.Cat", "io.k8s.api.core.v1.Pod"]
            .iter()
            .all(|name| definitions[*name]["type"] == "object")
    );

    let seen = server
        .send(Method::GET, "/apis/pets.io/v1/cats?x=1", &[("x-remote-group", "claimed")], "")
        .await
        .ok();
    assert_eq!(
        [&seen["url"], &seen["certificate"]],
        ["192.0.2.5:8443/apis/pets.io/v1/cats?x=1", "FrontProxy"]
    );
    assert_eq!(seen["headers"]["x-remote-group"], "system:masters,system:authenticated");
    assert_answer(
        &server.as_user(Some("ann"), Method::GET, "/apis/pets.io/v1/cats").await,
        403,
        "",
    );
    assert_answer(&server.get("/apis/pets.io/v1/away").await, 502, "redirect");

    let moved = json!({"spec": {"service": {"name": "missing"}}});
    server
        .patch(&format!("{API_SERVICES}/v1.pets.io"), "application/merge-patch+json", &moved)
        .await
        .ok();
    has_reason("v1.pets.io", "ServiceNotFound").await;
    let mut registry = prometheus_client::registry::Registry::default();
    leader.metrics().register(&mut registry, server.store.clone());
    let mut page = String::new();
    prometheus_client::encoding::text::encode(&mut page, &registry).unwrap();
    for series in
        [r#"{name="v1.pets.io"}"#, r#"_total{name="v1.pets.io",reason="ServiceNotFound"}"#]
    {
        assert!(page.contains(&format!("aggregator_unavailable_apiservice{series} 1\n")), "{page}");
    }
}
