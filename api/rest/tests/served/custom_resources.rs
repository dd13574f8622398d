//! Custom resources. No controller runs here, so the tests establish their definitions.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use api_json::{Value, json};
use axum::Router;
use bytes::Bytes;
use futures::future::join_all;
use http::Method;
use raft_state::store::Store;
use tests_solo::{FollowerStore, Solo};

use crate::server::{Answer, Server, Watch};

const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const CRD: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/services.example.com";
const V1: &str = "/apis/example.com/v1/namespaces/default/services";
const V2: &str = "/apis/example.com/v2/namespaces/default/services";
const MERGE: &str = "application/merge-patch+json";

/// Named like a built-in kind, whose rules must not apply.
const DEFINITION: &str = "
metadata: {name: services.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: services, kind: Service, shortNames: [sv]}
  versions:
  - name: v1
    served: true
    storage: true
    deprecated: true
    subresources: {status: {}, scale: {specReplicasPath: .spec.size, statusReplicasPath: .status.size}}
    selectableFields: [{jsonPath: .spec.color}]
    additionalPrinterColumns: [{name: Size, type: integer, jsonPath: .spec.size}]
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec: {type: object, properties: {size: {type: integer, default: 1, maximum: 9}, color: {type: string}}}
          status: {type: object, x-kubernetes-preserve-unknown-fields: true}
  - name: v2
    served: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
";

pub async fn establish(server: Server) -> Server {
    let crd = server
        .send(Method::POST, CRDS, &[("content-type", "application/yaml")], DEFINITION)
        .await
        .ok();
    assert_eq!(server.get(V1).await.code, 404);
    let status = json!({"acceptedNames": crd["spec"]["names"], "conditions": [{"type": "Established", "status": "True"}]});
    server.patch(&format!("{CRD}/status"), MERGE, &json!({"status": status})).await.ok();
    server
}

async fn change_definition(server: &Server, changes: &[(&str, Value)]) {
    let patch = changes
        .iter()
        .map(|(path, value)| json!({"op": "add", "path": path, "value": value}))
        .collect();
    server.patch(CRD, "application/json-patch+json", &patch).await.ok();
}

/// An object with the version of a path, and its kind.
fn typed(path: &str, mut object: Value) -> Value {
    object["apiVersion"] = format!("example.com/{}", path.split('/').nth(3).unwrap()).into();
    object["kind"] = "Service".into();
    object
}

async fn create(server: &Server, path: &str, name: &str, spec: Value) -> Answer {
    server.post(path, &typed(path, json!({"metadata": {"name": name}, "spec": spec}))).await
}

#[tokio::test]
async fn a_custom_object_needs_its_version_and_kind() {
    let server = establish(Server::new().await).await;
    let stored = create(&server, V1, "a", json!({})).await.ok();
    for field in ["apiVersion", "kind"] {
        let mut object = stored.clone();
        object.as_object_mut().unwrap().remove(field);
        assert_eq!(server.put(&format!("{V1}/a"), &object).await.code, 400, "{field}");
        object["metadata"] = json!({"name": "b"});
        assert_eq!(server.post(V1, &object).await.code, 400, "{field}");
    }
}

fn stored(server: &Server, name: &str) -> Option<Value> {
    let key = format!("/registry/example.com/services/default/{name}");
    api_json::from_slice(&server.store.snapshot().get(key.as_bytes())?.value()).ok()
}

#[tokio::test]
async fn a_zero_in_a_schema_is_a_change_and_binds_the_status() {
    let server = establish(Server::new().await).await;
    let status = "/spec/versions/0/schema/openAPIV3Schema/properties/status";
    let size = format!("{status}/properties/size/maximum");
    change_definition(
        &server,
        &[(&format!("{status}/properties"), json!({"size": {"type": "integer"}}))],
    )
    .await;
    change_definition(&server, &[(&size, json!(0))]).await;
    assert_eq!(server.get(CRD).await.ok()["metadata"]["generation"], 3);
    create(&server, V1, "a", json!({"size": 0})).await.ok();
    assert_eq!(server.get(&format!("{V1}/a/scale")).await.ok()["spec"], json!({}));
    let (_, _, message) = server
        .patch(&format!("{V1}/a/status"), MERGE, &json!({"status": {"size": 1}}))
        .await
        .refusal();
    assert!(
        message.ends_with(
            "status.size: Invalid value: 1: size in body should be less than or equal to 0"
        ),
        "{message}"
    );
}

