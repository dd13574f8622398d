//! Transactions over objects and keys, and the watches for caches, on the bare protocol.

use std::time::Duration;

use anyhow::{Context, Result};
use api_client::v1;
use api_client::v1::objects_client::ObjectsClient;
use api_client::v1::store_client::StoreClient;
use api_client::v1::write::Write;
use serde_json::{Value, json};
use tests_e2e::Cluster;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Code, Request, Status, Streaming};

const TIMEOUT: Duration = Duration::from_secs(60);

/// An administrator's connection to a master.
pub async fn connect(cluster: &Cluster, master: usize) -> Result<Channel> {
    let read = |name: &str| std::fs::read(cluster.dir().join(name));
    let tls = ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(read("ca.crt")?))
        .identity(Identity::from_pem(read("admin.crt")?, read("admin.key")?));
    let endpoint = Endpoint::from_shared(format!("https://{}", cluster.api(master)))?;
    Ok(endpoint.tls_config(tls)?.connect().await?)
}

pub fn map(name: &str) -> Option<v1::ObjectRef> {
    Some(v1::ObjectRef {
        api_version: "v1".to_owned(),
        resource: "configmaps".to_owned(),
        namespace: "default".to_owned(),
        name: name.to_owned(),
        ..Default::default()
    })
}

/// Creates a ConfigMap with the label `app=a`.
pub fn create(name: &str, bytes: usize) -> Write {
    let metadata = json!({"name": name, "labels": {"app": "a"}});
    let json = json!({"metadata": metadata, "data": {"a": "x".repeat(bytes)}}).to_string().into();
    Write::Create(v1::WriteObjectRequest { target: map(""), json, options: None })
}

pub fn put(key: &str) -> Write {
    Write::Put(v1::PutOp { key: key.to_owned().into(), ..Default::default() })
}

pub fn transaction(writes: impl IntoIterator<Item = Write>) -> v1::TransactRequest {
    let writes = writes.into_iter().map(|write| v1::Write { write: Some(write) }).collect();
    v1::TransactRequest { writes, ..Default::default() }
}

pub async fn transact(
    channel: &Channel,
    request: impl tonic::IntoRequest<v1::TransactRequest>,
) -> Result<v1::TransactResponse, Status> {
    Ok(ObjectsClient::new(channel.clone()).transact(request).await?.into_inner())
}

pub fn with_id(id: &str, message: v1::TransactRequest) -> Request<v1::TransactRequest> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("idempotency-key", id.parse().expect("a header"));
    request
}

/// Waits until a master knows that the cluster's level allows transactions.
pub async fn connect_when_ready(cluster: &Cluster, master: usize) -> Result<Channel> {
    let channel = connect(cluster, master).await?;
    let is_ready = async {
        while transact(&channel, transaction([])).await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, is_ready).await?;
    Ok(channel)
}

fn prefix(start: &'static str) -> Option<v1::KeyRange> {
    Some(v1::KeyRange { start: start.into(), end: Some(v1::key_range::End::Prefix(true)) })
}

