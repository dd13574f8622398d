//! Admission webhooks.

use std::sync::atomic::{AtomicUsize, Ordering};

use api_json::{Value, json};
use axum::extract::Path;
use axum::response::Redirect;
use axum::routing::post;
use axum::{Json, Router};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::StatusCode;

use super::{
    CONFIG_MAPS, MERGE, REGISTRATION, assert_answer, create_config_map, dialling, merged, rules,
};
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
        "deny" => {
            json!({"allowed": false, "status": {"code": 403, "message": "no"}, "warnings": ["careful"]})
        }
        "show" => json!({"allowed": false, "status": {"message": request.to_string()}}),
        "stranger" => json!({"uid": "other"}),
        "break" => add("/metadata", json!(5)),
        "move" => add("/metadata/namespace", json!("kube-system")),
        "rename" => add("/metadata/name", json!("renamed")),
        "prefix" => add("/metadata/generateName", json!("other-")),
        "forget" => add("/metadata/managedFields", Value::Null),
        "spoil" => add("/metadata/managedFields", json!([{"operation": "Take"}])),
        "warn" => json!({"warnings": ["careful"]}),
        "scale" => add("/spec/replicas", json!(7)),
        "note" => add("/note", json!("mutated")),
        word => add(
            "/data/log",
            format!("{}{word}", request["object"]["data"]["log"].as_str().unwrap()).into(),
        ),
    };
    review["response"] = merged(json!({"uid": request["uid"], "allowed": true}), &response);
    Json(review)
}

async fn server() -> Server {
    dialling(
        Router::new()
            .route("/redirect", post(async || Redirect::temporary("/a")))
            .route("/{behaviour}", post(webhook)),
    )
    .await
}

async fn register(server: &Server, phase: &str, behaviour: &str, fields: Value) -> Answer {
    let webhook = json!({
        "name": "hook.example.com", "clientConfig": {"url": format!("https://hook.invalid/{behaviour}")},
        "rules": rules("configmaps"), "sideEffects": "None", "admissionReviewVersions": ["v1"], "timeoutSeconds": 1,
    });
    let configuration =
        json!({"metadata": {"name": behaviour}, "webhooks": [merged(webhook, &fields)]});
    server.post(&format!("{REGISTRATION}/{phase}webhookconfigurations"), &configuration).await
}

