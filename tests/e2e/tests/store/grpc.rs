//! `trireme.v1`, the store's own gRPC API, with its Rust client.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use api_client::{Client, Config, Error, Freshness, Options, Tls, v1};
use rustix::process::Signal;
use serde_json::json;
use tests_e2e::cluster::Cluster;

/// A client of some masters, by their index.
fn client(cluster: &Cluster, masters: &[usize]) -> Result<Client> {
    let read = |name: &str| std::fs::read_to_string(cluster.dir().join(name));
    let tls =
        Tls { ca_pem: read("ca.crt")?, cert_pem: read("admin.crt")?, key_pem: read("admin.key")? };
    let masters = masters.iter().map(|index| cluster.api(*index).to_string()).collect();
    Ok(Client::new(&Options { masters, tls: Some(tls), deadline: Duration::from_secs(20) })?)
}

#[tokio::test]
async fn grpc_api_serves_at_every_master_through_a_failover() -> Result<()> {
    let cluster = Cluster::up(3, 0)?;
    let all = client(&cluster, &[0, 1, 2])?;
    reads_and_writes(&cluster, &all).await?;
    objects_are_read_but_not_written(&all).await?;
    wrong_targets_are_named(&all).await?;
    anonymous_clients_are_refused(&cluster).await?;
    connects_from_a_kubeconfig_or_a_service_account(&cluster).await?;
    lock_passes_on_and_fences_its_last_holder(&all).await?;
    watch_resumes_at_another_master(&cluster, &all).await
}

async fn reads_and_writes(cluster: &Cluster, all: &Client) -> Result<()> {
    let first = all.put("/app/a", "1").await?;
    for index in 0..3 {
        let (entry, revision) =
            client(cluster, &[index])?.get("/app/a", Freshness::Linearizable).await?;
        let entry = entry.context("it was written")?;
        assert_eq!(
            (entry.value.as_ref(), entry.mod_revision),
            (&b"1"[..], first),
            "at master {index}"
        );
        assert!(revision >= first);
    }
    assert_eq!(all.put_at("/app/a", "2", first + 1).await?, None, "another revision");
    let second = all.put_at("/app/a", "2", first).await?.context("the right revision")?;
    let (past, _) = all.get("/app/a", Freshness::Exact(first)).await?;
    assert_eq!(past.context("it was there")?.value.as_ref(), b"1");
    for number in 0..300 {
        all.put(format!("/app/many/{number:03}"), vec![b'x'; 16_000]).await?;
    }
    let (entries, _) = all.list("/app/many/", Freshness::Linearizable).collect().await?;
    let keys: Vec<_> = entries.iter().map(|entry| entry.key.clone()).collect();
    assert!(keys.len() == 300 && keys.is_sorted(), "{} keys", keys.len());
    assert!(all.delete("/app/a").await? && !all.delete("/app/a").await?);
    let floor = all.compact(second).await?;
    assert!(
        matches!(all.compact(second).await, Err(Error::Compacted { floor: at }) if at == floor)
    );
    assert!(matches!(
        all.get("/app/a", Freshness::Exact(first)).await,
        Err(Error::Compacted { .. })
    ));
    Ok(())
}

async fn lock_passes_on_and_fences_its_last_holder(all: &Client) -> Result<()> {
    // Locks need request ids, which a new cluster takes once its masters have agreed on their
    // feature level.
    let probe = all.with_request_id("probe")?;
    let settled = async {
        while probe.delete("/lock").await.is_err() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), settled).await?;

    let first = all.session(600).await?;
    let second = all.session(600).await?;
    let old = first.lock("/lock").await?;
    assert!(tokio::time::timeout(Duration::from_millis(200), second.lock("/lock")).await.is_err());
    first.close().await;
    assert!(matches!(first.lock("/lock").await, Err(Error::SessionEnded)));

    let new = tokio::time::timeout(Duration::from_secs(60), second.lock("/lock")).await??;
    assert!(old.token() < new.token());
    for (lock, is_held) in [(&old, false), (&new, true)] {
        let txn = v1::TxnRequest { compares: vec![lock.guard()], ..Default::default() };
        assert_eq!(all.txn(txn).await?.succeeded, is_held);
    }
    assert!(all.try_lock("/lock", 600).await?.is_none());
    second.close().await;

    let owning = all.try_lock("/lock", 600).await?.context("the lock is free")?;
    assert!(tokio::time::timeout(Duration::from_millis(200), owning.lost()).await.is_err());
    all.delete(all.leader("/lock").await?.context("the lock is held")?.key).await?;
    drop(all.lock("/lock", 600).await?);
    let orphan =
        tokio::time::timeout(Duration::from_secs(60), all.session(600).await?.lock("/lock"))
            .await??;
    for lock in [old, owning, orphan] {
        tokio::time::timeout(Duration::from_secs(60), lock.lost()).await?;
        all.delete(lock.guard().keys.context("a guard has a key")?.start).await?;
    }
    Ok(())
}