async fn next<T>(stream: &mut Streaming<T>) -> Result<T> {
    tokio::time::timeout(TIMEOUT, stream.message()).await??.context("the stream has ended")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_is_applied_once_and_names_its_failed_write() -> Result<()> {
    let cluster = Cluster::up(3, 0)?;
    let writes = || transaction([create("a", 1), put("/a"), create("b", 1)]);
    let first = transact(&connect_when_ready(&cluster, 0).await?, with_id("1", writes())).await?;
    let versions = Vec::from_iter(first.results.iter().map(|it| it.resource_version.clone()));
    let before_end = |count: u64| (first.revision - count).to_string();
    assert_eq!(versions, [before_end(2), String::new(), before_end(1)]);

    let channel = connect_when_ready(&cluster, 1).await?;
    assert_eq!(transact(&channel, with_id("1", writes())).await?, first);
    let mut unserved = map("a");
    unserved.as_mut().context("a target")?.resource = "configmap".to_owned();
    let delete = |target, dry_run| {
        Write::Delete(v1::DeleteObjectRequest { target, dry_run, ..Default::default() })
    };
    for (second, code, words) in [
        (create("b", 1), Code::AlreadyExists, r#"write 1: configmaps "b" already exists"#),
        (
            delete(unserved, false),
            Code::NotFound,
            r#"write 1: the resource "configmap" is not served"#,
        ),
        (delete(map("a"), true), Code::InvalidArgument, "write 1: only a whole transaction"),
        (put(""), Code::InvalidArgument, "write 1: key must not be empty"),
    ] {
        let refusal = transact(&channel, transaction([create("c", 1), second])).await.unwrap_err();
        let text = |name| refusal.metadata().get(name).and_then(|value| value.to_str().ok());
        assert!(refusal.code() == code && refusal.message().starts_with(words), "{refusal}");
        assert_eq!([text("trireme-write"), text("trireme-applied")], [Some("1"), Some("no")]);
    }

    let target = map("a").map(|target| v1::ObjectRef { namespace: String::new(), ..target });
    let expect = Some(v1::object_condition::Expect::Absent(true));
    let conditions = vec![v1::ObjectCondition { target, expect }];
    let unplaced = v1::TransactRequest { conditions, ..transaction([put("/b")]) };
    let refusal = transact(&channel, unplaced).await.unwrap_err();
    assert!(
        refusal.message().starts_with("condition 0: target.namespace is required"),
        "{refusal}"
    );
    let refusal = transact(&channel, transaction([create("c", 5_000_000)])).await.unwrap_err();
    assert!(refusal.message().ends_with("3145728"), "{refusal}");

    let conditions = vec![v1::ObjectCondition::default(); 1_000_000];
    let flood = v1::TransactRequest { conditions, ..Default::default() };
    let refusal = transact(&channel, flood).await.unwrap_err();
    assert!(refusal.message().contains("1000 conditions"), "{refusal}");
    let dry = v1::TransactRequest {
        dry_run: true,
        ..transaction([create("c", 1), delete(map("a"), false)])
    };
    assert_eq!(transact(&channel, dry).await?.results.len(), 2);
    transact(&channel, transaction([create("c", 1), delete(map("a"), false)])).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn contended_transactions_at_all_masters_finish() -> Result<()> {
    const EACH: usize = 16;
    let cluster = Cluster::up(3, 0)?;
    let mut channels = Vec::new();
    for master in 0..3 {
        channels.push(connect_when_ready(&cluster, master).await?);
    }
    transact(&channels[0], transaction([create("a", 1), create("b", 1)])).await?;

    let add = |number: usize| {
        let patch = |name| {
            let patch = json!({"data": {format!("k{number}"): ""}}).to_string().into();
            Write::Patch(v1::PatchObjectRequest { target: map(name), patch, ..Default::default() })
        };
        transact(&channels[number % 3], transaction([patch("a"), patch("b")]))
    };
    let mut sizes = Vec::new();
    for done in futures::future::try_join_all((0..3 * EACH).map(add)).await? {
        let data = |index: usize| serde_json::from_slice::<Value>(&done.results[index].json);
        assert_eq!(data(0)?["data"], data(1)?["data"]);
        sizes.push(data(0)?["data"].as_object().context("data")?.len());
    }
    sizes.sort_unstable();
    assert_eq!(sizes, Vec::from_iter(2..2 + 3 * EACH));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_report_progress_only_where_a_transaction_ends() -> Result<()> {
    let cluster = Cluster::up(1, 0)?;
    let channel = connect_when_ready(&cluster, 0).await?;
    let start = transact(&channel, transaction([put("/start")])).await?.revision;
    // Each is larger than a message, and than a page from disk.
    let mut ends = Vec::new();
    for number in 0..3 {
        let creates = (0..5).map(|part| create(&format!("m{number}-{part}"), 500_000));
        ends.push(transact(&channel, transaction(creates.chain([put("/a")]))).await?.revision);
    }
    let is_inside = |progress: u64| ends.iter().any(|end| (end - 5..*end).contains(&progress));

    for is_on_disk in [false, true] {
        if is_on_disk {
            cluster.local(&["stop", "m1"])?;
            cluster.start("m1")?;
        }
        let channel = connect_when_ready(&cluster, 0).await?;
        for after in [Some(start), None] {
            let label_selector = "app=a".to_owned();
            let request = v1::WatchBatchesRequest {
                target: map(""),
                label_selector,
                after,
                ..Default::default()
            };
            let mut batches =
                ObjectsClient::new(channel.clone()).watch_batches(request).await?.into_inner();
            let (mut count, mut progress) = (0, 0);
            while progress < ends[2] {
                let batch = next(&mut batches).await?;
                (count, progress) = (count + batch.events.len(), batch.progress);
                let expected = 5 * ends.iter().filter(|end| **end <= progress).count();
                assert!(progress == 0 || (count == expected && !is_inside(progress)), "{progress}");
            }

            let keys = prefix("/registry/core/configmaps/default/m");
            let request =
                v1::WatchRequest { keys, after, initial: after.is_none(), ..Default::default() };
            let mut messages = StoreClient::new(channel.clone()).watch(request).await?.into_inner();
            let (mut count, mut progress) = (0, 0);
            while progress < ends[2] {
                let message = next(&mut messages).await?;
                (count, progress) = (count + message.events.len(), message.progress);
                assert!(!is_inside(progress) && message.initial == after.is_none(), "{progress}");
            }
            assert_eq!(count, 15);
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_goes_on_only_within_its_lineage() -> Result<()> {
    let cluster = Cluster::up(1, 0)?;
    let channel = connect_when_ready(&cluster, 0).await?;
    let after = Some(transact(&channel, transaction([put("/a")])).await?.revision);
    let (mut store, mut objects) = (StoreClient::new(channel.clone()), ObjectsClient::new(channel));
    let keys = v1::WatchRequest { keys: prefix("/a"), ..Default::default() };
    let maps = v1::WatchBatchesRequest { target: map("none"), ..Default::default() };

    let content = store.watch(v1::WatchRequest { initial: true, ..keys.clone() }).await?;
    let own = next(&mut content.into_inner()).await?.lineage;
    let content = objects.watch_batches(maps.clone()).await?;
    assert!(own != 0 && next(&mut content.into_inner()).await?.lineage == own);

    for (lineage, expected) in [(own, None), (!own, Some(Code::OutOfRange))] {
        let keys = v1::WatchRequest { after, lineage, ..keys.clone() };
        assert_eq!(store.watch(keys).await.err().map(|status| status.code()), expected);
        let maps = v1::WatchBatchesRequest { after, lineage, ..maps.clone() };
        assert_eq!(objects.watch_batches(maps).await.err().map(|status| status.code()), expected);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_without_events_reaches_a_later_revision() -> Result<()> {
    let cluster = Cluster::up(1, 0)?;
    let channel = connect_when_ready(&cluster, 0).await?;
    for is_awaited in [true, false] {
        let revision = transact(&channel, transaction([put("/other")])).await?.revision;
        let (after, report_at) = (Some(revision), if is_awaited { revision + 1 } else { 0 });
        let request =
            v1::WatchBatchesRequest { target: map("none"), after, report_at, ..Default::default() };
        let mut batches =
            ObjectsClient::new(channel.clone()).watch_batches(request).await?.into_inner();
        let request =
            v1::WatchRequest { keys: prefix("/none/"), after, report_at, ..Default::default() };
        let mut messages = StoreClient::new(channel.clone()).watch(request).await?.into_inner();

        let later = transact(&channel, transaction([put("/other")])).await?.revision;
        while next(&mut batches).await?.progress < later {}
        while next(&mut messages).await?.progress < later {}
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_with_a_separator_has_one_level() -> Result<()> {
    let cluster = Cluster::up(1, 0)?;
    let channel = connect_when_ready(&cluster, 0).await?;
    let keys = ["/d/a", "/d/b/1", "/d/b/2/x", "/d/b0", "/d/c/1", "/e/1"];
    let revision = transact(&channel, transaction(keys.map(put))).await?.revision;
    transact(&channel, transaction([put("/d/a/later")])).await?;

    let freshness = Some(v1::Freshness { level: Some(v1::freshness::Level::Exact(revision)) });
    for (limit, expected) in [
        (0, json!([["/d/a", "/d/b0"], ["/d/b/", "/d/c/"], false])),
        (4, json!([["/d/a", "/d/b0"], ["/d/b/", "/d/c/"], false])),
        (2, json!([["/d/a"], ["/d/b/"], true])),
    ] {
        let separator = "/".into();
        let request =
            v1::ListRequest { keys: prefix("/d/"), freshness, limit, separator, keys_only: false };
        let page =
            next(&mut StoreClient::new(channel.clone()).list(request).await?.into_inner()).await?;
        let text = |bytes: &[u8]| Value::from(String::from_utf8_lossy(bytes).into_owned());
        let entries: Value = page.entries.iter().map(|entry| text(&entry.key)).collect();
        let prefixes: Value = page.prefixes.iter().map(|prefix| text(prefix)).collect();
        assert_eq!(json!([entries, prefixes, page.more]), expected);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_audit_log_names_keys_and_who_has_impersonated() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let [policy, log] = ["policy", "log"].map(|name| directory.path().join(name));
    let rules = json!([{"level": "Metadata", "users": ["jane"]}, {"level": "Metadata", "verbs": ["post", "create"]}]);
    let omit = ["RequestReceived"];
    let text = json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": omit, "rules": rules});
    std::fs::write(&policy, text.to_string())?;
    let cluster = Cluster::up(1, 0)?;
    cluster.local(&["down"])?;
    let flags = [
        format!("--audit-policy-file={}", policy.display()),
        format!("--audit-log-path={}", log.display()),
    ];
    cluster.local(&["up", "--", &flags[0], &flags[1]])?;
    let channel = connect_when_ready(&cluster, 0).await?;

    let as_jane = |group: &'static str| {
        let delete = Write::DeleteKeys(v1::DeleteOp { keys: prefix("/old/") });
        let mut request = Request::new(transaction([create("a", 1), put("/new"), delete]));
        request.metadata_mut().insert("impersonate-user", "jane".parse().expect("a header"));
        request.metadata_mut().insert("impersonate-group", group.parse().expect("a header"));
        transact(&channel, request)
    };
    assert_eq!(as_jane("nobody").await.unwrap_err().code(), Code::PermissionDenied);
    as_jane("system:masters").await?;
    let put = v1::op::Op::Put(v1::PutOp { key: "/plain".into(), ..Default::default() });
    let txn = v1::TxnRequest { then: vec![v1::Op { op: Some(put) }], ..Default::default() };
    StoreClient::new(channel.clone()).txn(txn).await?;

    let target = map("").map(|target| v1::ObjectRef { resource: "secrets".to_owned(), ..target });
    let json = json!({"metadata": {"name": "s", "labels": {"a": "hush!"}}}).to_string().into();
    let secret = Write::Create(v1::WriteObjectRequest { target, json, options: None });
    assert!(
        transact(&channel, transaction([secret])).await.unwrap_err().message().contains("hush")
    );
    assert!(!std::fs::read_to_string(&log)?.contains("hush"));

    let mut found = Vec::new();
    for line in std::fs::read_to_string(&log)?.lines() {
        let event: Value = serde_json::from_str(line)?;
        let keys = &event["annotations"]["trireme.io/written-keys"];
        let name = &event["objectRef"]["name"];
        if keys.is_string() || name == "a" {
            assert_ne!(event["user"]["username"], "jane");
            let user = &event["impersonatedUser"]["username"];
            found.push(json!([user, name, keys, event["responseStatus"]["code"]]));
        }
    }
    let keys = r#"["/new","/old/*"]"#;
    let expected = [
        json!(["jane", null, keys, 403]),
        json!(["jane", "a", null, 201]),
        json!(["jane", null, keys, 200]),
        json!([null, null, r#"["/plain"]"#, 200]),
    ];
    assert_eq!(found, expected);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_store_takes_a_transaction_only_if_it_takes_each_write() -> Result<()> {
    let cluster = Cluster::with_variables(1, 0, &[("TRIREME_MEMORY_BUDGET", "4Mi")])?;
    let channel = connect_when_ready(&cluster, 0).await?;
    let mut count = 0;
    let refusal = loop {
        match transact(&channel, transaction([create(&format!("m{count}"), 100_000)])).await {
            Ok(_) => count += 1,
            Err(refusal) => break refusal,
        }
    };
    assert_eq!(refusal.code(), Code::ResourceExhausted, "{refusal}");

    let delete =
        || Write::Delete(v1::DeleteObjectRequest { target: map("m0"), ..Default::default() });
    for growth in [put("/new"), create("new", 1)] {
        let refusal = transact(&channel, transaction([delete(), growth])).await.unwrap_err();
        assert_eq!(refusal.code(), Code::ResourceExhausted, "{refusal}");
    }
    let delete_keys = Write::DeleteKeys(v1::DeleteOp { keys: prefix("/old/") });
    assert!(transact(&channel, transaction([delete(), delete_keys])).await?.succeeded);
    Ok(())
}
