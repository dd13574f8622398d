//! The history of objects: the list of changes, the API at a past moment, rights, bounds and
//! purges.

mod secrets;

use std::sync::Arc;
use std::time::Duration;

use api_json::{Value, json};
use api_rest::{Config, HistoryOptions};
use bytes::Bytes;
use http::Method;
use raft_state::store::Store;
use raft_state::{Keyring, Payload};
use tests_solo::TestKeyring;

use crate::server::{Server, Watch};

const HISTORY: &str = "/trireme/v1/history";
const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const MAP_A: &str = "namespace=default&resource=configmaps&name=a";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const MERGE: &str = "application/merge-patch+json";

impl Server {
    /// A leader over the same store, after a round of upkeep.
    async fn keeping(&self, change: impl FnOnce(&mut Config)) -> Self {
        let server = self.member(self.store.clone(), change).await;
        server.api.tend_history(true).await.unwrap();
        server
    }

    /// Creates or replaces a ConfigMap, and returns the revision.
    async fn set(&self, maps: &str, name: &str, value: &str) -> u64 {
        let map = json!({"metadata": {"name": name, "labels": {"v": value}}, "data": {"v": value}});
        let answer = self.put(&format!("{maps}/{name}"), &map).await;
        if answer.code == 404 {
            self.post(maps, &map).await.ok()
        } else {
            answer.ok()
        };
        self.store.snapshot().revision()
    }

    async fn changes(&self, query: &str) -> Vec<String> {
        summary(&self.get(&format!("{HISTORY}?{query}")).await.ok())
    }

    /// The ConfigMaps `a` and `b` at a moment, as `name=value`.
    async fn maps_at(&self, moment: impl std::fmt::Display, query: &str) -> Vec<String> {
        let list = self.get(&format!("/trireme/at/{moment}{MAPS}?{query}")).await.ok();
        let shown =
            |map: &Value| format!("{}={}", text(&map["metadata"]["name"]), text(&map["data"]["v"]));
        items(&list).iter().filter(|map| map["data"]["v"].is_string()).map(shown).collect()
    }

    /// Gives a user verbs on ConfigMaps and Namespaces, in a namespace or everywhere.
    async fn allow(&self, user: &str, verbs: &[&str], namespace: Option<&str>) {
        let rule =
            json!({"apiGroups": [""], "resources": ["configmaps", "namespaces"], "verbs": verbs});
        self.post(
            &format!("{RBAC}/clusterroles"),
            &json!({"metadata": {"name": user}, "rules": [rule]}),
        )
        .await
        .ok();
        let binding = json!({
            "metadata": {"name": user}, "roleRef": {"kind": "ClusterRole", "name": user},
            "subjects": [{"kind": "User", "name": user}],
        });
        let path = namespace.map_or("clusterrolebindings".to_owned(), |name| {
            format!("namespaces/{name}/rolebindings")
        });
        self.post(&format!("{RBAC}/{path}"), &binding).await.ok();
    }
}

