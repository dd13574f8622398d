//! Watches: initial events, selectors, bookmarks, end.

use api_json::{Value, json};
use http::Method;
use raft_state::store::Store;
use raft_state::txn::{Op, Put};
use raft_state::{Command, Txn};

use crate::server::{Server, Watch};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

async fn make(server: &Server, name: &str) -> u64 {
    let made =
        server.post(MAPS, &json!({"metadata": {"name": name}, "data": {"k": "1"}})).await.ok();
    made["metadata"]["resourceVersion"].as_str().unwrap().parse().unwrap()
}

#[tokio::test]
async fn a_watch_goes_on_from_its_revision() {
    let server = Server::new().await;
    let first = make(&server, "a").await;
    make(&server, "b").await;
    let mut watch = server.watch(&format!("{MAPS}?watch=true&resourceVersion={first}")).await;
    server
        .patch(&format!("{MAPS}/a"), "application/merge-patch+json", &json!({"data": {"k": "2"}}))
        .await
        .ok();
    server.delete(&format!("{MAPS}/b"), &json!({})).await.ok();
    assert_eq!(watch.names(3).await, ["ADDED b", "MODIFIED a", "DELETED b"]);
}

#[tokio::test]
async fn without_a_revision_it_begins_with_what_is_there() {
    let server = Server::new().await;
    make(&server, "a").await;
    make(&server, "b").await;
    for query in ["?watch=true", "?watch=1&resourceVersion=0", "?watch=true&resourceVersion="] {
        let mut watch = server.watch(&format!("{MAPS}{query}")).await;
        assert_eq!(watch.names(2).await, ["ADDED a", "ADDED b"], "{query}");
    }
    let mut one = server.watch(&format!("{MAPS}?watch=true&fieldSelector=metadata.name%3Db")).await;
    assert_eq!(one.names(1).await, ["ADDED b"]);
    let mut old = server.watch("/api/v1/watch/namespaces/default/configmaps/a").await;
    assert_eq!(old.names(1).await, ["ADDED a"]);
}

#[tokio::test]
async fn initial_events_end_with_a_bookmark() {
    let server = Server::new().await;
    make(&server, "a").await;
    let last = make(&server, "b").await;
    let initial = "watch=true&sendInitialEvents=true&allowWatchBookmarks=true&resourceVersionMatch=NotOlderThan";
    let mut watch = server.watch(&format!("{MAPS}?{initial}")).await;
    assert_eq!(watch.names(2).await, ["ADDED a", "ADDED b"]);
    let bookmark = watch.next().await.unwrap();
    assert_eq!(bookmark["type"], "BOOKMARK");
    assert_eq!(bookmark["object"]["metadata"]["annotations"]["k8s.io/initial-events-end"], "true");
    assert_eq!(bookmark["object"]["metadata"]["resourceVersion"], last.to_string());
    make(&server, "c").await;
    assert_eq!(watch.names(1).await, ["ADDED c"]);

    let mut silent = server
        .watch(&format!(
            "{MAPS}?watch=true&sendInitialEvents=false&resourceVersionMatch=NotOlderThan"
        ))
        .await;
    make(&server, "d").await;
    assert_eq!(silent.names(1).await, ["ADDED d"]);

    for (query, message) in [
        ("watch=true&sendInitialEvents=true&allowWatchBookmarks=true", "resourceVersionMatch"),
        (
            "watch=true&resourceVersionMatch=NotOlderThan&resourceVersion=1",
            "resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided",
        ),
        ("sendInitialEvents=true", "sendInitialEvents is forbidden for list"),
    ] {
        let (code, _, said) = server.get(&format!("{MAPS}?{query}")).await.refusal();
        assert!(code == 422 && said.contains(message), "{query}: {code} {said}");
    }
}

#[tokio::test]
async fn a_revision_that_is_gone_ends_the_watch_with_410() {
    let server = Server::new().await;
    let first = make(&server, "a").await;
    let last = make(&server, "b").await;
    server.compact(last).await;
    let mut watch = server.watch(&format!("{MAPS}?watch=true&resourceVersion={}", first - 1)).await;
    let event = watch.next().await.unwrap();
    assert_eq!((&event["type"], &event["object"]["code"]), (&json!("ERROR"), &json!(410)));
    assert_eq!(event["object"]["reason"], "Expired");
    assert!(event["object"]["message"].as_str().unwrap().starts_with("too old resource version"));
    assert!(watch.next().await.is_none());
}

