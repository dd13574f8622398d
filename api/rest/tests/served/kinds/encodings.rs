//! What all kinds share in their encodings: items without a type, indented JSON, and CBOR.

use api_json::{Value, json};
use api_kinds::Gate;
use api_schema::cbor;
use http::Method;

use crate::server::Server;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

fn map(name: &str, value: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"k": value}})
}

#[tokio::test]
async fn items_of_built_in_kinds_have_no_type() {
    let server = Server::new().await;
    let mut created = server.post(MAPS, &map("a", "v")).await.ok();
    created.as_object_mut().unwrap().retain(|name, _| name != "kind" && name != "apiVersion");
    assert_eq!(server.get(MAPS).await.ok()["items"], json!([created]));
    assert_eq!(server.delete(MAPS, &json!({})).await.ok()["items"], json!([created]));
}

#[tokio::test]
async fn json_is_indented_for_people() {
    let server = Server::new().await;
    for (agent, path, is_indented) in [
        ("curl/8.1", "/api/v1/namespaces", true),
        ("Wget/1.2", "/api/v1/namespaces/missing", true),
        ("Mozilla/5.0 (X11)", "/apis", true),
        ("kubectl/v1", "/api/v1/namespaces?pretty=t", true),
        ("kubectl/v1", "/api/v1/namespaces", false),
        ("curl/8.1", "/api/v1/namespaces?pretty=false", false),
        ("curl/8.1", "/api/v1/namespaces?watch=true&timeoutSeconds=1", false),
        ("curl/8.1", "/openapi/v3", false),
    ] {
        let answer = server.send(Method::GET, path, &[("user-agent", agent)], "").await;
        assert_eq!(answer.body.starts_with(b"{\n  \""), is_indented, "{agent} {path}");
    }
}

#[tokio::test]
async fn cbor_is_served_by_its_gate() {
    let plain = Server::new().await;
    let enable = |config: &mut api_rest::Config| {
        config.gates = config.gates.with(Gate::CBORServingAndStorage, true)
    };
    let server = plain.member(plain.store.clone(), enable).await;
    let (object, apply) =
        (("content-type", cbor::MEDIA_TYPE), ("content-type", cbor::APPLY_MEDIA_TYPE));
    let applied = format!("{MAPS}/b?fieldManager=m");
    assert_eq!(
        plain.send(Method::POST, MAPS, &[object], cbor::encode(&map("a", ""))).await.code,
        415
    );
    assert_eq!(
        plain.send(Method::PATCH, &applied, &[apply], cbor::encode(&map("b", ""))).await.code,
        415
    );

    let send = async |method: Method, path: &str, content_type: (&str, &str), body: Vec<u8>| {
        let answer =
            server.send(method, path, &[content_type, ("accept", cbor::MEDIA_TYPE)], body).await;
        (answer.content_type().to_owned(), cbor::parse(&answer.body).unwrap().value)
    };
    // Together they are more than one chunk of a list.
    let long = "x".repeat(300_000);
    let (media_type, created) =
        send(Method::POST, MAPS, object, cbor::encode(&map("a", &long))).await;
    assert_eq!(
        (&*media_type, &created),
        (cbor::MEDIA_TYPE, &server.get(&format!("{MAPS}/a")).await.ok())
    );
    let (_, second) = send(Method::PATCH, &applied, apply, cbor::encode(&map("b", &long))).await;
    assert_eq!(second["metadata"]["managedFields"][0]["operation"], "Apply");
    assert_eq!(send(Method::GET, MAPS, object, Vec::new()).await.1, server.get(MAPS).await.ok());
    assert_eq!(send(Method::POST, MAPS, object, vec![0xa1]).await.1["reason"], "BadRequest");
    let watch = format!("{MAPS}?watch=true&timeoutSeconds=1&fieldSelector=metadata.name%3Da");
    let event = send(Method::GET, &watch, object, Vec::new()).await;
    assert_eq!(
        event,
        ("application/cbor-seq".to_owned(), json!({"type": "ADDED", "object": created}))
    );
}