async fn objects_are_read_but_not_written(all: &Client) -> Result<()> {
    let key = "/registry/core/namespaces/default";
    let (entry, _) = all.get(key, Freshness::Linearizable).await?;
    let entry = entry.context("every cluster has it")?;
    let object: serde_json::Value = serde_json::from_slice(&entry.value)?;
    assert_eq!(object["metadata"]["resourceVersion"], entry.mod_revision.to_string());
    let refused = all.put(key, "{}").await;
    assert_eq!(refused.err().and_then(|e| e.code()), Some(tonic::Code::PermissionDenied));
    Ok(())
}

async fn wrong_targets_are_named(all: &Client) -> Result<()> {
    use tonic::Code::{InvalidArgument, NotFound};
    for (parts, code, words) in [
        (["v1", "configmaps", "", "a"], InvalidArgument, "target.namespace is required"),
        (["apps/v1", "deployments", "", "a"], InvalidArgument, "target.namespace is required"),
        (["v1", "nodes", "default", "a"], InvalidArgument, "target.namespace must be empty"),
        (["v1", "configmap", "default", "a"], NotFound, "configmap\\\" is not served"),
        (["app/v1", "deployments", "default", "a"], NotFound, "is not served"),
        (["v1", "configmaps", "default", "a"], NotFound, "not found"),
        (["v1", "nodes", "", "a"], NotFound, "not found"),
    ] {
        let [api_version, resource, namespace, name] = parts.map(str::to_owned);
        let target =
            Some(v1::ObjectRef { api_version, resource, namespace, name, ..Default::default() });
        let get = v1::GetObjectRequest { target: target.clone(), ..Default::default() };
        let delete = v1::DeleteObjectRequest { target: target.clone(), ..Default::default() };
        let mut answers = vec![all.get_object(get).await, all.delete_object(delete).await];
        if words != "not found" {
            let json = r#"{"metadata": {"name": "a", "namespace": "default"}}"#.into();
            answers.push(
                all.create_object(v1::WriteObjectRequest { target, json, options: None }).await,
            );
        }
        for error in answers.into_iter().map(Result::unwrap_err) {
            let is_right = error.code() == Some(code) && format!("{error:?}").contains(words);
            assert!(is_right, "{parts:?}: {error:?}");
        }
    }
    Ok(())
}