async fn server() -> Server {
    Server::new().await.keeping(|_| {}).await
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(page: &Value) -> &[Value] {
    page["items"].as_array().expect("items")
}

fn summary(page: &Value) -> Vec<String> {
    items(page)
        .iter()
        .map(|item| format!("{} {}", text(&item["operation"]), text(&item["name"])))
        .collect()
}

#[tokio::test]
async fn changes_have_their_authors_and_both_versions() {
    let server = server().await;
    let created = server.set(MAPS, "a", "1").await;
    let headers = [("content-type", MERGE), ("user-agent", "kubectl/v1.37.2 (linux/amd64)")];
    let patched = server
        .send(Method::PATCH, &format!("{MAPS}/a"), &headers, r#"{"data":{"v":"2"}}"#)
        .await
        .ok();
    server.set(MAPS, "b", "1").await;
    server.delete(&format!("{MAPS}/a"), &json!({})).await.ok();

    let page = server.get(&format!("{HISTORY}?{MAP_A}&objects=true")).await.ok();
    assert_eq!(summary(&page), ["create a", "update a", "delete a"]);
    let [create, update, delete] = items(&page) else { unreachable!() };
    assert_eq!(text(&create["revision"]), created.to_string());
    assert_eq!((text(&update["user"]), text(&update["client"])), ("admin", "kubectl/v1.37.2"));
    assert_eq!(
        [&update["object"], &delete["previous"], &update["previous"]],
        [&patched, &patched, &create["object"]]
    );
    assert!(create["previous"].is_null() && delete["object"].is_null());
    assert!(items(&page).iter().all(|item| item["uid"] == patched["metadata"]["uid"]));

    assert_eq!(
        server.changes("namespace=default").await,
        ["create a", "update a", "create b", "delete a"]
    );
    assert_eq!(
        server.changes(&format!("since={}&until={}", created + 1, created + 2)).await,
        ["update a", "create b"]
    );
    for nothing in
        ["user=jane", "namespace=kube-system", "resource=secrets", "until=2001-01-01T00:00:00Z"]
    {
        assert_eq!(server.changes(nothing).await, [""; 0], "{nothing}");
    }
    let first = server.get(&format!("{HISTORY}?limit=3")).await.ok();
    let second =
        server.get(&format!("{HISTORY}?limit=3&continue={}", text(&first["continue"]))).await.ok();
    assert_eq!(
        (items(&first).len(), summary(&second), text(&second["continue"])),
        (3, vec!["delete a".into()], "")
    );
    assert!(
        items(&first)[0]["object"].is_null()
            && items(&first)[0]["uid"] == patched["metadata"]["uid"]
    );
}

#[tokio::test]
async fn pages_of_a_long_history_have_each_change_once() {
    let (server, mut written) = (server().await, Vec::new());
    for version in 0..700 {
        written.push(server.set(MAPS, "a", &version.to_string()).await);
    }
    for (first, last, limit) in
        [(0, 699, 5000), (0, 699, 500), (0, 699, 48), (16, 48, 7), (17, 544, 600), (698, 699, 1)]
    {
        let (mut found, mut next) = (Vec::new(), Some(String::new()));
        while let Some(from) = next {
            let range = format!(
                "since={}&until={}&limit={limit}&continue={from}",
                written[first], written[last]
            );
            let page = server.get(&format!("{HISTORY}?{MAP_A}&{range}")).await.ok();
            found.extend(
                items(&page).iter().map(|item| text(&item["revision"]).parse::<u64>().unwrap()),
            );
            next = Some(text(&page["continue"]).to_owned()).filter(|next| !next.is_empty());
        }
        assert_eq!(found, written[first..=last], "{first} to {last}, by {limit}");
    }
}

#[tokio::test]
async fn the_past_is_served_as_it_was() {
    let before = Server::new().await;
    before.set(MAPS, "old", "0").await;
    let server = before.keeping(|_| {}).await;
    let began = server.store.snapshot().revision();
    let one = server.set(MAPS, "a", "1").await;
    server.set(MAPS, "b", "1").await;
    let two = server.set(MAPS, "a", "2").await;
    let seen = server.get(MAPS).await.ok();
    server.delete(&format!("{MAPS}/a"), &json!({})).await.ok();
    server.set(MAPS, "b", "3").await;
    server.compact(server.store.snapshot().revision()).await;

    assert_eq!(server.get(&format!("/trireme/at/{two}{MAPS}")).await.ok(), seen);
    assert_eq!(server.maps_at(began, "").await, ["old=0"]);
    assert_eq!(server.maps_at(one, "").await, ["a=1", "old=0"]);
    assert_eq!(server.maps_at(two, "labelSelector=v%3D1").await, ["b=1"]);
    assert_eq!(server.maps_at("2999-01-01T00:00:00Z", "").await, ["b=3", "old=0"]);
    let first = server.get(&format!("/trireme/at/{two}{MAPS}?limit=1")).await.ok();
    let rest = format!("continue={}", text(&first["metadata"]["continue"]));
    assert_eq!(server.maps_at(two, &rest).await, ["b=1", "old=0"]);
    let table = [("accept", "application/json;as=Table;v=v1;g=meta.k8s.io")];
    let row =
        server.send(Method::GET, &format!("/trireme/at/{one}{MAPS}/a"), &table, "").await.ok();
    assert_eq!(row["rows"][0]["cells"][0], "a");

    for (method, path, code) in [
        (Method::GET, format!("/trireme/at/{began}{MAPS}/a"), 404),
        (Method::GET, format!("/trireme/at/{}{MAPS}", began - 1), 410),
        (Method::GET, format!("/trireme/at/2001-01-01T00:00:00Z{MAPS}"), 410),
        (Method::GET, format!("/trireme/at/999999{MAPS}"), 400),
        (Method::GET, format!("/trireme/at/noon{MAPS}"), 400),
        (Method::GET, format!("/trireme/at/{two}{MAPS}?continue=x"), 400),
        (Method::GET, format!("/trireme/at/{two}/api/v1/namespaces/default/pods/p/log"), 404),
        (Method::GET, format!("/trireme/at/{two}/apis/apps/v1"), 200),
        (Method::GET, format!("/trireme/at/{two}/version"), 200),
        (Method::DELETE, format!("/trireme/at/{two}{MAPS}/b"), 405),
        (Method::DELETE, format!("/trireme/at/{two}{HISTORY}?{MAP_A}"), 405),
        (Method::GET, format!("{HISTORY}?name=a"), 400),
        (Method::GET, format!("{HISTORY}?limit=-1"), 400),
        (Method::GET, format!("{HISTORY}?namespace=a%2Fb"), 400),
    ] {
        assert_eq!(server.send(method, &path, &[], "").await.code, code, "{path}");
    }
    let watch = server
        .open(Method::GET, &format!("/trireme/at/{two}{MAPS}?watch&timeoutSeconds=1"), &[], "")
        .await;
    server.set(MAPS, "b", "4").await;
    assert_eq!(Watch::of(watch.into_body(), Duration::from_secs(10)).next().await, None);
}

#[tokio::test]
async fn times_name_revisions_and_bound_the_history() {
    const DAY_US: i64 = 86_400_000_000;
    let first = Server::new().await.keeping(|config| config.now_us = || 10 * DAY_US).await;
    first.set(MAPS, "a", "1").await;
    let second = first.keeping(|config| config.now_us = || 12 * DAY_US).await;
    let two = second.set(MAPS, "a", "2").await;
    // A master whose clock is a little behind.
    second.keeping(|config| config.now_us = || 12 * DAY_US - 5000).await.set(MAPS, "a", "3").await;
    assert_eq!(second.maps_at("1970-01-12T23:59:59.999Z", "").await, ["a=1"]);
    assert_eq!(second.maps_at("1970-01-13T00:00:00Z", "").await, ["a=3"]);
    assert_eq!(second.changes("since=1970-01-13T00:00:00Z").await, ["update a", "update a"]);

    let later = second.keeping(|config| config.now_us = || 18 * DAY_US).await;
    assert_eq!(later.changes("").await, ["update a", "update a"]);
    assert_eq!(later.maps_at(two - 1, "").await, ["a=1"]);
    let small = later.keeping(|config| config.history.budget_bytes = 300).await;
    let page = small.get(HISTORY).await.ok();
    assert_eq!((items(&page).len(), text(&page["oldestRevision"])), (1, &*two.to_string()));
    assert_eq!(page["oldest"], "1970-01-13T00:00:00.000Z");
    let off = small.keeping(|config| config.history.keep = Duration::ZERO).await;
    assert_eq!(off.get(HISTORY).await.code, 503);
}

#[tokio::test]
async fn heartbeats_and_excluded_kinds_are_left_out() {
    let server = Server::new()
        .await
        .keeping(|config| config.history.excluded.push("configmaps".to_owned()))
        .await;
    let lease = json!({"metadata": {"name": "l"}});
    server.post("/apis/coordination.k8s.io/v1/namespaces/default/leases", &lease).await.ok();
    let excluded = server.set(MAPS, "a", "1").await;
    server.post("/api/v1/nodes", &json!({"metadata": {"name": "n"}})).await.ok();
    for (status, second) in [("True", 1), ("True", 2), ("False", 3)] {
        let ready = json!({"type": "Ready", "status": status, "lastHeartbeatTime": format!("2030-01-01T00:00:0{second}Z")});
        server
            .patch("/api/v1/nodes/n/status", MERGE, &json!({"status": {"conditions": [ready]}}))
            .await
            .ok();
    }
    assert_eq!(server.changes("").await, ["create n", "update n", "update n"]);
    assert_eq!(server.maps_at(excluded, "").await, [""; 0]);

    let server = server.keeping(|config| config.history = HistoryOptions::default()).await;
    let two = server.set(MAPS, "a", "2").await;
    assert_eq!(server.maps_at(two - 1, "").await, ["a=1"]);
    assert_eq!(server.get(&format!("/trireme/at/{excluded}{MAPS}")).await.code, 410);
}

#[tokio::test]
async fn the_past_needs_both_verbs_and_the_same_namespace() {
    let (server, shop) = (server().await, "/api/v1/namespaces/shop");
    let maps = format!("{shop}/configmaps");
    let create = async || {
        server.post("/api/v1/namespaces", &json!({"metadata": {"name": "shop"}})).await.ok()
    };
    create().await;
    let earlier = server.set(&maps, "a", "earlier").await;
    server.delete(&format!("{maps}/a"), &json!({})).await.ok();
    let mut ending = server.delete(shop, &json!({})).await.ok();
    ending["spec"]["finalizers"] = json!([]);
    server.put(&format!("{shop}/finalize"), &ending).await.ok();
    create().await;
    let now = server.set(&maps, "a", "now").await;
    server.allow("tenant", &["get", "list", "history", "purge"], Some("shop")).await;
    server.allow("getter", &["get", "history"], Some("shop")).await;
    server.allow("reader", &["get", "list"], None).await;
    server.allow("blind", &["history"], None).await;
    server.allow("auditor", &["list", "history"], None).await;

    let one = format!("{HISTORY}?namespace=shop&resource=configmaps&name=a");
    let users = ["tenant", "getter", "reader", "blind", "auditor"];
    for (method, path, expected) in [
        (Method::GET, one.clone(), [200, 200, 403, 403, 200]),
        (
            Method::GET,
            format!("{HISTORY}?namespace=shop&resource=configmaps"),
            [200, 403, 403, 403, 200],
        ),
        (Method::GET, format!("{HISTORY}?group=core&resource=secrets"), [403; 5]),
        (Method::GET, format!("/trireme/at/{now}{maps}"), [200, 403, 403, 403, 200]),
        (Method::GET, format!("/trireme/at/{now}{maps}/a"), [200, 200, 403, 403, 403]),
        (Method::GET, format!("/trireme/at/{earlier}{maps}"), [403, 403, 403, 403, 200]),
        (Method::DELETE, one.clone(), [403; 5]),
    ] {
        for (user, code) in users.into_iter().zip(expected) {
            assert_eq!(
                server.as_user(Some(user), method.clone(), &path).await.code,
                code,
                "{user}: {method} {path}"
            );
        }
        assert_eq!(server.as_user(None, method, &path).await.code, 401, "{path}");
    }
    let seen = async |user, query| {
        summary(&server.as_user(Some(user), Method::GET, &format!("{HISTORY}?{query}")).await.ok())
    };
    for query in ["", "namespace=shop"] {
        assert_eq!(seen("tenant", query).await, ["create shop", "create a"]);
        assert_eq!(seen("reader", query).await, [""; 0]);
    }
    assert_eq!(seen("getter", "namespace=shop").await, ["create shop"]);
    assert_eq!(
        seen("auditor", "namespace=shop&resource=configmaps").await,
        ["create a", "delete a", "create a"]
    );
    for count in 0..40 {
        server.set(&maps, "a", &count.to_string()).await;
    }
    let hidden = server
        .as_user(Some("reader"), Method::GET, &format!("{HISTORY}?user=admin&limit=1"))
        .await
        .ok();
    assert_eq!(text(&hidden["continue"]), "", "a page does not end at a hidden change");
}

#[tokio::test]
async fn a_purge_drops_the_past_of_one_object() {
    let server = server().await;
    let first = server.set(MAPS, "a", "1").await;
    server.set(MAPS, "b", "1").await;
    let last = server.set(MAPS, "a", "2").await;
    let purge = async || {
        server.delete(&format!("{HISTORY}?{MAP_A}"), &json!({})).await.ok()["purged"].as_u64()
    };
    assert_eq!((purge().await, purge().await), (Some(2), Some(0)));
    assert_eq!(server.changes("").await, ["create b"]);
    assert_eq!(server.maps_at(first + 1, "").await, ["b=1"]);
    server.set(MAPS, "a", "3").await;
    assert_eq!(server.maps_at(last, "").await, ["a=2", "b=1"]);
    assert_eq!(server.changes(MAP_A).await, ["update a"]);

    let excluding =
        server.keeping(|config| config.history.excluded.push("configmaps".to_owned())).await;
    excluding.set(MAPS, "a", "4").await;
    assert_eq!(purge().await, Some(1), "what cannot be read any longer is still on the disk");
}

#[tokio::test]
async fn a_secret_under_a_removed_key_is_said_to_be_gone() {
    struct Removed;
    impl Keyring for Removed {
        fn open(&self, _: &[u8], _: u32, _: &[u8; 12], _: &[u8]) -> Option<Bytes> {
            None
        }
        fn seal(&self, key: &[u8], json: &[u8], splice_at: u32) -> Payload {
            TestKeyring.seal(key, json, splice_at)
        }
    }
    let (server, secrets) = (server().await, "/api/v1/namespaces/default/secrets");
    let secret = server
        .post(secrets, &json!({"metadata": {"name": "s"}, "stringData": {"k": "v"}}))
        .await
        .ok();
    server.delete(&format!("{secrets}/s"), &json!({})).await.ok();
    let past = format!("/trireme/at/{}{secrets}", text(&secret["metadata"]["resourceVersion"]));
    assert_eq!(server.get(&format!("{past}/s")).await.ok(), secret);

    let server = server.keeping(|config| config.keyring = Arc::new(Removed)).await;
    assert_eq!(server.get(&format!("{past}/s")).await.code, 410);
    let list = server.get(&past).await;
    assert!(items(&list.ok()).is_empty() && list.headers.contains_key("warning"));
    let page = server.get(&format!("{HISTORY}?objects=true")).await.ok();
    assert_eq!(
        items(&page).iter().map(|item| item["unreadable"].as_bool()).collect::<Vec<_>>(),
        [Some(true); 2]
    );
}

#[tokio::test]
async fn a_deleted_custom_kind_is_served_in_its_past() {
    let (server, crds) =
        (server().await, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions");
    let (names, widgets) =
        (json!({"plural": "widgets", "kind": "Widget"}), "/apis/example.com/v1/widgets");
    let version = json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}});
    let spec =
        json!({"group": "example.com", "scope": "Cluster", "names": names, "versions": [version]});
    let crd = server
        .post(crds, &json!({"metadata": {"name": "widgets.example.com"}, "spec": spec}))
        .await
        .ok();
    let status = json!({"acceptedNames": crd["spec"]["names"], "conditions": [{"type": "Established", "status": "True"}]});
    let crd = format!("{crds}/widgets.example.com");
    server.patch(&format!("{crd}/status"), MERGE, &json!({"status": status})).await.ok();
    let widget =
        json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w"}});
    let widget = server.post(widgets, &widget).await.ok();
    server.delete(&format!("{widgets}/w"), &json!({})).await.ok();
    server.delete(&crd, &json!({})).await.ok();
    server.patch(&crd, MERGE, &json!({"metadata": {"finalizers": null}})).await.ok();
    assert_eq!(server.get(widgets).await.code, 404);

    let past = format!("/trireme/at/{}", text(&widget["metadata"]["resourceVersion"]));
    assert_eq!(items(&server.get(&format!("{past}{widgets}")).await.ok()), [widget]);
    assert_eq!(
        server.get(&format!("{past}/apis/example.com/v1")).await.ok()["resources"][0]["name"],
        "widgets"
    );
    assert_eq!(
        server.changes("group=example.com&resource=widgets&name=w").await,
        ["create w", "delete w"]
    );
}

