//! RBAC, and the reviews of it.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use api_json::json;
use http::Method;
use raft_state::store::Store;
use tests_solo::FollowerStore;

use super::{DEFAULT, RBAC, binding, bindings, server};
use crate::server::Watch;

const AS_JANE: [(&str, &str); 2] = [("impersonate-user", "jane"), ("impersonate-group", "dev")];

#[tokio::test]
async fn default_roles_hold_whether_stored_or_not() {
    for is_stored in [false, true] {
        let server = server(|access| access.stores_defaults = is_stored).await;
        assert_eq!(
            server.get(&format!("{RBAC}/clusterroles/view")).await.code.is_success(),
            is_stored
        );
        server.post(&bindings(), &binding("b", "view")).await.ok();
        for (path, expected) in [
            ("/apis", 200),
            (DEFAULT, 200),
            ("/api/v1/namespaces/default/pods", 200),
            ("/api/v1/namespaces/default/secrets", 403),
            ("/api/v1/namespaces/default/pods/p/exec", 403),
            ("/api/v1/namespaces/kube-system/pods", 403),
            ("/api/v1/pods", 403),
            ("/logs", 403),
        ] {
            assert_eq!(server.code("jane", path).await, expected, "{path}");
        }
        let revision = server.store.snapshot().revision();
        server.member(server.store.clone(), |_| {}).await;
        assert_eq!(
            server.store.snapshot().revision(),
            revision,
            "the next leader finds nothing to write"
        );
    }
}

#[tokio::test]
async fn resource_names_narrow_a_rule_and_updates_do_not_create() {
    let server = server(|_| {}).await;
    let verbs = ["get", "list", "update", "patch"];
    server.grant(json!({"verbs": verbs, "apiGroups": [""], "resources": ["endpoints"], "resourceNames": ["a"]})).await;
    for (rest, expected) in
        [("/a", 404), ("/b", 403), ("", 403), ("?fieldSelector=metadata.name%3Da", 200)]
    {
        assert_eq!(
            server.code("jane", &format!("{DEFAULT}/endpoints{rest}")).await,
            expected,
            "{rest}"
        );
    }
    let object =
        json!({"apiVersion": "v1", "kind": "Endpoints", "metadata": {"name": "a"}}).to_string();
    for (method, media_type) in
        [(Method::PUT, "application/json"), (Method::PATCH, "application/apply-patch+yaml")]
    {
        let headers = [AS_JANE[0], AS_JANE[1], ("content-type", media_type)];
        let answer = server
            .send(
                method,
                &format!("{DEFAULT}/endpoints/a?fieldManager=m"),
                &headers,
                object.clone(),
            )
            .await;
        assert!(answer.refusal().2.contains("cannot create resource"), "{media_type}");
    }
}

#[tokio::test]
async fn users_grant_only_what_they_hold() {
    let server = server(|_| {}).await;
    server.post(&bindings(), &binding("b", "admin")).await.ok();
    let roles = format!("{RBAC}/namespaces/default/roles");
    let role = |resource: &str| json!({"metadata": {"name": "r"}, "rules": [{"verbs": ["get"], "apiGroups": [""], "resources": [resource]}]});
    server.post_as("jane", &roles, &role("pods")).await.ok();
    server.post_as("jane", &bindings(), &binding("less", "view")).await.ok();
    let widen =
        async || server.as_bearer("jane", Method::PUT, &format!("{roles}/r"), &role("nodes")).await;
    let bind =
        async || server.post_as("jane", &bindings(), &binding("more", "cluster-admin")).await;
    assert!(
        widen()
            .await
            .refusal()
            .2
            .ends_with(r#"{APIGroups:[""], Resources:["nodes"], Verbs:["get"]}"#)
    );
    assert_eq!(bind().await.code, 403);
    server
        .grant(json!({"verbs": ["escalate", "bind"], "apiGroups": ["*"], "resources": ["*"]}))
        .await;
    widen().await.ok();
    bind().await.ok();
}

#[tokio::test]
async fn a_lagging_member_refuses_a_removed_right() {
    let leader = server(|_| {}).await;
    let store = FollowerStore::of(leader.store.clone());
    let (follower, pods) = (leader.member(store.clone(), |_| {}).await, format!("{DEFAULT}/pods"));
    leader.post(&bindings(), &binding("b", "view")).await.ok();
    store.linearizable_reads.store(0, SeqCst);
    assert_eq!(follower.code("jane", &pods).await, 200);
    assert_eq!(
        store.linearizable_reads.load(SeqCst),
        1,
        "authorization and the read share a read index"
    );
    store.lag_at(leader.store.snapshot());
    leader.delete(&format!("{}/b", bindings()), &json!({})).await.ok();
    assert_eq!(follower.code("jane", &pods).await, 403);
}

#[tokio::test]
async fn a_watch_ends_with_its_right() {
    let server = server(|_| {}).await;
    server.post(&bindings(), &binding("b", "view")).await.ok();
    let response =
        server.open(Method::GET, &format!("{DEFAULT}/services?watch"), &AS_JANE, "").await;
    let mut watch = Watch::of(response.into_body(), Duration::from_secs(10));
    assert_eq!(watch.names(1).await, ["ADDED kubernetes"]);
    server.delete(&format!("{}/b", bindings()), &json!({})).await.ok();
    assert_eq!(watch.next().await, None);
}

#[tokio::test]
async fn reviews_name_the_binding_and_the_rules() {
    let server = server(|_| {}).await;
    let rule = json!({"verbs": ["get"], "apiGroups": [""], "resources": ["pods"]});
    server.grant(rule.clone()).await;
    let path = |plural| format!("/apis/authorization.k8s.io/v1/{plural}");
    let wanted = json!({"verb": "get", "resource": "pods", "namespace": "default"});
    let review = json!({"spec": {"groups": ["dev"], "resourceAttributes": wanted}});
    let reason =
        r#"RBAC: allowed by RoleBinding "granted/default" of ClusterRole "granted" to Group "dev""#;
    assert_eq!(
        server.post(&path("subjectaccessreviews"), &review).await.ok()["status"],
        json!({"allowed": true, "reason": reason})
    );
    assert_eq!(
        server.post(&path("namespaces/other/localsubjectaccessreviews"), &review).await.code,
        422
    );
    assert_eq!(server.post_as("jane", &path("subjectaccessreviews"), &review).await.code, 403);
    let rules = server
        .post_as(
            "jane",
            &path("selfsubjectrulesreviews"),
            &json!({"spec": {"namespace": "default"}}),
        )
        .await
        .ok();
    assert!(rules["status"]["resourceRules"].as_array().unwrap().contains(&rule), "{rules}");
}

#[tokio::test]
async fn a_kubelet_is_told_that_masters_may_use_its_api() {
    let server = server(|_| {}).await;
    for (group, expected) in
        [("trireme:masters", true), ("trireme:replicas", true), ("system:authenticated", false)]
    {
        let asked =
            json!({"verb": "create", "resource": "nodes", "subresource": "proxy", "name": "n1"});
        let review =
            json!({"spec": {"user": "m1", "groups": [group], "resourceAttributes": asked}});
        let answer =
            server.post("/apis/authorization.k8s.io/v1/subjectaccessreviews", &review).await.ok();
        assert_eq!(answer["status"]["allowed"], expected, "{group}");
    }
}
