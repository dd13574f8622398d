//! Metadata and managedFields after creates, updates and patches.

use api_json::{Value, json};
use http::Method;

use crate::server::{Answer, Server};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const CLASSES: &str = "/apis/storage.k8s.io/v1/storageclasses";
const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
const JSON: &str = "application/json";
const MERGE: &str = "application/merge-patch+json";
const STRATEGIC: &str = "application/strategic-merge-patch+json";
const JSON_PATCH: &str = "application/json-patch+json";
const APPLY: &str = "application/apply-patch+yaml";
const UID: &str = "11111111-2222-3333-4444-555555555555";

fn map(metadata: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"k": "v"}})
}

async fn apply(server: &Server, path: &str, config: &str) -> Answer {
    server.send(Method::PATCH, path, &[("content-type", APPLY)], config.to_owned()).await
}

async fn with_deployment() -> Server {
    let server = Server::new().await;
    let template = json!({"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "nginx:1"}]}});
    let spec =
        json!({"replicas": 1, "selector": {"matchLabels": {"a": "b"}}, "template": template});
    let path = format!("{DEPLOYMENTS}?fieldManager=maker");
    server.post(&path, &json!({"metadata": {"name": "d"}, "spec": spec})).await.ok();
    server
}

#[tokio::test]
async fn a_generated_name_is_a_label() {
    let server = Server::new().await;
    for (length, expected) in [(10, 15), (58, 63), (59, 63), (200, 63)] {
        let made = server
            .post(MAPS, &json!({"metadata": {"generateName": "x".repeat(length)}}))
            .await
            .ok();
        assert_eq!(made["metadata"]["name"].as_str().unwrap().len(), expected, "of {length}");
    }
}

#[tokio::test]
async fn a_client_is_told_when_every_generated_name_is_taken() {
    let server = Server::new().await.with_random(|| 0).await;
    let object = json!({"metadata": {"generateName": "x-"}});
    server.post(MAPS, &object).await.ok();
    let answer = server.post(MAPS, &object).await;
    let message = "configmaps \"x-bbbbb\" already exists, the server was not able to generate a unique name for the object";
    assert_eq!(answer.refusal(), (409, "AlreadyExists".to_owned(), message.to_owned()));
    assert_eq!(answer.headers["retry-after"], "1");
}

#[tokio::test]
async fn a_name_is_taken_until_its_object_is_deleted() {
    let server = Server::new().await;
    server.post(MAPS, &map(json!({"name": "a", "finalizers": ["example.com/x"]}))).await.ok();
    let taken = |message: &str| (409, "AlreadyExists".to_owned(), message.to_owned());
    let again = map(json!({"name": "a"}));
    assert_eq!(server.post(MAPS, &again).await.refusal(), taken("configmaps \"a\" already exists"));
    server.delete(&format!("{MAPS}/a"), &json!({})).await.ok();
    for path in [MAPS.to_owned(), format!("{MAPS}?dryRun=All")] {
        let expected = taken("object is being deleted: configmaps \"a\" already exists");
        assert_eq!(server.post(&path, &again).await.refusal(), expected);
    }
}

#[tokio::test]
async fn what_brings_a_revision_is_not_created() {
    let server = Server::new().await;
    let refused = (
        500,
        String::new(),
        "resourceVersion should not be set on objects to be created".to_owned(),
    );
    let old = map(json!({"name": "old", "resourceVersion": "5"}));
    assert_eq!(server.post(MAPS, &old).await.refusal(), refused);
    assert_eq!(server.get(&format!("{MAPS}/old")).await.code, 404);
    server.post(&format!("{MAPS}?dryRun=All"), &old).await.ok();
    server.post(MAPS, &map(json!({"name": "old", "resourceVersion": "0"}))).await.ok();
    // It is refused before anybody looks whether the object is there.
    assert_eq!(server.post(MAPS, &old).await.refusal(), refused);
}

#[tokio::test]
async fn a_configuration_of_an_object_that_is_gone_makes_no_new_one() {
    let server = Server::new().await;
    let path = format!("{MAPS}/gone?fieldManager=m");
    let other = map(json!({"name": "gone", "uid": UID}));
    let (code, reason, message) = apply(&server, &path, &other.to_string()).await.refusal();
    let why = format!(
        "uid mismatch: the provided object specified uid {UID}, and no existing object was found"
    );
    assert!(
        code == 409 && reason == "Conflict" && message.contains(&why),
        "{code} {reason} {message}"
    );
    assert_eq!(server.get(&format!("{MAPS}/gone")).await.code, 404);
    // A revision says nothing about an object that does not exist.
    let versioned = map(json!({"name": "gone", "resourceVersion": "5"}));
    assert_eq!(apply(&server, &path, &versioned.to_string()).await.code, 201);
}

#[tokio::test]
async fn another_uid_is_a_conflict_in_put_and_invalid_in_patch() {
    let server = Server::new().await;
    server.post(MAPS, &map(json!({"name": "a"}))).await.ok();
    let (path, other) = (format!("{MAPS}/a"), map(json!({"name": "a", "uid": UID})));
    let conflict = server.put(&path, &other).await.refusal();
    assert!(
        conflict.0 == 409 && conflict.2.contains("Precondition failed: UID in precondition"),
        "{conflict:?}"
    );
    let patched = server.patch(&path, MERGE, &json!({"metadata": {"uid": UID}})).await;
    let applied = apply(&server, &format!("{path}?fieldManager=m"), &other.to_string()).await;
    let expected = format!(
        "ConfigMap \"a\" is invalid: metadata.uid: Invalid value: \"{UID}\": field is immutable"
    );
    for answer in [patched, applied] {
        assert_eq!(answer.refusal(), (422, "Invalid".to_owned(), expected.clone()));
    }
}

#[tokio::test]
async fn a_cluster_wide_object_loses_its_namespace() {
    let server = Server::new().await;
    let class = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "c", "namespace": "x"}, "provisioner": "a.b/c",
    });
    let one = format!("{CLASSES}/c");
    let mut answers = vec![server.post(CLASSES, &class).await, server.put(&one, &class).await];
    answers.push(server.patch(&one, MERGE, &json!({"metadata": {"namespace": "x"}})).await);
    answers.push(apply(&server, &format!("{one}?fieldManager=m"), &class.to_string()).await);
    let other = class.to_string().replace("\"c\"", "\"d\"");
    answers.push(apply(&server, &format!("{CLASSES}/d?fieldManager=m"), &other).await);
    for answer in answers {
        assert_eq!(answer.ok()["metadata"].get("namespace"), None);
    }
}

