//! The data of a Secret, here a canary, is in no message and no audit event.

use std::sync::Arc;

use api_json::json;
use api_rest::access::Audit;
use http::Method;

use super::audit::Events;
use super::server;
use crate::server::{Answer, Server};

const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const REGISTRATION: &str = "/apis/admissionregistration.k8s.io/v1";
/// As text, in base64, in hexadecimal, and as a number.
const CANARIES: [&str; 4] = ["canary", "Y2FuYXJ5", "63616e617279", "8675309"];

/// A server that audits everything in full, with the Secret `s`.
async fn audited() -> (Server, Arc<Events>) {
    let events = Arc::<Events>::default();
    let policy = "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: RequestResponse}]}";
    let audit = Audit {
        policy: Arc::new(policy.parse().unwrap()),
        log: Some(events.clone()),
        webhook: None,
    };
    let server = server(|access| access.audit = Some(audit)).await;
    let copy = r#"{"stringData":{"k":"canary?"}}"#;
    let annotations = json!({"kubectl.kubernetes.io/last-applied-configuration": copy, "kapp.k14s.io/original": copy});
    let secret = json!({"metadata": {"name": "s", "annotations": annotations}, "stringData": {"k": "canary?"}});
    server.post(SECRETS, &secret).await.ok();
    (server, events)
}

#[track_caller]
fn assert_clean(text: &str) {
    assert!(!CANARIES.iter().any(|canary| text.contains(canary)), "{text}");
}

#[track_caller]
fn assert_refused(answer: &Answer, code: u16, part: &str) {
    let (found, _, message) = answer.refusal();
    assert!(found == code && message.contains(part), "{found} {message}, not {code} with {part}");
    assert_clean(&format!("{:?} {:?}", answer.headers, answer.body));
}