async fn connects_from_a_kubeconfig_or_a_service_account(cluster: &Cluster) -> Result<()> {
    let master = cluster.api(0).to_string();
    let kubeconfig = format!(
        "current-context: b\ncontexts:\n- name: a\n- context: {{cluster: c, user: u}}\n  name: b\n\
         clusters:\n- name: c\n  cluster: {{server: 'https://{master}', certificate-authority: ca.crt}}\n\
         users:\n- name: u\n  user:\n    token: null\n    client-certificate: admin.crt\n    client-key: admin.key\n"
    );
    let path = cluster.dir().join("other.yaml");
    std::fs::write(&path, format!("{kubeconfig}    as: jane\n"))?;
    assert!(matches!(Config::from_kubeconfig(&path), Err(Error::Setup(_))));
    std::fs::write(&path, kubeconfig)?;
    let admin = Config::from_kubeconfig(&path)?.connect()?;
    let account = |subresource| {
        let [api_version, resource, namespace, name, subresource] =
            ["v1", "serviceaccounts", "default", "robot", subresource].map(str::to_owned);
        Some(v1::ObjectRef { api_version, resource, namespace, name, subresource })
    };
    let create = |target| {
        admin.create_object(v1::WriteObjectRequest {
            target,
            json: r#"{"metadata": {"name": "robot"}}"#.into(),
            options: None,
        })
    };
    let created = create(account("")).await?;
    let mut watch = admin.watch_objects(v1::WatchObjectsRequest {
        target: account(""),
        resource_version: "0".into(),
        ..Default::default()
    })?;
    assert_eq!(watch.next().await?.object, Some(created));
    assert_eq!(watch.next().await?.r#type(), v1::object_event::Type::Bookmark);

    let issued: serde_json::Value = serde_json::from_slice(&create(account("token")).await?.json)?;
    std::fs::write(
        cluster.dir().join("token"),
        issued["status"]["token"].as_str().context("a token")?,
    )?;
    let robot = Config::from_service_account(cluster.dir(), &master)?.connect()?;
    assert!(robot.discover().await?.resources.iter().any(|resource| resource.kind == "Pod"));
    assert_eq!(
        robot.put("/app/a", "").await.unwrap_err().code(),
        Some(tonic::Code::PermissionDenied)
    );
    Ok(())
}

async fn anonymous_clients_are_refused(cluster: &Cluster) -> Result<()> {
    let ca = std::fs::read_to_string(cluster.dir().join("ca.crt"))?;
    let tls = tonic::transport::ClientTlsConfig::new()
        .ca_certificate(tonic::transport::Certificate::from_pem(ca));
    let channel = tonic::transport::Endpoint::from_shared(format!("https://{}", cluster.api(0)))?
        .tls_config(tls)?
        .connect()
        .await?;
    let mut store = v1::store_client::StoreClient::new(channel.clone());
    let request = v1::GetRequest { key: "/app/a".into(), ..Default::default() };
    assert_eq!(
        store.get(request).await.err().map(|s| s.code()),
        Some(tonic::Code::Unauthenticated)
    );
    let mut health = tonic_health::pb::health_client::HealthClient::new(channel.clone());
    let request = tonic_health::pb::HealthCheckRequest { service: "trireme.v1.Store".to_owned() };
    assert_eq!(health.check(request).await?.into_inner().status, 1, "health is for everybody");
    let mut reflection =
        tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient::new(channel);
    let none = tokio_stream::empty::<tonic_reflection::pb::v1::ServerReflectionRequest>();
    let refused = reflection.server_reflection_info(none).await;
    assert_eq!(refused.err().map(|s| s.code()), Some(tonic::Code::Unauthenticated));
    Ok(())
}

async fn watch_resumes_at_another_master(cluster: &Cluster, all: &Client) -> Result<()> {
    let mut watch = all.watch("/watched/", None);
    while watch.progress().is_none() {
        watch.next().await?;
    }
    let writer = {
        let all = all.clone();
        tokio::spawn(async move {
            let mut written = BTreeMap::new();
            for number in 0..200_u32 {
                let key = format!("/watched/{number}");
                written.insert(all.put(key.clone(), "v").await?, key);
            }
            Ok::<_, Error>(written)
        })
    };
    let mut seen = BTreeMap::new();
    let mut killed = false;
    while seen.len() < 200 {
        for event in tokio::time::timeout(Duration::from_secs(20), watch.next())
            .await
            .context("no event for 20 s")??
        {
            let entry = event.entry.context("an event of something")?;
            if seen.last_key_value().is_some_and(|(last, _)| *last >= entry.mod_revision) {
                bail!("revision {} after {:?}", entry.mod_revision, seen.last_key_value());
            }
            seen.insert(entry.mod_revision, String::from_utf8_lossy(&entry.key).into_owned());
        }
        if seen.len() > 50 && !killed {
            killed = true;
            cluster.kill(&format!("m{}", cluster.leader().await? + 1))?;
        }
    }
    assert_eq!(writer.await??, seen);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_only_reads_writes_nothing() -> Result<()> {
    const READS: u64 = 200;
    let cluster = Cluster::up(1, 0)?;
    let client = client(&cluster, &[0])?;
    let written = client.put("/queue/1", "job").await?;
    let keys = Some(v1::KeyRange { start: "/queue/1".into(), end: None });
    let operand = Some(v1::compare::Operand::Version(0));
    let range = v1::op::Op::Range(v1::RangeOp { keys: keys.clone(), limit: 1 });
    let read = v1::TxnRequest {
        compares: vec![v1::Compare { keys, operand, ..Default::default() }],
        then: Vec::new(),
        otherwise: vec![v1::Op { op: Some(range) }],
    };

    let before = client.cluster_status().await?.last_index;
    for _ in 0..READS {
        let response = client.txn(read.clone()).await?;
        let Some(v1::op_result::Result::Range(found)) = &response.results[0].result else {
            bail!("no range: {response:?}");
        };
        assert!(!response.succeeded && response.revision >= written);
        assert_eq!(found.entries[0].value, "job");
    }
    // The controllers of a new cluster write a little.
    let entries = client.cluster_status().await?.last_index - before;
    assert!(entries < READS, "{entries} log entries");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_of_objects_from_0_begins_with_the_latest_state() -> Result<()> {
    const MAPS: &str = "/api/v1/namespaces/default/configmaps";
    const CREATED: usize = 50;
    let cluster = Cluster::up(3, 0)?;
    let leader = cluster.leader().await?;
    let rest = cluster.client(leader).await?;
    let follower = (leader + 1) % 3;
    let lagging = client(&cluster, &[follower])?;
    lagging.get("/connect", Freshness::Linearizable).await?;

    cluster.signal(&format!("m{}", follower + 1), Signal::STOP)?;
    for _ in 0..CREATED {
        let map = json!({"metadata": {"generateName": "new-", "labels": {"new": "yes"}}});
        rest.post(MAPS, &map).await?.ok()?;
    }
    let mut watch = lagging.watch_objects(v1::WatchObjectsRequest {
        target: Some(v1::ObjectRef {
            api_version: "v1".to_owned(),
            resource: "configmaps".to_owned(),
            ..Default::default()
        }),
        resource_version: "0".to_owned(),
        label_selector: "new".to_owned(),
        ..Default::default()
    })?;
    let initial = async {
        let mut count = 0;
        while watch.next().await?.r#type() != v1::object_event::Type::Bookmark {
            count += 1;
        }
        anyhow::Ok(count)
    };
    // The request reaches the follower's socket during another round trip.
    let wake = async {
        rest.get(MAPS).await?.ok()?;
        cluster.signal(&format!("m{}", follower + 1), Signal::CONT)
    };
    assert_eq!(tokio::try_join!(initial, wake)?.0, CREATED);
    Ok(())
}