#[tokio::test]
async fn a_null_that_is_removed_loses_its_manager() {
    let server = establish(Server::new().await).await;
    create(&server, V1, "a", json!({})).await.ok();
    let write = async |manager: &str, op: &str, path: &str, value: Value| {
        let patch = json!([{"op": op, "path": path, "value": value}]);
        let status = format!("{V1}/a/status?fieldManager={manager}");
        let written = server.patch(&status, "application/json-patch+json", &patch).await.ok();
        written["metadata"]["managedFields"].to_string().contains("f:free")
    };
    assert!(write("first", "add", "/status", json!({"free": {}, "kept": 1})).await);
    write("second", "add", "/status/free", Value::Null).await;
    assert!(!write("third", "remove", "/status/free", Value::Null).await);
}

#[tokio::test]
async fn objects_are_pruned_defaulted_and_validated() {
    let server = establish(Server::new().await).await;
    assert!(
        server.get(&format!("{V1}/a")).await.headers["warning"]
            .to_str()
            .unwrap()
            .contains("deprecated")
    );
    let created = create(&server, V1, "a", json!({"stray": 1})).await;
    assert_eq!(created.ok()["spec"], json!({"size": 1}));
    assert_eq!(
        created.headers.get_all("warning").iter().collect::<Vec<_>>(),
        [
            r#"299 - "example.com/v1 Service is deprecated; use example.com/v2 Service""#,
            r#"299 - "unknown field \"spec.stray\"""#
        ]
    );
    assert_eq!(
        create(&server, V1, "b", json!({"size": 10})).await.refusal().2,
        r#"Service.example.com "b" is invalid: spec.size: Invalid value: 10: spec.size in body should be less than or equal to 9"#
    );
    for (name, code) in [("a", 422), ("b", 404)] {
        assert_eq!(
            server
                .put(&format!("{V1}/{name}"), &typed(V1, json!({"metadata": {"name": name}})))
                .await
                .code,
            code
        );
    }
    let a = format!("{V1}/a");
    assert_eq!(
        server.patch(&a, "application/strategic-merge-patch+json", &json!({})).await.code,
        415
    );
    assert_eq!(server.patch(&a, MERGE, &json!({"metadata": 1})).await.code, 422);
    assert_eq!(server.patch(&a, MERGE, &json!({})).await.ok(), created.ok());
    assert_eq!(server.get("/apis/com/v1/namespaces/default/services.example").await.code, 404);
}

#[tokio::test]
async fn status_and_scale_write_and_own_their_parts() {
    let server = establish(Server::new().await).await;
    let config = json!({"apiVersion": "example.com/v1", "kind": "Service", "metadata": {"name": "a"}, "spec": {"size": 2}});
    let apply = async || {
        server
            .patch(&format!("{V1}/a?fieldManager=me"), "application/apply-patch+yaml", &config)
            .await
    };
    apply().await.ok();
    let both = json!({"spec": {"size": 7}, "status": {"size": 1}});
    let object = server.patch(&format!("{V1}/a/status"), MERGE, &both).await.ok();
    assert_eq!(json!([object["spec"]["size"], object["metadata"]["generation"]]), json!([2, 1]));
    let scale = async |replicas: i64| {
        server
            .patch(&format!("{V1}/a/scale"), MERGE, &json!({"spec": {"replicas": replicas}}))
            .await
    };
    let scaled = scale(3).await.ok();
    assert_eq!(
        json!([scaled["spec"], scaled["status"]]),
        json!([{"replicas": 3}, {"replicas": 1}])
    );
    assert_eq!(scale(10).await.code, 422);
    assert!(
        apply()
            .await
            .refusal()
            .2
            .ends_with("with subresource \"scale\" using example.com/v1: .spec.size")
    );
}

