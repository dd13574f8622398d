//! Admission webhooks.

use api_json::{Value, json};
use axum::extract::Path;
use axum::response::Redirect;
use axum::routing::post;
use axum::{Json, Router};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::{CONFIG_MAPS, MERGE, REGISTRATION, assert_answer, create_config_map, dialling, merged, rules};
use crate::server::{Answer, Server};

/// Behaves as its path says. Any other word is appended to `data.log`.
async fn webhook(Path(behaviour): Path<String>, Json(mut review): Json<Value>) -> Json<Value> {
    let request = review["request"].take();
    let add = |path: &str, value: Value| {
        let patch = json!([{"op": "add", "path": path, "value": value}]).to_string();
        json!({"patchType": "JSONPatch", "patch": STANDARD.encode(patch)})
    };
    let response = match &*behaviour {
        "hang" => std::future::pending().await,
        "deny" => json!({"allowed": false, "status": {"code": 403, "message": "no"}, "warnings": ["careful"]}),
        "show" => json!({"allowed": false, "status": {"message": request.to_string()}}),
        "stranger" => json!({"uid": "other"}),
        "break" => add("/metadata", json!(5)),
        "move" => add("/metadata/namespace", json!("kube-system")),
        "rename" => add("/metadata/name", json!("renamed")),
        "scale" => add("/spec/replicas", json!(7)),
        "note" => add("/note", json!("mutated")),
        word => add("/data/log", format!("{}{word}", request["object"]["data"]["log"].as_str().unwrap()).into()),
    };
    review["response"] = merged(json!({"uid": request["uid"], "allowed": true}), &response);
    Json(review)
}

async fn server() -> Server {
    dialling(
        Router::new().route("/redirect", post(async || Redirect::temporary("/a"))).route("/{behaviour}", post(webhook)),
    )
    .await
}

async fn register(server: &Server, phase: &str, behaviour: &str, fields: Value) -> Answer {
    let webhook = json!({
        "name": "hook.example.com", "clientConfig": {"url": format!("https://hook.invalid/{behaviour}")},
        "rules": rules("configmaps"), "sideEffects": "None", "admissionReviewVersions": ["v1"], "timeoutSeconds": 1,
    });
    let configuration = json!({"metadata": {"name": behaviour}, "webhooks": [merged(webhook, &fields)]});
    server.post(&format!("{REGISTRATION}/{phase}webhookconfigurations"), &configuration).await
}

fn conditions(expressions: &[&str]) -> Value {
    let named =
        expressions.iter().zip(["a", "b"]).map(|(expression, name)| json!({"name": name, "expression": expression}));
    json!({"matchConditions": named.collect::<Value>()})
}

#[tokio::test(start_paused = true)]
async fn webhooks_decide_the_requests_that_they_match() {
    for (phase, behaviour, fields, code, part) in [
        ("validating", "deny", json!({}), 403, "denied the request: no"),
        ("validating", "deny", json!({"failurePolicy": "Ignore"}), 403, "denied the request: no"),
        ("validating", "deny", json!({"rules": rules("secrets")}), 201, ""),
        ("validating", "deny", json!({"objectSelector": {"matchLabels": {"app": "a"}}}), 403, ""),
        ("validating", "deny", json!({"objectSelector": {"matchLabels": {"app": "b"}}}), 201, ""),
        ("validating", "deny", json!({"namespaceSelector": {"matchLabels": {"app": "a"}}}), 201, ""),
        ("validating", "deny", conditions(&["object.none", "request.name != 'c'"]), 201, ""),
        ("validating", "deny", conditions(&["object.none"]), 403, "no such key: none"),
        ("validating", "hang", json!({}), 500, "/hang?timeout=1s"),
        ("validating", "hang", json!({"failurePolicy": "Ignore"}), 201, ""),
        ("validating", "stranger", json!({}), 500, "expected response.uid"),
        ("validating", "a", json!({}), 500, "may not return response.patch"),
        ("mutating", "redirect", json!({}), 500, "status code 307"),
        ("mutating", "break", json!({}), 500, "cannot be applied"),
        ("mutating", "move", json!({}), 500, "metadata.namespace may not be changed"),
    ] {
        let server = server().await;
        register(&server, phase, behaviour, fields).await.ok();
        assert_answer(&create_config_map(&server).await, code, part);
    }
}

#[tokio::test]
async fn mutations_run_by_name_and_again_if_needed() {
    let server = server().await;
    for (word, policy) in [("z", "IfNeeded"), ("b", "Never"), ("a", "IfNeeded"), ("rename", "Never")] {
        register(&server, "mutating", word, json!({"reinvocationPolicy": policy})).await.ok();
    }
    create_config_map(&server).await.ok();
    assert_eq!(server.get(&format!("{CONFIG_MAPS}/renamed")).await.ok()["data"]["log"], "abzaz");
}

#[tokio::test]
async fn a_webhook_that_denies_everything_can_be_removed() {
    let server = server().await;
    let refused = register(&server, "validating", "deny", conditions(&["1 +"])).await;
    assert_answer(&refused, 422, "webhooks[0].matchConditions[0].expression");
    register(&server, "validating", "deny", json!({"rules": rules("*/*")})).await.ok();
    assert_eq!(create_config_map(&server).await.headers["warning"], "299 - \"careful\"");
    server.keep().await.unwrap();
    server.delete(&format!("{REGISTRATION}/validatingwebhookconfigurations/deny"), &json!({})).await.ok();
    create_config_map(&server).await.ok();
}

#[tokio::test]
async fn reviews_describe_deletions_and_connections() {
    let server = server().await;
    create_config_map(&server).await.ok();
    register(&server, "validating", "show", json!({"rules": rules("*/*")})).await.ok();
    let shown = |answer: Answer| api_json::from_str::<Value>(answer.refusal().2.split_once(": ").unwrap().1).unwrap();
    let deletion = shown(server.delete(&format!("{CONFIG_MAPS}/c"), &json!({"dryRun": ["All"]})).await);
    let expected = json!({
        "operation": "DELETE", "name": "c", "namespace": "default", "dryRun": true, "userInfo": {"username": "admin"},
        "oldObject": {"kind": "ConfigMap"}, "options": {"kind": "DeleteOptions"},
    });
    assert_eq!(merged(deletion.clone(), &expected), deletion);
    let exec = shown(server.get("/api/v1/namespaces/default/pods/p/exec?command=ls&stdin=1").await);
    assert_eq!(exec["object"], json!({"apiVersion": "v1", "kind": "PodExecOptions", "command": ["ls"], "stdin": true}));
}

#[tokio::test]
async fn mutations_of_scales_and_other_versions_reach_the_object() {
    let (server, controllers) = (server().await, "/api/v1/namespaces/default/replicationcontrollers");
    register(&server, "mutating", "scale", json!({"rules": rules("*/scale")})).await.ok();
    let template = json!({"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    server.post(controllers, &json!({"metadata": {"name": "r"}, "spec": {"template": template}})).await.ok();
    server.patch(&format!("{controllers}/r/scale"), MERGE, &json!({"spec": {"replicas": 2}})).await.ok();
    assert_eq!(server.get(&format!("{controllers}/r")).await.ok()["spec"]["replicas"], 7);

    let rule = merged(rules("events")[0].clone(), &json!({"apiGroups": ["events.k8s.io"]}));
    register(&server, "mutating", "note", json!({"rules": [rule]})).await.ok();
    let event = json!({"metadata": {"name": "e"}, "involvedObject": {"namespace": "default"}, "message": "sent"});
    assert_eq!(server.post("/api/v1/namespaces/default/events", &event).await.ok()["message"], "mutated");
}