#[tokio::test]
async fn refused_writes_quote_no_data() {
    let (server, events) = audited().await;
    let (json, yaml, apply) = ("json", "yaml", "apply-patch+yaml");
    let (merge, strategic, operations) =
        ("merge-patch+json", "strategic-merge-patch+json", "json-patch+json");
    let head = "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\n";
    for (media_type, body, code, part) in [
        (json, r#"{"data":{"k":"Y2FuYXJ5""#, 400, "invalid JSON or YAML"),
        (json, "canary", 400, "invalid JSON or YAML"),
        (json, r#""canary""#, 400, "unrecognized"),
        (
            json,
            r#"{"metadata":{"name":"s"},"data":{"k":"canary!"}}"#,
            400,
            "illegal base64 data at input byte 6",
        ),
        (
            json,
            r#"{"metadata":{"name":"s"},"stringData":{"k":8675309}}"#,
            400,
            "cannot unmarshal number",
        ),
        (json, r#"{"metadata":{"name":"s"},"stringData":{"a b":"canary"}}"#, 422, "data[a b]"),
        (json, r#"{"metadata":{"name":"s"},"stringdata":{"k":"canary"}}"#, 400, "unknown field"),
        (yaml, "stringData: {k: *canary}", 400, "invalid JSON or YAML"),
        (yaml, "stringData: {k: !!int canary}", 400, "invalid JSON or YAML"),
        (merge, r#"{"immutable":5}"#, 422, "cannot unmarshal number"),
        (merge, r#"{"data":{"new":"canary!"}}"#, 422, "illegal base64"),
        (merge, r#"{"type":"other"}"#, 422, "field is immutable"),
        (
            strategic,
            r#"{"immutable":5,"stringData":{"k":"canary"}}"#,
            422,
            "cannot unmarshal number",
        ),
        (strategic, r#"{"data":{"$patch":"odd","k":"Y2FuYXJ5"}}"#, 500, "redacted"),
        (operations, r#"[{"op":"add","path":"/unknown","value":"canary"}]"#, 422, "unknown field"),
        (operations, r#"[{"op":"test","path":"/data/k","value":"Y2FuYXJ5"}]"#, 422, "rejected"),
        (operations, r#"[{"op":"copy","from":"/data/k","path":"/type"}]"#, 422, "redacted"),
        (
            operations,
            r#"[{"op":"copy","from":"/data","path":"/metadata/labels"}]"#,
            422,
            "redacted",
        ),
        (
            operations,
            r#"[{"op":"move","from":"/data/k","path":"/metadata/name"}]"#,
            400,
            "redacted",
        ),
        (apply, "stringData: {k: *canary}", 400, "invalid JSON or YAML"),
        (apply, "stringData: {pin: 8675309}", 500, ".stringData.pin: expected string"),
        (apply, "stringData: [k=canary]", 500, ".stringData: expected map"),
        (apply, "data: {k: Y2FuYXJ5}", 409, ".data.k"),
    ] {
        let method = if media_type.contains("patch") { Method::PATCH } else { Method::PUT };
        let body =
            if media_type.contains("yaml") { format!("{head}{body}") } else { body.to_owned() };
        let (path, media_type) = (
            format!("{SECRETS}/s?fieldManager=m&fieldValidation=Strict"),
            format!("application/{media_type}"),
        );
        assert_refused(
            &server.send(method, &path, &[("content-type", &media_type)], body).await,
            code,
            part,
        );
    }
    events.0.lock().iter().for_each(|event| assert_clean(&event.to_string()));
}

#[tokio::test]
async fn audit_events_hold_keys_and_no_values() {
    let (server, events) = audited().await;
    assert_eq!(server.get(SECRETS).await.ok()["items"][0]["data"]["k"], "Y2FuYXJ5Pw==");
    let table = [("accept", "application/json;as=Table;v=v1;g=meta.k8s.io")];
    server.send(Method::GET, &format!("{SECRETS}?includeObject=Object"), &table, "").await.ok();
    server.delete(&format!("{SECRETS}/s"), &json!({})).await.ok();
    assert_eq!(server.code("jane", SECRETS).await, 403);
    let events = events.0.lock();
    events.iter().for_each(|event| assert_clean(&event.to_string()));
    assert_eq!(events[1]["requestObject"]["stringData"], json!({"k": "redacted"}));
    assert_eq!(events[3]["responseObject"]["items"][0]["metadata"]["name"], "s");
    assert!(
        events.last().unwrap()["responseStatus"]["message"]
            .as_str()
            .unwrap()
            .contains("cannot list")
    );
}

#[tokio::test]
async fn policies_that_fail_quote_no_data() {
    let operation = "[JSONPatch{op: object.data.k, path: '/type'}]";
    let validation = |expression: &str| json!({"validations": [{"expression": expression}]});
    let mutation = |mutation| json!({"reinvocationPolicy": "Never", "mutations": [mutation]});
    for (phase, resource, mut spec) in [
        ("validating", "secrets", validation("{'a': true}[object.data.k]")),
        ("validating", "configmaps", validation("{'a': true}[params.data.k]")),
        (
            "mutating",
            "secrets",
            mutation(json!({"patchType": "JSONPatch", "jsonPatch": {"expression": operation}})),
        ),
    ] {
        let (server, events) = audited().await;
        let rule = json!({"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": [resource]});
        spec["matchConstraints"] = json!({"resourceRules": [rule]});
        spec["paramKind"] = json!({"apiVersion": "v1", "kind": "Secret"});
        let named = |spec| json!({"metadata": {"name": "p"}, "spec": spec});
        server.post(&format!("{REGISTRATION}/{phase}admissionpolicies"), &named(spec)).await.ok();
        let reference = json!({"name": "s", "parameterNotFoundAction": "Deny"});
        let binding = json!({"policyName": "p", "validationActions": ["Deny", "Audit"], "paramRef": reference});
        server
            .post(&format!("{REGISTRATION}/{phase}admissionpolicybindings"), &named(binding))
            .await
            .ok();
        let data = if resource == "secrets" { "Y2FuYXJ5" } else { "plain" };
        let object = json!({"metadata": {"name": "new"}, "data": {"k": data}});
        assert_refused(
            &server.post(&format!("/api/v1/namespaces/default/{resource}"), &object).await,
            422,
            "redacted",
        );
        events.0.lock().iter().for_each(|event| assert_clean(&event.to_string()));
    }
}