#[tokio::test]
async fn an_empty_list_of_managers_clears_ownership_in_every_write() {
    let server = Server::new().await;
    let path = format!("{MAPS}/a");
    for empty in [json!([{}]), json!([])] {
        let patch = json!({"metadata": {"managedFields": empty}});
        let operations =
            json!([{"op": "replace", "path": "/metadata/managedFields", "value": empty}]);
        let whole = map(json!({"name": "a", "managedFields": empty}));
        for (method, media_type, body) in [
            (Method::PUT, JSON, &whole),
            (Method::PATCH, MERGE, &patch),
            (Method::PATCH, STRATEGIC, &patch),
            (Method::PATCH, JSON_PATCH, &operations),
        ] {
            let made = server.post(MAPS, &map(json!({"name": "a"}))).await.ok();
            assert!(made["metadata"]["managedFields"].is_array());
            let cleared = server
                .send(method, &path, &[("content-type", media_type)], body.to_string())
                .await
                .ok();
            assert_eq!(cleared["metadata"].get("managedFields"), None, "{media_type} {empty}");
            server.delete(&path, &json!({})).await.ok();
        }
    }
}

/// Who owns the replicas: manager, operation and subresource.
fn owners(deployment: &Value) -> Vec<(String, String, String)> {
    let entries = deployment["metadata"]["managedFields"].as_array().unwrap().iter();
    let text = |entry: &Value, field: &str| entry[field].as_str().unwrap_or_default().to_owned();
    entries
        .filter(|entry| !entry["fieldsV1"]["f:spec"]["f:replicas"].is_null())
        .map(|entry| (text(entry, "manager"), text(entry, "operation"), text(entry, "subresource")))
        .collect()
}

#[tokio::test]
async fn a_scale_is_applied_like_an_object() {
    let server = with_deployment().await;
    let (object, scale) = (format!("{DEPLOYMENTS}/d"), format!("{DEPLOYMENTS}/d/scale"));
    let config =
        "apiVersion: autoscaling/v1\nkind: Scale\nmetadata: {name: d}\nspec: {replicas: 3}\n";
    let (code, reason, _) = apply(&server, &scale, config).await.refusal();
    assert_eq!((code, reason.as_str()), (422, "Invalid"), "without a manager");
    let (code, _, message) =
        apply(&server, &format!("{scale}?fieldManager=one"), config).await.refusal();
    assert!(
        code == 409
            && message.contains("conflict with \"maker\"")
            && message.ends_with(": .spec.replicas"),
        "{message}"
    );

    let forced = apply(&server, &format!("{scale}?fieldManager=one&force=true"), config).await.ok();
    assert_eq!((&forced["kind"], &forced["spec"]["replicas"]), (&json!("Scale"), &json!(3)));
    let owner = |manager: &str, operation: &str| {
        vec![(manager.to_owned(), operation.to_owned(), "scale".to_owned())]
    };
    assert_eq!(owners(&server.get(&object).await.ok()), owner("one", "Apply"));
    let main = "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: d}\nspec: {replicas: 5}\n";
    let (code, _, message) =
        apply(&server, &format!("{object}?fieldManager=two"), main).await.refusal();
    assert!(code == 409 && message.contains("\"one\" with subresource \"scale\""), "{message}");

    let operations = json!([{"op": "replace", "path": "/spec/replicas", "value": 4}]);
    for (replicas, media_type, patch) in [
        (4, JSON_PATCH, operations),
        (5, MERGE, json!({"spec": {"replicas": 5}})),
        (6, STRATEGIC, json!({"spec": {"replicas": 6}})),
    ] {
        let scaled =
            server.patch(&format!("{scale}?fieldManager=three"), media_type, &patch).await.ok();
        assert_eq!(scaled["spec"]["replicas"], replicas, "{media_type}");
        assert_eq!(owners(&server.get(&object).await.ok()), owner("three", "Update"));
    }
}

