//! Lists: resourceVersion and its match, limits and continue tokens. The table is Kubernetes' own
//! ("resource versions" in its API concepts).

use std::sync::Arc;
use std::time::Duration;

use api_json::{Value, json};
use http::StatusCode;
use raft_state::store::Store;

use crate::server::Server;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

/// Config maps `a` to `e`, one revision each; the revision of each.
async fn five(server: &Server) -> Vec<u64> {
    let mut revisions = Vec::new();
    for name in ["a", "b", "c", "d", "e"] {
        let made = server
            .post(MAPS, &json!({"metadata": {"name": name, "labels": {"odd": "ace".contains(name).to_string()}}}))
            .await
            .ok();
        revisions.push(revision(&made));
    }
    revisions
}

fn revision(object: &Value) -> u64 {
    object["metadata"]["resourceVersion"].as_str().unwrap().parse().unwrap()
}

fn names(list: &Value) -> String {
    let items = list["items"].as_array().unwrap();
    items.iter().map(|item| item["metadata"]["name"].as_str().unwrap()).collect::<Vec<_>>().join("")
}

#[tokio::test]
async fn a_list_is_as_fresh_as_its_revision_asks() {
    let server = Server::new().await;
    let revisions = five(&server).await;
    let (third, last) = (revisions[2], revisions[4]);
    let cases = [
        ("", "abcde", last),
        ("?resourceVersion=0", "abcde", last),
        (&format!("?resourceVersion={third}"), "abcde", last),
        (&format!("?resourceVersion={third}&resourceVersionMatch=NotOlderThan"), "abcde", last),
        ("?resourceVersion=0&resourceVersionMatch=NotOlderThan", "abcde", last),
        (&format!("?resourceVersion={third}&resourceVersionMatch=Exact"), "abc", third),
        (&format!("?resourceVersion={last}&resourceVersionMatch=Exact"), "abcde", last),
        (&format!("?resourceVersion={third}&limit=2"), "ab", third),
        (&format!("?resourceVersion={third}&limit=4"), "abc", third),
        (&format!("?resourceVersion={third}&resourceVersionMatch=Exact&limit=2"), "ab", third),
        (
            &format!("?resourceVersion={third}&resourceVersionMatch=NotOlderThan&limit=2"),
            "ab",
            last,
        ),
        ("?resourceVersion=0&limit=2", "ab", last),
        ("?labelSelector=odd%3Dtrue", "ace", last),
        ("?labelSelector=odd!%3Dtrue&limit=1", "b", last),
        ("?fieldSelector=metadata.name%3Dc", "c", last),
    ];
    for (query, expected, at) in cases {
        let list = server.get(&format!("{MAPS}{query}")).await.ok();
        assert_eq!((names(&list).as_str(), revision(&list)), (expected, at), "{query}");
    }
}

#[tokio::test]
async fn revisions_that_make_no_sense_are_refused() {
    let server = Server::new().await;
    let last = *five(&server).await.last().unwrap();
    let cases = [
        ("?resourceVersion=x", 400, "Invalid value: \"x\""),
        (
            "?resourceVersionMatch=Exact",
            422,
            "resourceVersionMatch is forbidden unless resourceVersion is provided",
        ),
        (
            "?resourceVersion=0&resourceVersionMatch=Exact",
            422,
            "forbidden for resourceVersion \"0\"",
        ),
        (
            "?resourceVersion=5&resourceVersionMatch=Newest",
            422,
            "supported values: \"Exact\", \"NotOlderThan\"",
        ),
        ("?continue=rubbish", 400, "continue key is not valid"),
        ("?limit=x", 400, "x"),
        ("?labelSelector=a%3D%3D%3Db", 400, "unable to parse requirement: found '='"),
        (
            "?fieldSelector=spec.nothing%3Db",
            400,
            "\"spec.nothing\" is not a known field selector: only \"metadata.name\", \"metadata.namespace\"",
        ),
    ];
    for (query, code, message) in cases {
        let (found, _, said) = server.get(&format!("{MAPS}{query}")).await.refusal();
        assert!(found == code && said.contains(message), "{query}: {found} {said}");
    }
    let ahead = last + 1000;
    let answer = server.get(&format!("{MAPS}?resourceVersion={ahead}&timeout=100ms")).await;
    let (code, reason, message) = answer.refusal();
    assert_eq!((code, reason.as_str()), (504, "Timeout"));
    assert!(
        message.contains(&format!("Too large resource version: {ahead}, current: {last}")),
        "{message}"
    );
    assert_eq!(answer.json()["details"]["causes"][0]["reason"], "ResourceVersionTooLarge");
}

