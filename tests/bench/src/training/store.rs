//! Each kind of call to etcd's API, from few and many clients on three members.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use api_proto::etcd::etcdserverpb as pb;
use bytes::Bytes;
use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::request_op::Request;
use tests_e2e::Cluster;
use tokio::task::JoinSet;

use super::streams;
use crate::store::client::{Client, framed};
use crate::store::measured_store::{MeasuredStore, Members};

/// Of each load: all together then weigh about as much in the profile as Kubernetes' API.
const LENGTH: Duration = Duration::from_millis(375);
/// About the size of a Lease.
const VALUE_BYTES: usize = 256;
/// Keys that are written and read.
const KEYS: u64 = 10_000;

/// Runs all loads on new members whose scheme is `http` or `https`.
pub(super) async fn train(scheme: &str) -> Result<()> {
    let cluster = Cluster::store_started_by(&tests_e2e::cluster::binary(), 3, scheme, &[])?;
    let credentials = (scheme == "https").then(|| cluster.credentials().clone());
    let store = MeasuredStore::of(&cluster, credentials).await?;
    fill(&store).await?;

    load(&store, Members::Leader, 1, 1, one_put).await?;
    for (clients, connections) in [(100, 100), (100, 4), (1000, 100), (1000, 4)] {
        load(&store, Members::All, clients, connections, one_put).await?;
    }
    load(&store, Members::Leader, 1, 1, one_get).await?;
    for members in [Members::Leader, Members::Follower] {
        for connections in [100, 4] {
            load(&store, members, 1000, connections, one_get).await?;
        }
        load(&store, members, 1000, 100, one_stale_get).await?;
    }
    load(&store, Members::All, 100, 12, mixed).await?;
    streams::watches(&store, LENGTH).await?;
    streams::renewals(&store, LENGTH).await
}

/// Clients that each send one request after the other. The requests are numbered.
async fn load<R>(
    store: &MeasuredStore,
    members: Members,
    clients: usize,
    connections: usize,
    request: fn(Client, u64) -> R,
) -> Result<()>
where
    R: Future<Output = Result<()>> + Send + 'static,
{
    let connections = store.connect(members, connections).await?;
    let next = Arc::new(AtomicU64::new(0));
    let end = Instant::now() + LENGTH;
    let mut workers = JoinSet::new();
    for connection in connections.into_iter().cycle().take(clients) {
        let next = next.clone();
        workers.spawn(async move {
            while Instant::now() < end {
                request(connection.clone(), next.fetch_add(1, Ordering::Relaxed)).await?;
            }
            Ok(())
        });
    }
    workers.join_all().await.into_iter().collect()
}

fn key(number: u64) -> Bytes {
    format!("bench/{:05}", number.wrapping_mul(7919) % KEYS).into()
}

fn put(number: u64) -> Bytes {
    framed(&pb::PutRequest {
        key: key(number),
        value: vec![b'x'; VALUE_BYTES].into(),
        ..Default::default()
    })
}

fn get(number: u64, serializable: bool) -> Bytes {
    framed(&pb::RangeRequest { key: key(number), serializable, ..Default::default() })
}

async fn one_put(client: Client, number: u64) -> Result<()> {
    client.raw("/etcdserverpb.KV/Put", put(number)).await.map(drop)
}

async fn one_get(client: Client, number: u64) -> Result<()> {
    client.raw("/etcdserverpb.KV/Range", get(number, false)).await.map(drop)
}

async fn one_stale_get(client: Client, number: u64) -> Result<()> {
    client.raw("/etcdserverpb.KV/Range", get(number, true)).await.map(drop)
}

/// Ten requests as an API server's: six gets, two small lists, two guarded updates.
async fn mixed(client: Client, number: u64) -> Result<()> {
    match number % 10 {
        0 | 1 => {
            let list = pb::RangeRequest {
                key: key(number),
                range_end: Bytes::from_static(b"bench0"),
                limit: 10,
                ..Default::default()
            };
            client.raw("/etcdserverpb.KV/Range", framed(&list)).await.map(drop)
        }
        2 | 3 => {
            let found: pb::RangeResponse = client
                .call(
                    "/etcdserverpb.KV/Range",
                    &pb::RangeRequest { key: key(number), ..Default::default() },
                )
                .await?;
            let revision = found.kvs.first().map_or(0, |kv| kv.mod_revision);
            let put = pb::PutRequest {
                key: key(number),
                value: vec![b'y'; VALUE_BYTES].into(),
                ..Default::default()
            };
            let get = pb::RangeRequest { key: key(number), ..Default::default() };
            let guarded = pb::TxnRequest {
                compare: vec![pb::Compare {
                    result: CompareResult::Equal.into(),
                    target: CompareTarget::Mod.into(),
                    key: key(number),
                    target_union: Some(TargetUnion::ModRevision(revision)),
                    ..Default::default()
                }],
                success: vec![pb::RequestOp { request: Some(Request::RequestPut(put)) }],
                failure: vec![pb::RequestOp { request: Some(Request::RequestRange(get)) }],
            };
            client.raw("/etcdserverpb.KV/Txn", framed(&guarded)).await.map(drop)
        }
        _ => one_get(client, number).await,
    }
}

/// Writes every key once.
async fn fill(store: &MeasuredStore) -> Result<()> {
    let clients = store.connect(Members::All, 8).await?;
    let writers = (0..64_u64).map(|writer| {
        let client = clients[usize::try_from(writer).unwrap_or(0) % clients.len()].clone();
        tokio::spawn(async move {
            for number in (writer..KEYS).step_by(64) {
                one_put(client.clone(), number).await?;
            }
            anyhow::Ok(())
        })
    });
    for writer in writers.collect::<Vec<_>>() {
        writer.await??;
    }
    Ok(())
}