#[tokio::test]
async fn a_flood_over_many_namespaces_spares_the_others() {
    const BUDGET_BYTES: usize = 400_000;
    // One user's flood also spares a namespace that is larger than each of the flood's.
    for (users, victim_bytes) in [(1, 60_000), (20, 6000)] {
        let server = server().await;
        let value = "v".repeat(victim_bytes);
        server
            .post(MAPS, &json!({"metadata": {"name": "a"}, "data": {"v": value.as_str()}}))
            .await
            .ok();
        let moment = server.store.snapshot().revision();
        server.delete(&format!("{MAPS}/a"), &json!({})).await.ok();
        let busy =
            json!({"metadata": {"name": "busy"}, "data": {"v": "x".repeat(10_000)}}).to_string();
        for number in 0..60 {
            let namespace = format!("flood-{}", number % 20);
            if number < 20 {
                server
                    .post("/api/v1/namespaces", &json!({"metadata": {"name": namespace.as_str()}}))
                    .await
                    .ok();
            }
            let user = format!("user-{}", number % users);
            let headers = [
                ("content-type", "application/json"),
                ("impersonate-user", user.as_str()),
                ("impersonate-group", "system:masters"),
            ];
            let maps = format!("/api/v1/namespaces/{namespace}/configmaps");
            server.send(Method::POST, &maps, &headers, busy.clone()).await.ok();
            server.send(Method::DELETE, &format!("{maps}/busy"), &headers, "{}").await.ok();
        }
        let server =
            server.keeping(|config| config.history.budget_bytes = BUDGET_BYTES as u64).await;
        assert_eq!(server.changes(MAP_A).await, ["create a", "delete a"], "{users} users");
        assert_eq!(server.maps_at(moment, "").await, [format!("a={value}")]);
        let left = server
            .changes("resource=configmaps")
            .await
            .iter()
            .filter(|it| *it == "delete busy")
            .count();
        assert!((1..BUDGET_BYTES * 3 / 4).contains(&(left * 10_000)), "{users} users: {left}");
    }
}