#[tokio::test]
async fn long_lists_come_in_every_form() {
    let server = establish(Server::new().await).await;
    for size in 0..5 {
        let metadata =
            json!({"name": format!("s{size}"), "annotations": {"long": "x".repeat(150_000)}});
        server
            .post(
                V1,
                &typed(V1, json!({"metadata": metadata, "spec": {"size": size, "color": if size == 3 { "red" } else { "" }}})),
            )
            .await
            .ok();
    }
    let list = async |accept| server.send(Method::GET, V1, &[("accept", accept)], "").await;
    assert_eq!(
        list("application/json;as=Table;g=meta.k8s.io;v=v1beta1").await.ok()["rows"][4]["cells"],
        json!(["s4", 4])
    );
    assert_eq!(
        list("application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1").await.ok()["items"]
            [4]["metadata"]["name"],
        "s4"
    );
    assert_eq!(
        list("application/vnd.kubernetes.protobuf,application/json").await.ok()["items"][4]["spec"]
            ["size"],
        4
    );
    assert_eq!(list("application/vnd.kubernetes.protobuf").await.code, 406);
    assert_eq!(
        server.get(&format!("{V1}?fieldSelector=spec.color%3Dred")).await.ok()["items"][0]["metadata"]
            ["name"],
        "s3"
    );
    assert_eq!(
        server.get(&format!("{V2}?limit=2")).await.ok()["metadata"]["remainingItemCount"],
        3
    );
}

#[tokio::test]
async fn a_changed_schema_ends_watches_and_applies_to_reads() {
    let server = establish(Server::new().await).await;
    let mut watch = server.watch(&format!("{V1}?watch=true")).await;
    server.patch(CRD, MERGE, &json!({"metadata": {"labels": {"ends": "nothing"}}})).await.ok();
    create(&server, V1, "a", json!({})).await.ok();
    assert_eq!(watch.names(1).await, ["ADDED a"]);
    create(&server, V1, "b", json!({})).await.ok();
    change_definition(
        &server,
        &[(
            "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/color/default",
            "red".into(),
        )],
    )
    .await;
    assert_eq!(watch.names(1).await, ["ADDED b"]);
    assert_eq!(watch.next().await, None);
    assert_eq!(server.get(&format!("{V1}/a")).await.ok()["spec"]["color"], "red");
    assert_eq!(stored(&server, "a").unwrap()["spec"], json!({"size": 1}));
}

/// Renames `size` to `count` and back, tries to add a finalizer, and renames the object `bad`.
fn convert(body: &[u8]) -> String {
    let mut review: Value = api_json::from_slice(body).unwrap();
    let request = review["request"].take();
    let (from, to) = if request["desiredAPIVersion"] == "example.com/v2" {
        ("size", "count")
    } else {
        ("count", "size")
    };
    let objects = request["objects"].as_array().unwrap().iter().cloned().map(|mut object| {
        object["apiVersion"] = request["desiredAPIVersion"].clone();
        object["spec"] =
            object["spec"].get(from).map_or_else(|| json!({}), |size| json!({to: size}));
        object["metadata"]["finalizers"] = json!(["example.com/ignored"]);
        object["metadata"]["name"] =
            object["metadata"]["name"].as_str().unwrap().replace("bad", "worse").into();
        object
    });
    review["response"] = json!({"uid": request["uid"], "result": {"status": "Success"}, "convertedObjects": objects.collect::<Value>()});
    review.to_string()
}

async fn converting(webhook: Router) -> Server {
    let first = Server::new().await;
    let dialer = Arc::new(api_rest::outbound::InProcess(webhook));
    let server =
        establish(first.member(first.store.clone(), |config| config.dialer = dialer).await).await;
    let webhook = json!({"clientConfig": {"url": "https://127.0.0.1/convert"}, "conversionReviewVersions": ["v1"]});
    change_definition(
        &server,
        &[("/spec/conversion", json!({"strategy": "Webhook", "webhook": webhook}))],
    )
    .await;
    server
}