#[tokio::test]
async fn an_object_enters_and_leaves_a_selection() {
    let server = Server::new().await;
    let begun = make(&server, "a").await;
    let mut watch = server
        .watch(&format!("{MAPS}?watch=true&resourceVersion={begun}&labelSelector=tier%3Dfront"))
        .await;
    let label = |value: Value| json!({"metadata": {"labels": {"tier": value}}});
    for value in [json!("front"), json!("front"), json!("back"), json!("middle")] {
        server
            .patch(&format!("{MAPS}/a"), "application/merge-patch+json", &label(value))
            .await
            .ok();
    }
    server
        .patch(&format!("{MAPS}/a"), "application/merge-patch+json", &json!({"data": {"k": "3"}}))
        .await
        .ok();
    let back = server
        .patch(&format!("{MAPS}/a"), "application/merge-patch+json", &label(json!("front")))
        .await
        .ok();
    assert_eq!(watch.names(2).await, ["ADDED a", "DELETED a"]);
    let event = watch.next().await.unwrap();
    assert_eq!(event["type"], "ADDED");
    assert_eq!(event["object"]["metadata"]["resourceVersion"], back["metadata"]["resourceVersion"]);
}

#[tokio::test(start_paused = true)]
async fn bookmarks_come_each_minute_and_the_end_when_it_is_due() {
    let server = Server::new().await;
    let begun = make(&server, "a").await;
    make(&server, "b").await;
    let path = format!(
        "{MAPS}?watch=true&resourceVersion={begun}&allowWatchBookmarks=true&timeoutSeconds=100&fieldSelector=metadata.name%3Da"
    );
    let response = server.open(Method::GET, &path, &[], "").await;
    let mut watch = Watch::of(response.into_body(), std::time::Duration::from_secs(200));
    let mut revisions = Vec::new();
    while let Some(event) = watch.next().await {
        assert_eq!(event["type"], "BOOKMARK");
        revisions.push(
            event["object"]["metadata"]["resourceVersion"]
                .as_str()
                .unwrap()
                .parse::<u64>()
                .unwrap(),
        );
    }
    assert_eq!(revisions, [begun + 1, begun + 1], "one after a minute, one at the end");
}

#[tokio::test]
async fn a_watch_of_a_node_gets_its_own_pods() {
    const PODS: &str = "/api/v1/namespaces/default/pods";
    let server = Server::new().await;
    server
        .post(
            "/api/v1/namespaces/default/serviceaccounts",
            &json!({"metadata": {"name": "default"}}),
        )
        .await
        .ok();
    let pod = |name: &str, node: &str| json!({"metadata": {"name": name}, "spec": {"nodeName": node, "containers": [{"name": "c", "image": "i"}]}});
    let of_node =
        |node: &str| format!("/api/v1/pods?watch=true&fieldSelector=spec.nodeName%3D{node}");
    let (mut one, mut two) =
        (server.watch(&of_node("one")).await, server.watch(&of_node("two")).await);
    for (name, node) in [("a", "one"), ("b", "two"), ("c", "")] {
        server.post(PODS, &pod(name, node)).await.ok();
    }
    assert_eq!(one.names(1).await, ["ADDED a"]);
    assert_eq!(two.names(1).await, ["ADDED b"]);
    server
        .post(
            &format!("{PODS}/c/binding"),
            &json!({"metadata": {"name": "c"}, "target": {"name": "two"}}),
        )
        .await
        .ok();
    server.post(PODS, &pod("d", "one")).await.ok();
    assert_eq!(one.names(1).await, ["ADDED d"]);
    assert_eq!(two.names(1).await, ["ADDED c"]);
}

#[tokio::test]
async fn a_watch_of_a_name_loses_nothing_while_it_is_not_read() {
    let server = Server::new().await;
    let first = make(&server, "a").await;
    let path = format!("{MAPS}?watch=true&fieldSelector=metadata.name%3Da&resourceVersion={first}");
    let mut watch = server.watch(&path).await;
    for (round, changes) in [1, 1, 600, 1, 1, 3].into_iter().enumerate() {
        make(&server, &format!("other-{round}")).await;
        for change in 0..changes {
            let patch = json!({"data": {"k": format!("{round}.{change}")}});
            server.patch(&format!("{MAPS}/a"), "application/merge-patch+json", &patch).await.ok();
            tokio::task::yield_now().await;
        }
        for change in 0..changes {
            assert_eq!(
                watch.next().await.unwrap()["object"]["data"]["k"],
                format!("{round}.{change}")
            );
        }
    }
    assert_eq!(server.watch(&path).await.next().await.unwrap()["object"]["data"]["k"], "0.0");
    server.delete(&format!("{MAPS}/a"), &json!({})).await.ok();
    assert_eq!(watch.names(1).await, ["DELETED a"]);
}