#[tokio::test]
async fn nothing_is_created_by_way_of_a_subresource() {
    let server = Server::new().await;
    for (part, config) in [
        (
            "scale",
            json!({"apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": {"name": "no"}, "spec": {"replicas": 1}}),
        ),
        (
            "status",
            json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "no"}, "status": {"replicas": 1}}),
        ),
    ] {
        let path = format!("{DEPLOYMENTS}/no/{part}?fieldManager=m");
        let (code, reason, _) = apply(&server, &path, &config.to_string()).await.refusal();
        assert_eq!((code, reason.as_str()), (404, "NotFound"), "{part}");
    }
}

#[tokio::test]
async fn patches_that_make_no_sense_are_explained_in_full() {
    let server = with_deployment().await;
    let path = format!("{DEPLOYMENTS}/d");
    let patch = json!({"spec": {"template": {"spec": {"containers": [{"image": "nginx:2"}]}}}});
    assert_eq!(
        server.patch(&path, STRATEGIC, &patch).await.refusal(),
        (
            500,
            String::new(),
            "map: map[image:nginx:2] does not contain declared merge key: name".to_owned()
        )
    );
    let container = json!({"name": "c", "ports": [{"containerPort": 1}, {"containerPort": 1}], "env": [{"name": "A"}, {"name": "A"}]});
    let config = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "d"},
        "spec": {"template": {"spec": {"containers": [container]}}},
    });
    let (code, _, message) =
        apply(&server, &format!("{path}?fieldManager=m"), &config.to_string()).await.refusal();
    assert_eq!((code, message.matches("duplicate entries for key").count()), (500, 2), "{message}");
}

#[tokio::test]
async fn fractions_of_binary_amounts_are_kept() {
    let server = Server::new().await;
    let hard =
        json!({"requests.memory": "1.2Gi", "limits.memory": "0.5Gi", "requests.cpu": "0.0001"});
    let path = "/api/v1/namespaces/default/resourcequotas";
    let quota =
        server.post(path, &json!({"metadata": {"name": "q"}, "spec": {"hard": hard}})).await.ok();
    let expected = json!({"requests.memory": "1288490188800m", "limits.memory": "512Mi", "requests.cpu": "1m"});
    assert_eq!(quota["spec"]["hard"], expected);
}

#[tokio::test]
async fn the_same_text_applied_again_is_no_write() {
    let server = Server::new().await;
    let subjects = json!([{"kind": "User", "name": "u"}]);
    for (group, plural, mut config) in [
        ("api/v1", "secrets", json!({"kind": "Secret", "stringData": {"a": "b"}})),
        ("api/v1", "configmaps", json!({"kind": "ConfigMap", "data": {}})),
        (
            "apis/rbac.authorization.k8s.io/v1",
            "rolebindings",
            json!({"kind": "RoleBinding", "roleRef": {"kind": "Role", "name": "r"}, "subjects": subjects}),
        ),
    ] {
        (config["apiVersion"], config["metadata"]) =
            (group.split_once('/').unwrap().1.into(), json!({"name": "a"}));
        let path = format!("/{group}/namespaces/default/{plural}/a?fieldManager=m");
        let mut stored = server.patch(&path, "application/apply-patch+yaml", &config).await.ok();
        stored["metadata"]["managedFields"][0]["time"] = json!("2001-01-01T00:00:00Z");
        let aged = server.put(&path, &stored).await.ok();
        assert_eq!(aged["metadata"]["managedFields"], stored["metadata"]["managedFields"]);
        assert_eq!(server.patch(&path, "application/apply-patch+yaml", &config).await.ok(), aged);
    }
}

#[tokio::test]
async fn a_retried_removal_of_the_last_finalizer_shows_none() {
    let server = Server::new().await;
    let path = "/api/v1/namespaces/default/configmaps/a";
    let object = json!({"metadata": {"name": "a", "finalizers": ["example.com/keep"]}});
    server.post("/api/v1/namespaces/default/configmaps", &object).await.ok();
    server.send(Method::DELETE, path, &[], String::new()).await.ok();

    let headers = [("content-type", "application/merge-patch+json"), ("idempotency-key", "one")];
    let patch = || {
        server.send(
            Method::PATCH,
            path,
            &headers,
            json!({"metadata": {"finalizers": null}}).to_string(),
        )
    };
    let first = patch().await.ok();
    let retried = patch().await.ok();
    for field in ["finalizers", "resourceVersion", "uid"] {
        assert_eq!(retried["metadata"][field], first["metadata"][field], "{field}");
    }
}
