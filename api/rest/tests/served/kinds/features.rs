//! Kinds that `--runtime-config` or a feature gate turns off.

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