fn conditions(expressions: &[&str]) -> Value {
    let named = expressions
        .iter()
        .zip(["a", "b"])
        .map(|(expression, name)| json!({"name": name, "expression": expression}));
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
        (
            "validating",
            "deny",
            json!({"namespaceSelector": {"matchLabels": {"app": "a"}}}),
            201,
            "",
        ),
        ("validating", "deny", conditions(&["object.none == 1", "request.name != 'c'"]), 201, ""),
        ("validating", "deny", conditions(&["object.none == 1"]), 403, "no such key: none"),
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
    for (word, policy) in
        [("z", "IfNeeded"), ("b", "Never"), ("a", "IfNeeded"), ("rename", "Never")]
    {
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
    server
        .delete(&format!("{REGISTRATION}/validatingwebhookconfigurations/deny"), &json!({}))
        .await
        .ok();
    create_config_map(&server).await.ok();
}

#[tokio::test]
async fn reviews_describe_deletions_and_connections() {
    let server = server().await;
    create_config_map(&server).await.ok();
    register(&server, "validating", "show", json!({"rules": rules("*/*")})).await.ok();
    let shown = |answer: Answer| {
        api_json::from_str::<Value>(answer.refusal().2.split_once(": ").unwrap().1).unwrap()
    };
    let deletion =
        shown(server.delete(&format!("{CONFIG_MAPS}/c"), &json!({"dryRun": ["All"]})).await);
    let expected = json!({
        "operation": "DELETE", "name": "c", "namespace": "default", "dryRun": true, "userInfo": {"username": "admin"},
        "oldObject": {"kind": "ConfigMap"}, "options": {"kind": "DeleteOptions"},
    });
    assert_eq!(merged(deletion.clone(), &expected), deletion);
    let exec = shown(server.get("/api/v1/namespaces/default/pods/p/exec?command=ls&stdin=1").await);
    assert_eq!(
        exec["object"],
        json!({"apiVersion": "v1", "kind": "PodExecOptions", "command": ["ls"], "stdin": true})
    );
}

#[tokio::test]
async fn mutations_of_scales_and_other_versions_reach_the_object() {
    let (server, controllers) =
        (server().await, "/api/v1/namespaces/default/replicationcontrollers");
    register(&server, "mutating", "scale", json!({"rules": rules("*/scale")})).await.ok();
    let template = json!({"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    server
        .post(controllers, &json!({"metadata": {"name": "r"}, "spec": {"template": template}}))
        .await
        .ok();
    server
        .patch(&format!("{controllers}/r/scale"), MERGE, &json!({"spec": {"replicas": 2}}))
        .await
        .ok();
    assert_eq!(server.get(&format!("{controllers}/r")).await.ok()["spec"]["replicas"], 7);

    let rule = merged(rules("events")[0].clone(), &json!({"apiGroups": ["events.k8s.io"]}));
    register(&server, "mutating", "note", json!({"rules": [rule]})).await.ok();
    let event = json!({"metadata": {"name": "e"}, "involvedObject": {"namespace": "default"}, "message": "sent"});
    assert_eq!(
        server.post("/api/v1/namespaces/default/events", &event).await.ok()["message"],
        "mutated"
    );
}

#[tokio::test]
async fn a_mutating_webhook_sees_a_new_object_before_it_has_an_identity() {
    for (phase, has_identity) in [("mutating", false), ("validating", true)] {
        let server = server().await;
        register(&server, phase, "show", json!({})).await.ok();
        let object = json!({"metadata": {"generateName": "c-"}, "data": {"a": "b"}});
        let message = server.post(CONFIG_MAPS, &object).await.refusal().2;
        let request: Value =
            api_json::from_str(message.split_once("request: ").unwrap().1).unwrap();
        let metadata = &request["object"]["metadata"];
        for seen in
            [&metadata["uid"], &metadata["creationTimestamp"], &metadata["name"], &request["name"]]
        {
            assert_eq!(seen.is_string(), has_identity, "{request}");
        }
        assert!(
            has_identity || metadata["managedFields"][0]["fieldsV1"]["f:data"].is_object(),
            "{request}"
        );
    }
}

#[tokio::test]
async fn a_mutating_webhook_may_change_the_prefix_and_the_managers() {
    for (behaviour, prefix, has_managers) in
        [("prefix", "other-", true), ("forget", "c-", false), ("spoil", "c-", true)]
    {
        let server = server().await;
        register(&server, "mutating", behaviour, json!({})).await.ok();
        let created = server
            .post(CONFIG_MAPS, &json!({"metadata": {"generateName": "c-"}, "data": {"a": "b"}}))
            .await;
        let metadata = &created.ok()["metadata"];
        assert_eq!(
            metadata["name"].as_str().unwrap().strip_prefix(prefix).map(str::len),
            Some(5),
            "{metadata}"
        );
        assert!(
            metadata["uid"].is_string() && metadata["creationTimestamp"].is_string(),
            "{metadata}"
        );
        assert_eq!(
            metadata["managedFields"][0]["operation"] == "Update",
            has_managers,
            "{metadata}"
        );
    }
}

#[tokio::test]
async fn no_manager_owns_what_a_webhook_adds_to_an_update() {
    let server = server().await;
    create_config_map(&server).await.ok();
    register(&server, "mutating", "a", json!({})).await.ok();
    let path = format!("{CONFIG_MAPS}/c?fieldManager=patcher");
    let patched = server.patch(&path, MERGE, &json!({"data": {"b": "c"}})).await.ok();
    assert_eq!(patched["data"]["log"], "a");
    let mut managers = patched["metadata"]["managedFields"].as_array().unwrap().iter();
    assert_eq!(
        managers.find(|entry| entry["manager"] == "patcher").unwrap()["fieldsV1"],
        json!({"f:data": {"f:b": {}}})
    );
}

#[tokio::test]
async fn warnings_reach_a_client_whose_object_is_invalid() {
    let server = server().await;
    create_config_map(&server).await.ok();
    register(&server, "mutating", "warn", json!({})).await.ok();
    let (object, path) = (
        json!({"metadata": {"name": "c"}, "data": {"a b": ""}, "Data": {}}),
        format!("{CONFIG_MAPS}/c"),
    );
    for answer in [
        server.post(CONFIG_MAPS, &object).await,
        server.put(&path, &object).await,
        server.patch(&path, MERGE, &object).await,
    ] {
        assert_eq!(answer.code, 422);
        let warnings: Vec<_> = answer.headers.get_all("warning").iter().collect();
        assert_eq!(warnings, [r#"299 - "unknown field \"Data\"""#, r#"299 - "careful""#]);
    }
}

#[tokio::test]
async fn the_path_of_a_webhook_is_cleaned() {
    let server = server().await;
    let config = json!({"clientConfig": {"url": "https://hook.invalid//x/.././deny/"}});
    register(&server, "validating", "deny", config).await.ok();
    assert_answer(&create_config_map(&server).await, 403, "denied the request: no");
}

#[tokio::test(start_paused = true)]
async fn a_busy_webhook_is_asked_again_when_it_says() {
    static CALLS: AtomicUsize = AtomicUsize::new(0);
    let busy = async |behaviour, review| match CALLS.fetch_add(1, Ordering::Relaxed) {
        0 | 1 => Err((StatusCode::TOO_MANY_REQUESTS, [("retry-after", "1")])),
        _ => Ok(webhook(behaviour, review).await),
    };
    let server = dialling(Router::new().route("/{behaviour}", post(busy))).await;
    register(&server, "mutating", "a", json!({"timeoutSeconds": 5})).await.ok();
    assert_eq!(create_config_map(&server).await.ok()["data"]["log"], "a");
}