#[tokio::test]
async fn pages_are_of_one_moment() {
    let server = Server::new().await;
    let last = *five(&server).await.last().unwrap();
    let first = server.get(&format!("{MAPS}?limit=2")).await.ok();
    assert_eq!(
        (names(&first).as_str(), &first["metadata"]["remainingItemCount"]),
        ("ab", &json!(3))
    );
    // What happens between two pages does not show in the second.
    server.delete(&format!("{MAPS}/d"), &json!({})).await.ok();
    server.post(MAPS, &json!({"metadata": {"name": "cc"}})).await.ok();
    let token = first["metadata"]["continue"].as_str().unwrap();
    let second = server.get(&format!("{MAPS}?limit=2&continue={token}")).await.ok();
    assert_eq!((names(&second).as_str(), revision(&second)), ("cd", last));
    let token = second["metadata"]["continue"].as_str().unwrap();
    let third = server.get(&format!("{MAPS}?limit=2&continue={token}")).await.ok();
    assert_eq!((names(&third).as_str(), revision(&third)), ("e", last));
    assert!(
        third["metadata"]["continue"].is_null()
            && third["metadata"]["remainingItemCount"].is_null()
    );
    // With a selector, nobody counts what is left.
    let odd = server.get(&format!("{MAPS}?limit=1&labelSelector=odd%3Dtrue")).await.ok();
    assert!(
        odd["metadata"]["continue"].is_string() && odd["metadata"]["remainingItemCount"].is_null()
    );
    let both = server.get(&format!("{MAPS}?continue={token}&resourceVersion=5")).await;
    assert_eq!(both.code, StatusCode::BAD_REQUEST);
}

#[tokio::test]
async fn a_token_from_before_compaction_offers_another_one() {
    let server = Server::new().await;
    five(&server).await;
    let first = server.get(&format!("{MAPS}?limit=2")).await.ok();
    let token = first["metadata"]["continue"].as_str().unwrap().to_owned();
    let made = server.post(MAPS, &json!({"metadata": {"name": "cc"}})).await.ok();
    server.compact(revision(&made)).await;
    let answer = server.get(&format!("{MAPS}?limit=2&continue={token}")).await;
    let (code, reason, message) = answer.refusal();
    assert_eq!((code, reason.as_str()), (410, "Expired"));
    assert!(message.starts_with("The provided continue parameter is too old"), "{message}");
    // The refusal names a token that goes on behind the same key, at the newest revision.
    let token = answer.json()["metadata"]["continue"].as_str().unwrap().to_owned();
    let rest = server.get(&format!("{MAPS}?continue={token}")).await.ok();
    assert_eq!((names(&rest).as_str(), revision(&rest)), ("cccde", revision(&made)));
}

#[tokio::test]
async fn a_continue_token_expires_after_five_minutes() {
    let server = Server::new().await;
    let at = async |now_us: fn() -> i64, page: &Value| {
        let member = server.member(server.store.clone(), |config| config.now_us = now_us).await;
        let token = page["metadata"]["continue"].as_str().unwrap_or_default();
        member.get(&format!("/api/v1/namespaces?limit=1&continue={token}")).await.json()
    };
    let second = at(|| 299_000_000, &at(|| 0, &json!({})).await).await;
    let expired = at(|| 300_000_000, &second).await;
    assert_eq!(expired["code"], 410);
    assert_eq!(at(|| 300_000_000, &expired).await["items"][0]["metadata"]["name"], "kube-public");
}

