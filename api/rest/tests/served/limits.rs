//! What one request, and one tenant, can take of a master.

use std::sync::Arc;
use std::time::Duration;

use api_json::{Value, json};
use api_memory::{Pool, PoolSize};
use api_rest::Identity;
use axum::body::Body;
use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream};
use http::{Method, Request, Response, StatusCode};
use http_body_util::BodyExt;
use tower::ServiceExt;

use crate::server::{Server, Watch};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const POOL_BYTES: usize = 48 << 20;
const REVIEWS: &str = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";

/// A server at which the group `tenants` may do everything.
async fn with_tenants() -> Server {
    let server = Server::new().await;
    let role = json!({"metadata": {"name": "all"}, "rules": [{"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}]});
    let binding = json!({"metadata": {"name": "all"}, "roleRef": {"kind": "ClusterRole", "name": "all"},
        "subjects": [{"kind": "Group", "name": "tenants"}]});
    server.post("/apis/rbac.authorization.k8s.io/v1/clusterroles", &role).await.ok();
    server.post("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", &binding).await.ok();
    server
}

/// The same with the pool of a master of 256 MiB.
async fn small_master() -> (Server, Arc<Pool>) {
    let pool = Arc::<Pool>::default();
    pool.resize(PoolSize::of(POOL_BYTES));
    let server = with_tenants().await;
    (server.member(server.store.clone(), |config| config.memory = pool.clone()).await, pool)
}

/// Reads a response as a connection does, which keeps no chunk.
async fn read(response: Response<Body>, pool: &Pool) -> Vec<u8> {
    let mut chunks = response.into_body().into_data_stream();
    let mut whole = Vec::new();
    while let Some(chunk) = chunks.next().await {
        tokio::task::yield_now().await;
        assert!(pool.used_bytes() <= POOL_BYTES);
        whole.extend_from_slice(&chunk.unwrap());
    }
    whole
}

fn ask(
    server: &Server,
    user: &str,
    method: Method,
    path: &str,
    body: Body,
) -> impl Future<Output = Response<Body>> + use<> {
    let mut request = Request::builder().method(method).uri(path).body(body).unwrap();
    request.extensions_mut().insert(Identity::new(user, vec!["tenants".to_owned()]));
    let answer = server.api.clone().router().oneshot(request);
    async { answer.await.unwrap() }
}

async fn code_of(server: &Server, user: &str) -> u16 {
    ask(server, user, Method::GET, "/api/v1/namespaces/default", Body::empty())
        .await
        .status()
        .as_u16()
}

fn unfinished(bytes: Bytes) -> Body {
    Body::from_stream(stream::iter([Ok::<_, std::io::Error>(bytes)]).chain(stream::pending()))
}

fn large_map(name: &str) -> Value {
    json!({"metadata": {"name": name}, "data": {"a": "x".repeat(1_000_000)}})
}

#[tokio::test]
async fn the_largest_times_are_refused_or_cut() {
    let server = Server::new().await;
    assert_eq!(
        server.get("/api?timeout=10000000000000000000s10000000000000000000s").await.code,
        400
    );
    let mut watch =
        server.watch(&format!("/api/v1/namespaces?watch=1&timeoutSeconds={}", u64::MAX)).await;
    assert_eq!(watch.names(1).await, ["ADDED default"]);
    let pod = json!({"metadata": {"name": "p"}, "spec": {"nodeName": "n", "containers": [{"name": "c", "image": "i"}]}});
    server
        .post(
            "/api/v1/namespaces/default/serviceaccounts",
            &json!({"metadata": {"name": "default"}}),
        )
        .await
        .ok();
    server.post("/api/v1/namespaces/default/pods", &pod).await.ok();
    let deleted = server
        .delete("/api/v1/namespaces/default/pods/p", &json!({"gracePeriodSeconds": i64::MAX}))
        .await
        .ok();
    let end = deleted["metadata"]["deletionTimestamp"].as_str().unwrap();
    assert!(("2300".."2500").contains(&end), "{end}");
}

#[tokio::test]
async fn bodies_of_subresources_are_checked_by_their_schema() {
    let server = Server::new().await;
    server
        .post("/api/v1/namespaces/default/serviceaccounts", &json!({"metadata": {"name": "a"}}))
        .await
        .ok();
    for (method, path, body) in [
        (Method::POST, "serviceaccounts/a/token", json!({"spec": 1})),
        (Method::POST, "serviceaccounts/a/token", json!({"metadata": []})),
        (Method::POST, "serviceaccounts/a/token", json!({"spec": {"audiences": [1]}})),
        (Method::POST, "serviceaccounts/a/token", json!([])),
        (Method::POST, "pods/a/binding", json!({"metadata": {"name": "a"}, "target": "n"})),
        (Method::POST, "pods/a/eviction", json!({"metadata": {"name": "a"}, "deleteOptions": 1})),
        (Method::PUT, "finalize", json!({"spec": {"finalizers": [1]}})),
    ] {
        let answer = server
            .send(method, &format!("/api/v1/namespaces/default/{path}"), &[], body.to_string())
            .await;
        assert_eq!(answer.refusal().1, "BadRequest", "{path} {body}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_that_never_ends_gets_a_timeout() {
    let server = with_tenants().await;
    let answer = ask(
        &server,
        "jane",
        Method::POST,
        &format!("{REVIEWS}?timeout=2s"),
        unfinished("{".into()),
    )
    .await;
    assert_eq!(answer.status(), StatusCode::GATEWAY_TIMEOUT);
}

#[tokio::test]
async fn unfinished_bodies_use_up_their_tenants_allowance_only() {
    let server = with_tenants().await;
    let server = server
        .member(server.store.clone(), |config| config.request_timeout = Duration::from_secs(600))
        .await;
    let (account, piece) =
        (|name| format!("system:serviceaccount:shop:{name}"), Bytes::from(vec![b' '; 2 << 20]));
    let create = async |user: &str, bytes| {
        let map = json!({"metadata": {"generateName": "m"}, "data": {"a": "x".repeat(bytes)}});
        ask(&server, user, Method::POST, MAPS, map.to_string().into()).await.status().as_u16()
    };
    let mut open = Vec::new();
    // Each leaves a quarter of what it finds of the 128 MiB, so the last one is smaller.
    for bytes in [2 << 20; 63].into_iter().chain([3 << 19]) {
        assert_eq!(create(&account("b"), 100_000).await, 201);
        let mut request = Box::pin(ask(
            &server,
            &account("a"),
            Method::POST,
            REVIEWS,
            unfinished(piece.slice(..bytes)),
        ));
        assert!(futures::poll!(&mut request).is_pending());
        open.push(request);
    }
    assert_eq!(create(&account("b"), 500_000).await, 429);
    assert_eq!(create(&account("b"), 100).await, 201, "small requests have a reserve");
    assert_eq!(create("jane", 500_000).await, 201);
    drop(open);
    assert_eq!(create(&account("b"), 500_000).await, 201);
}

#[tokio::test]
async fn a_tenants_open_watches_are_bounded() {
    let (server, path) = (with_tenants().await, format!("{MAPS}?watch=1"));
    let mut open = Vec::new();
    for _ in 0..5000 {
        open.push(ask(&server, "jane", Method::GET, &path, Body::empty()).await);
    }
    assert!(open.iter().all(|watch| watch.status() == StatusCode::OK));
    assert_eq!((code_of(&server, "jane").await, code_of(&server, "john").await), (429, 200));
    open.pop();
    assert_eq!(code_of(&server, "jane").await, 200);
}

#[tokio::test]
async fn chunks_count_until_the_client_has_them() {
    let (server, path) = (with_tenants().await, format!("{MAPS}?watch=1"));
    server.post(MAPS, &large_map("large")).await.ok();
    let mut unsent = Vec::new();
    let mut waiting = loop {
        let mut watch = ask(&server, "jane", Method::GET, &path, Body::empty()).await;
        let Some(piece) = watch.frame().now_or_never() else { break watch };
        unsent.push(piece);
        assert!(unsent.len() < 140, "128 MiB are 135 of these");
    };
    assert!(unsent.len() > 130, "{}", unsent.len());
    assert_eq!(code_of(&server, "jane").await, 200);
    assert!(
        ask(&server, "john", Method::GET, &path, Body::empty())
            .await
            .frame()
            .await
            .unwrap()
            .is_ok()
    );
    drop(unsent);
    assert!(waiting.frame().await.unwrap().is_ok());
}

#[tokio::test(start_paused = true)]
async fn lists_that_exceed_the_pool_together_are_all_whole() {
    let (server, pool) = small_master().await;
    for name in ["a", "b"] {
        server.post(MAPS, &large_map(name)).await.ok();
    }
    let expected = server.get(MAPS).await.body;
    let list = async |_| {
        read(ask(&server, "jane", Method::GET, MAPS, Body::empty()).await, &pool).await == expected
    };
    assert!(
        futures::future::join_all((0..100).map(list)).await.into_iter().all(|is_whole| is_whole)
    );
    drop(expected);
    assert_eq!(pool.used_bytes(), 0);
}

#[tokio::test(start_paused = true)]
async fn old_versions_are_paged_by_their_bytes() {
    let (server, pool) = small_master().await;
    let names: Vec<_> = (10..30).map(|number| format!("m{number}")).collect();
    let mut revision = String::new();
    for name in &names {
        revision = server.post(MAPS, &large_map(name)).await.ok()["metadata"]["resourceVersion"]
            .as_str()
            .unwrap()
            .into();
    }
    let deleted =
        read(ask(&server, "jane", Method::DELETE, MAPS, Body::empty()).await, &pool).await;
    assert_eq!(
        api_json::from_slice::<Value>(&deleted).unwrap()["items"].as_array().unwrap().len(),
        names.len()
    );
    server.post(MAPS, &large_map("m25-later")).await.ok();
    (0..2).for_each(|_| server.store.drop_old());

    let exact = format!("resourceVersionMatch=Exact&resourceVersion={revision}");
    assert_eq!(
        ask(&server, "jane", Method::GET, &format!("{MAPS}?{exact}"), Body::empty()).await.status(),
        413
    );
    for (selector, expected) in [("", &names[..]), ("metadata.name%3Dm29", &names[19..])] {
        let mut listed = Vec::new();
        let mut next = Some(exact.clone());
        while let Some(query) = next {
            let path = format!("{MAPS}?limit=500&fieldSelector={selector}&{query}");
            let page =
                read(ask(&server, "jane", Method::GET, &path, Body::empty()).await, &pool).await;
            assert!(page.len() < 8 << 20);
            let page: Value = api_json::from_slice(&page).unwrap();
            let items = page["items"].as_array().unwrap().iter();
            listed.extend(items.map(|item| item["metadata"]["name"].as_str().unwrap().to_owned()));
            next = page["metadata"]["continue"].as_str().map(|token| format!("continue={token}"));
        }
        assert_eq!(listed, expected);
    }
}

#[tokio::test]
async fn a_body_that_would_decode_to_more_than_the_pool_is_refused() {
    let (server, _) = small_master().await;
    let body = format!(r#"{{"a":[{}0]}}"#, "0,".repeat(1_000_000));
    assert_eq!(ask(&server, "jane", Method::POST, MAPS, body.into()).await.status(), 413);
}

#[tokio::test(start_paused = true)]
async fn a_watch_that_is_not_read_is_ended_and_an_idle_one_is_not() {
    let (server, path) = (Server::new().await, format!("{MAPS}?watch=1"));
    let mut idle = Watch::of(
        server.open(Method::GET, &path, &[], "").await.into_body(),
        Duration::from_secs(600),
    );
    let mut unread = server.open(Method::GET, &path, &[], "").await;
    let (names, ()) = tokio::join!(idle.names(1), async {
        tokio::time::sleep(Duration::from_secs(300)).await;
        server.post(MAPS, &large_map("late")).await.ok();
    });
    assert_eq!(names, ["ADDED late"]);
    assert!(unread.frame().await.unwrap().is_err());
}

#[tokio::test]
async fn a_panic_fails_its_request_and_leaves_nothing_held() {
    let server = with_tenants().await;
    let broken = server.member(server.store.clone(), |config| config.access.seats = 1).await;
    let panics = || {
        Body::from_stream(stream::poll_fn(|_| -> std::task::Poll<Option<std::io::Result<Bytes>>> {
            panic!("on purpose")
        }))
    };
    let before = panic_boundary::Part::Request.panics();
    // More than there are seats, and than the allowance has requests.
    for _ in 0..5001 {
        assert_eq!(
            ask(&broken, "jane", Method::POST, MAPS, panics()).await.status(),
            StatusCode::INTERNAL_SERVER_ERROR
        );
    }
    assert!(panic_boundary::Part::Request.panics() >= before + 5001);
    assert_eq!(code_of(&broken, "jane").await, 200);
}

#[tokio::test]
async fn objects_that_defaults_enlarge_are_converted_in_batches() {
    const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    const WIDGETS: &str = "/apis/example.com/v1/widgets";
    let versions = |text: Value| {
        let schema = json!({"type": "object", "properties": {"text": text}});
        json!([{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}])
    };
    let (server, pool) = small_master().await;
    let definition = json!({"metadata": {"name": "widgets.example.com"}, "spec": {"group": "example.com", "scope": "Cluster",
        "names": {"plural": "widgets", "kind": "Widget"}, "versions": versions(json!({"type": "string"}))}});
    let created = server.post(DEFINITIONS, &definition).await.ok();
    let conditions = json!([{"type": "NamesAccepted", "status": "True"}, {"type": "Established", "status": "True"}]);
    let status =
        json!({"status": {"acceptedNames": created["spec"]["names"], "conditions": conditions}});
    server
        .patch(
            &format!("{DEFINITIONS}/widgets.example.com/status"),
            "application/merge-patch+json",
            &status,
        )
        .await
        .ok();
    for _ in 0..10 {
        server
            .post(
                WIDGETS,
                &json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"generateName": "w"}}),
            )
            .await
            .ok();
    }
    let patch = json!({"spec": {"versions": versions(json!({"type": "string", "default": "x".repeat(400_000)}))}});
    server
        .patch(
            &format!("{DEFINITIONS}/widgets.example.com"),
            "application/merge-patch+json",
            &patch,
        )
        .await
        .ok();

    let list = read(ask(&server, "jane", Method::GET, WIDGETS, Body::empty()).await, &pool).await;
    let list: Value = api_json::from_slice(&list).unwrap();
    let lengths: Vec<_> = list["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|item| item["text"].as_str().unwrap().len())
        .collect();
    assert_eq!(lengths, [400_000; 10]);

    // A page for gRPC is made in one piece, so it shows the size of a batch.
    let page = Request::get(WIDGETS).extension(Identity::new("jane", vec!["tenants".to_owned()]));
    let page = server
        .call(page.extension(api_rest::PageBytes(usize::MAX)).body(Body::empty()).unwrap())
        .await
        .ok();
    assert_eq!(
        (page["items"].as_array().unwrap().len(), &page["metadata"]["remainingItemCount"]),
        (2, &json!(8))
    );
}