async fn apply(server: &Server, version: &str, manager: &str, spec: Value) -> Answer {
    let api_version = format!("example.com/{version}");
    let path = format!("/apis/{api_version}/namespaces/default/services/a?fieldManager={manager}");
    let config = json!({"apiVersion": api_version, "kind": "Service", "metadata": {"name": "a"}, "spec": spec});
    server.patch(&path, "application/apply-patch+yaml", &config).await
}

/// A server whose webhook answers once all other tasks wait, which needs a paused clock, and the
/// number of its calls.
async fn converting_slowly() -> (Server, Arc<AtomicUsize>) {
    let calls = Arc::new(AtomicUsize::new(0));
    let counter = calls.clone();
    let webhook = Router::new().fallback(async move |body: Bytes| {
        counter.fetch_add(1, Ordering::Relaxed);
        tokio::time::sleep(Duration::from_millis(1)).await;
        convert(&body)
    });
    (converting(webhook).await, calls)
}

#[tokio::test(start_paused = true)]
async fn watches_share_one_call_of_the_webhook() {
    let (server, calls) = converting_slowly().await;
    let path = format!("{V2}?watch=1");
    let mut watches = join_all((0..20).map(|_| server.watch(&path))).await;
    create(&server, V1, "a", json!({"size": 2})).await.ok();
    for event in join_all(watches.iter_mut().map(Watch::next)).await {
        assert_eq!(event.unwrap()["object"]["spec"], json!({"count": 2}));
    }
    assert_eq!(calls.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn a_get_outlives_the_failed_conversion_that_it_waited_for() {
    let (server, _) = converting_slowly().await;
    for name in ["a", "bad"] {
        create(&server, V1, name, json!({"size": 2})).await.ok();
    }
    let path = format!("{V2}/a");
    let (list, one) = tokio::join!(server.get(V2), server.get(&path));
    assert_eq!(list.code, 500);
    assert_eq!(one.ok()["spec"], json!({"count": 2}));
}

#[tokio::test]
async fn a_watch_converts_a_large_backlog_in_order() {
    let server = establish(Server::new().await).await;
    let revision = server.store.snapshot().revision();
    let names = ["a", "b", "c", "d", "e"];
    for name in names {
        create(&server, V1, name, json!({"color": "x".repeat(600_000)})).await.ok();
    }
    let mut watch = server.watch(&format!("{V2}?watch=1&resourceVersion={revision}")).await;
    assert_eq!(watch.names(names.len()).await, names.map(|name| format!("ADDED {name}")));
}

#[tokio::test]
async fn an_unread_openapi_document_delays_no_other() {
    let server = establish(Server::new().await).await;
    let path = "/openapi/v3/apis/example.com/v1";
    let _unread = server.watch(path).await;
    for answer in join_all((0..5).map(|_| server.get(path))).await {
        let document = answer.ok();
        assert!(document["paths"]["/apis/example.com/v1/services"].is_object());
        assert!(document["components"]["schemas"]["com.example.v1.Service"].is_object());
    }
}

#[tokio::test]
async fn a_selector_finds_labels_that_are_most_of_their_object() {
    let server = establish(Server::new().await).await;
    let value = "v".repeat(60);
    let labels: Value = (0..200).map(|n| (format!("l{n}"), json!(value))).collect();
    server.post(V1, &typed(V1, json!({"metadata": {"name": "a", "labels": labels}}))).await.ok();
    for (label, count) in [("l7", 1), ("l199", 1), ("l200", 0)] {
        let list = server.get(&format!("{V1}?labelSelector={label}%3D{value}")).await.ok();
        assert_eq!(list["items"].as_array().unwrap().len(), count, "{label}");
    }
}

#[tokio::test]
async fn ownership_is_carried_through_a_conversion() {
    let server = converting(Router::new().fallback(async |body: Bytes| convert(&body))).await;
    apply(&server, "v1", "one", json!({"size": 2})).await.ok();
    let conflict = apply(&server, "v2", "two", json!({"count": 3})).await.refusal().2;
    assert!(conflict.ends_with(r#"conflict with "one": .spec.size"#), "{conflict}");
    apply(&server, "v2", "two", json!({"count": 2})).await.ok();
    assert_eq!(
        apply(&server, "v1", "one", json!({})).await.ok()["spec"]["size"],
        2,
        "the other still owns it"
    );
    assert_eq!(
        apply(&server, "v1", "two", json!({})).await.ok()["spec"]["size"],
        1,
        "back to the default"
    );
    apply(&server, "v1", "one", json!({"size": 4})).await.ok();
    server
        .patch(&format!("{V2}/a?fieldManager=three"), MERGE, &json!({"spec": {"count": 5}}))
        .await
        .ok();
    let conflict = apply(&server, "v1", "one", json!({"size": 4})).await.refusal().2;
    assert!(conflict.ends_with(r#""three" using example.com/v2: .spec.count"#), "{conflict}");
}

#[tokio::test]
async fn ownership_follows_a_schema_that_becomes_atomic() {
    let server = establish(Server::new().await).await;
    apply(&server, "v1", "one", json!({"color": "red"})).await.ok();
    let at = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/x-kubernetes-map-type";
    change_definition(&server, &[(at, json!("atomic"))]).await;
    assert!(
        apply(&server, "v1", "two", json!({"size": 2}))
            .await
            .refusal()
            .2
            .ends_with(r#""one": .spec"#)
    );
}

#[tokio::test]
async fn an_object_that_is_applied_empty_stays() {
    let server = establish(Server::new().await).await;
    let emptied = json!({"policy": {"automated": {}}});
    let path = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/x-kubernetes-preserve-unknown-fields";
    change_definition(&server, &[(path, true.into())]).await;
    apply(&server, "v2", "one", json!({"policy": {"automated": {"heal": true}}})).await.ok();
    assert_eq!(
        apply(&server, "v2", "one", emptied.clone()).await.ok()["spec"]["policy"],
        emptied["policy"]
    );
}

#[tokio::test]
async fn a_placeholder_does_not_replace_a_ca_bundle() {
    let server = converting(Router::new()).await;
    let patch =
        json!({"spec": {"conversion": {"webhook": {"clientConfig": {"caBundle": "Cg=="}}}}});
    assert!(
        server
            .patch(CRD, MERGE, &patch)
            .await
            .refusal()
            .2
            .ends_with("unable to parse bytes as PEM block")
    );
}

#[tokio::test]
async fn a_webhook_converts_between_versions() {
    static CALLS: AtomicUsize = AtomicUsize::new(0);
    let webhook = Router::new().fallback(async |body: Bytes| {
        CALLS.fetch_add(1, Ordering::Relaxed);
        convert(&body)
    });
    let server = converting(webhook).await;
    for name in ["a", "b"] {
        create(&server, V1, name, json!({"size": 2})).await.ok();
    }
    assert_eq!(server.get(V2).await.ok()["items"][1]["spec"], json!({"count": 2}));
    let mut watch = server.watch(&format!("{V2}?watch=true")).await;
    assert_eq!(watch.names(2).await, ["ADDED a", "ADDED b"]);
    assert_eq!(CALLS.load(Ordering::Relaxed), 1, "objects are converted together, and once");

    let created = create(&server, V2, "c", json!({"count": 3})).await.ok();
    assert_eq!(watch.next().await.unwrap()["object"], created);
    assert!(created["metadata"]["finalizers"].is_null());
    assert_eq!(stored(&server, "c").unwrap()["spec"], json!({"size": 3}));
    assert!(
        create(&server, V2, "bad", json!({}))
            .await
            .refusal()
            .2
            .ends_with("must have the same name: bad != worse")
    );

    change_definition(
        &server,
        &[("/spec/versions/0/storage", false.into()), ("/spec/versions/1/storage", true.into())],
    )
    .await;
    server.patch(&format!("{V1}/a"), MERGE, &json!({})).await.ok();
    assert_eq!(
        stored(&server, "a").unwrap()["spec"],
        json!({"count": 2}),
        "an empty patch migrates"
    );
}

#[tokio::test]
async fn a_member_that_lags_finds_a_new_kind() {
    let store = Solo::new();
    let follower = FollowerStore::of(store.clone());
    let server = Server::over(follower.clone(), store.clone()).await;
    let before = store.snapshot();
    let server = establish(server).await;
    follower.lag_at(before);
    assert_eq!(server.get(V1).await.ok()["kind"], "ServiceList");
}

#[tokio::test]
async fn documents_follow_the_definition_to_its_deletion() {
    let server = establish(Server::new().await).await;
    assert_eq!(server.get("/apis/example.com").await.ok()["preferredVersion"]["version"], "v2");
    assert_eq!(
        server.get("/apis/example.com/v1").await.ok()["resources"][0]["shortNames"],
        json!(["sv"])
    );
    let url = async || {
        server.get("/openapi/v3").await.ok()["paths"]["apis/example.com/v1"]["serverRelativeURL"]
            .clone()
    };
    let first = url().await;
    let size = |schemas: &Value| {
        schemas["com.example.v1.Service"]["properties"]["spec"]["properties"]["size"].clone()
    };
    assert_eq!(
        size(&server.get(first.as_str().unwrap()).await.ok()["components"]["schemas"])["default"],
        1
    );
    assert_eq!(
        size(&server.get("/openapi/v2").await.ok()["definitions"]),
        json!({"type": "integer", "maximum": 9})
    );
    change_definition(&server, &[("/spec/versions/1/served", false.into())]).await;
    assert_ne!(url().await, first);
    assert_eq!(server.get(V2).await.code, 404);

    server.delete(CRD, &json!({})).await.ok();
    assert_eq!(create(&server, V1, "late", json!({})).await.code, 403);
    server.patch(CRD, MERGE, &json!({"metadata": {"finalizers": null}})).await.ok();
    assert_eq!(url().await, Value::Null);
    assert_eq!(server.get("/apis/example.com").await.code, 404);
}

#[tokio::test]
async fn the_deepest_object_can_be_read_again() {
    let server = establish(Server::new().await).await;
    change_definition(
        &server,
        &[("/spec/versions/0/storage", false.into()), ("/spec/versions/1/storage", true.into())],
    )
    .await;
    let nested = |levels| (0..levels).fold(json!(1), |inner, _| json!({"a": inner}));
    assert_eq!(create(&server, V2, "a", nested(113)).await.code, 422);
    create(&server, V2, "a", nested(112)).await.ok();
    server.delete(&format!("{V2}/a"), &json!({})).await.ok();
}

#[tokio::test]
async fn a_creation_that_races_with_the_deletion_is_taken_back() {
    let leader = establish(Server::new().await).await;
    let follower = FollowerStore::of(leader.store.clone());
    let server = leader.member(follower.clone(), |_| {}).await;
    follower.lag_at(leader.store.snapshot());
    leader.delete(CRD, &json!({})).await.ok();
    assert_eq!(create(&server, V1, "late", json!({})).await.code, 403);
    assert_eq!(stored(&leader, "late"), None);
}

#[tokio::test]
async fn a_bookmark_in_a_table_has_a_row() {
    let server = establish(Server::new().await).await;
    let path = format!(
        "{V1}?watch=true&sendInitialEvents=true&allowWatchBookmarks=true&resourceVersionMatch=NotOlderThan"
    );
    let answer = server
        .open(Method::GET, &path, &[("accept", "application/json;as=Table;g=meta.k8s.io;v=v1")], "")
        .await;
    let event = Watch::of(answer.into_body(), Duration::from_secs(5)).next().await.unwrap();
    assert_eq!(
        event["object"]["rows"][0]["object"]["metadata"]["annotations"]["k8s.io/initial-events-end"],
        "true"
    );
}