#[tokio::test]
async fn a_nodes_pods_are_listed_now_in_pages_and_in_the_past() {
    let (server, pods) = (Server::new().await, "/api/v1/namespaces/default/pods");
    server
        .post(
            "/api/v1/namespaces/default/serviceaccounts",
            &json!({"metadata": {"name": "default"}}),
        )
        .await;
    for (name, node) in [("a", "n1"), ("b", "n10"), ("c", "n1"), ("d", "")] {
        let spec = json!({"nodeName": node, "containers": [{"name": "c", "image": "i"}]});
        let misleading = json!({"nodeName": if node == "n1" { "n10" } else { "n1" }});
        server
            .post(pods, &json!({"metadata": {"name": name, "labels": misleading}, "spec": spec}))
            .await
            .ok();
    }
    let list = async |path: &str, more: &str| {
        server.get(&format!("{path}?fieldSelector=spec.nodeName=n1{more}")).await.ok()
    };
    let first = list(pods, "&limit=1").await;
    let rest = format!("&continue={}", first["metadata"]["continue"].as_str().unwrap());
    assert_eq!([names(&first), names(&list(pods, &rest).await)], ["a", "c"]);
    server.delete(&format!("{pods}/c"), &json!({"gracePeriodSeconds": 0})).await.ok();
    server
        .post(
            &format!("{pods}/d/binding"),
            &json!({"metadata": {"name": "d"}, "target": {"name": "n1"}}),
        )
        .await
        .ok();
    assert_eq!(names(&list("/api/v1/pods", "").await), "ad");
    assert_eq!(names(&list("/api/v1/namespaces/kube-system/pods", "").await), "");
    assert_eq!(names(&list(pods, &rest).await), "c");
}

#[tokio::test(start_paused = true)]
async fn an_index_that_nobody_reads_lets_go_of_replaced_pods() {
    let (server, pods) = (Server::new().await, "/api/v1/namespaces/default/pods");
    server
        .post(
            "/api/v1/namespaces/default/serviceaccounts",
            &json!({"metadata": {"name": "default"}}),
        )
        .await;
    let spec = json!({"nodeName": "n1", "containers": [{"name": "c", "image": "i"}]});
    server.post(pods, &json!({"metadata": {"name": "a"}, "spec": spec})).await.ok();
    server.get(&format!("{pods}?fieldSelector=spec.nodeName=n1")).await.ok();
    let replaced = server.store.snapshot().get(b"/registry/core/pods/default/a").unwrap().clone();
    server.delete(&format!("{pods}/a"), &json!({"gracePeriodSeconds": 0})).await.ok();
    let holders = Arc::strong_count(&replaced);
    tokio::time::timeout(Duration::from_secs(3), server.api.clone().refresh_indexes())
        .await
        .unwrap_err();
    assert_eq!(Arc::strong_count(&replaced), holders - 1);
}

#[tokio::test]
async fn a_field_selector_that_kubernetes_lacks_is_refused() {
    let server = Server::new().await;
    let requests = "/apis/certificates.k8s.io/v1/podcertificaterequests";
    for (path, field, code) in [
        ("/apis/apps/v1/replicasets", "status.replicas", 400),
        ("/apis/apps/v1/replicasets", "metadata.namespace", 200),
        ("/api/v1/replicationcontrollers", "status.replicas", 200),
        (requests, "metadata.namespace", 400),
        (requests, "spec.nodeName", 200),
    ] {
        let answer = server.get(&format!("{path}?fieldSelector={field}%3D1")).await;
        assert_eq!(answer.code, code, "{path} {field}");
    }
}

#[tokio::test]
async fn aggregated_discovery_has_only_the_version_v2() {
    let server = Server::new().await;
    for (version, kind) in [("v2", "APIGroupDiscoveryList"), ("v2beta1", "APIGroupList")] {
        let accept = format!(
            "application/json;g=apidiscovery.k8s.io;v={version};as=APIGroupDiscoveryList,application/json"
        );
        let answer = server.send(http::Method::GET, "/apis", &[("accept", &accept)], "").await;
        assert_eq!(answer.ok()["kind"], kind);
    }
}