#[tokio::test]
async fn a_watch_of_a_namespace_loses_no_large_event() {
    const OTHERS: &str = "/api/v1/namespaces/kube-system/configmaps";
    let server = Server::new().await;
    let first = make(&server, "a").await;
    let mut watch = server.watch(&format!("{MAPS}?watch=true&resourceVersion={first}")).await;
    for (round, bytes) in [1, 1, 100_000, 1, 300_000, 1, 1].into_iter().enumerate() {
        let names = [0, 1, 2].map(|number| format!("m{round}-{number}"));
        for name in &names {
            for collection in [OTHERS, MAPS] {
                server
                    .post(
                        collection,
                        &json!({"metadata": {"name": name}, "data": {"k": "x".repeat(bytes)}}),
                    )
                    .await
                    .ok();
                tokio::task::yield_now().await;
            }
        }
        assert_eq!(watch.names(3).await, names.map(|name| format!("ADDED {name}")));
    }
    server.delete(&format!("{MAPS}/a"), &json!({})).await.ok();
    assert_eq!(watch.names(1).await, ["DELETED a"]);
}

#[tokio::test]
async fn an_indexed_watch_survives_full_queues_and_split_revisions() {
    let server = Server::new().await;
    let first = make(&server, "other").await;
    let path = format!(
        "/api/v1/configmaps?watch=true&fieldSelector=metadata.name%3Da&resourceVersion={first}"
    );
    let mut watch = server.watch(&path).await;
    let mut count = 0;
    // Installed revisions are read from disk, and the large ones in parts. Without its own name,
    // the watch has nothing to read.
    for (revisions, keys, names) in
        [(1, 1, "a"), (100, 1, "abb"), (2, 4100, "ab"), (3, 1, "b"), (2, 2100, "b"), (5, 1, "ba")]
    {
        let mut expected = Vec::new();
        for _ in 0..revisions {
            let put = |number: usize| {
                let name = &names[number % names.len()..][..1];
                let object = json!({"metadata": {"name": name, "namespace": format!("n{number}")}});
                if name == "a" {
                    expected.push(format!("n{number}"));
                }
                let key = format!("/registry/core/configmaps/n{number}/{name}").into();
                Op::Put(Put {
                    key,
                    value: Some(object.to_string().into()),
                    lease: Some(0),
                    want_previous: false,
                })
            };
            let then = (count..count + keys).map(put).collect();
            server.store.install(vec![Command::EtcdTxn(Txn { then, ..Txn::default() })]);
            count += keys;
        }
        // The dispatcher yields after each large batch.
        for _ in 0..20 {
            tokio::task::yield_now().await;
        }
        for namespace in expected {
            assert_eq!(watch.next().await.unwrap()["object"]["metadata"]["namespace"], namespace);
        }
        // This would end a watch that has left the index.
        server.compact(server.store.snapshot().revision()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_sleeping_watch_outlives_a_compaction_and_gets_bookmarks() {
    for selection in [
        "namespaces/kube-system/configmaps?",
        "namespaces/kube-system/configmaps?fieldSelector=metadata.name%3Da&",
        "configmaps?fieldSelector=metadata.namespace%3Dkube-system&",
        "configmaps?fieldSelector=metadata.name%3Da&",
    ] {
        let server = Server::new().await;
        let first = make(&server, "first").await;
        let path = format!(
            "/api/v1/{selection}watch=true&allowWatchBookmarks=true&resourceVersion={first}"
        );
        let response = server.open(Method::GET, &path, &[], "").await;
        let mut watch = Watch::of(response.into_body(), std::time::Duration::from_secs(200));
        let write_others = async {
            for number in 0..300 {
                make(&server, &format!("other-{number}")).await;
                tokio::task::yield_now().await;
            }
            server
                .post("/api/v1/namespaces/default/secrets", &json!({"metadata": {"name": "a"}}))
                .await
                .ok();
            let last = server.store.snapshot().revision();
            server.store.drop_old();
            server.store.drop_old();
            server.compact(last).await;
            server.store.watch_cache().report_progress();
            last
        };
        let (bookmark, last) = tokio::join!(watch.next(), write_others);
        assert_eq!(
            bookmark.unwrap()["object"]["metadata"]["resourceVersion"],
            last.to_string(),
            "{selection}"
        );
        server
            .post("/api/v1/namespaces/kube-system/configmaps", &json!({"metadata": {"name": "a"}}))
            .await
            .ok();
        assert_eq!(watch.names(1).await, ["ADDED a"], "{selection}");
    }
}
