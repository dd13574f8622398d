//! Kinds that `--runtime-config` or a feature gate turns off.

use api_json::json;

use crate::server::Server;

#[tokio::test]
async fn a_kind_that_is_off_leaves_routes_discovery_and_openapi() {
    let all = Server::new().await;
    let configure = |config: &mut api_rest::Config| {
        config.gates.set("GenericWorkload=false").unwrap();
        config.runtime_config.set("batch/v1/cronjobs=false,policy/v1=false").unwrap();
    };
    let fewer = all.member(all.store.clone(), configure).await;
    for (server, expected) in [(&all, true), (&fewer, false)] {
        for path in ["/apis/batch/v1/cronjobs", "/apis/policy/v1", "/apis/scheduling.k8s.io/v1beta1/podgroups"] {
            assert_eq!(server.get(path).await.code.as_u16(), if expected { 200 } else { 404 }, "{path}");
        }
        for path in ["/apis/batch/v1", "/openapi/v3/apis/batch/v1"] {
            let document = String::from_utf8_lossy(&server.get(path).await.body).into_owned();
            assert_eq!(document.contains("cronjobs"), expected, "{path}");
        }
        server.get("/apis/batch/v1/jobs").await.ok();
    }
    let index = async |server: &Server| server.get("/openapi/v3").await.ok()["paths"]["apis/batch/v1"].clone();
    assert_ne!(index(&all).await, index(&fewer).await, "clients keep documents by their hash");
}

#[tokio::test]
async fn an_alpha_version_shows_the_same_objects_on_request() {
    let plain = Server::new().await;
    let configure = |config: &mut api_rest::Config| drop(config.runtime_config.set("scheduling.k8s.io/v1alpha3"));
    let alpha = plain.member(plain.store.clone(), configure).await;
    let path = |version: &str| format!("/apis/scheduling.k8s.io/{version}/namespaces/default/podgroups");
    let group = json!({"metadata": {"name": "a"}, "spec": {"schedulingPolicy": {"gang": {"minCount": 2}}}});
    assert_eq!(plain.post(&path("v1alpha3"), &group).await.code, 404);
    let created = alpha.post(&path("v1alpha3"), &group).await.ok();
    let stored = plain.get(&format!("{}/a", path("v1beta1"))).await.ok();
    assert_eq!(created["apiVersion"], "scheduling.k8s.io/v1alpha3");
    assert_eq!((stored["apiVersion"].as_str(), &stored["spec"]), (Some("scheduling.k8s.io/v1beta1"), &created["spec"]));
}
