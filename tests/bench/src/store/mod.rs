//! `./x bench store`: the processor time of each kind of call to etcd's API, on three members, to
//! compare two builds.
//!
//! It is also the load of profile-guided optimization. `./x bench figures store` has the comparison
//! with etcd.

pub mod client;
mod floor;
mod load;
pub mod measured_store;
mod streams;
mod table;

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use api_proto::etcd::etcdserverpb as pb;
use bytes::Bytes;
use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::request_op::Request;
use tests_e2e::Cluster;

use client::{Client, framed};
use measured_store::{MeasuredStore, Members};
pub use table::Args;
use table::{KEYS, Table, VALUE_BYTES};

/// The load that the floor is compared with.
const ONE_CLIENT: &str = "put, 1 on 1";

/// Runs the benchmark and prints its tables.
///
/// # Errors
/// When a server does not start or answers with an error.
pub async fn run(args: Args) -> Result<()> {
    let scheme = if args.tls { "https" } else { "http" };
    println!(
        "three members each, fsync on, {scheme}, {} s a load; latencies in ms, processor time of all members",
        args.seconds
    );
    println!("{:<44}{:>10}{:>9}{:>9}{:>9}{:>10}", "", "per s", "p50", "p99", "CPU µs", "switches");
    if ONE_CLIENT.contains(&args.only) {
        table::print_row(
            "floor",
            ONE_CLIENT,
            floor::measure(Duration::from_secs_f64(args.seconds))?,
        );
    }
    let (_cluster, ours) = trireme("trireme", &tests_e2e::cluster::binary(), scheme, &args)?;
    let release = args
        .release
        .as_ref()
        .map(|binary| trireme("release", binary, scheme, &args))
        .transpose()?;
    let (_release_cluster, release) = release.unzip();
    let mut stores = Vec::new();
    for store in [Some(ours), release].into_iter().flatten() {
        let store = store.wait_for_leader().await?;
        fill(&store).await?;
        stores.push(store);
    }
    let mut table = Table { stores: &stores, args: &args, rows: Vec::new() };
    measure(&mut table).await?;
    table.print_ratios();
    if !args.alone {
        println!("to compare with etcd, run ./x bench figures store");
    }
    Ok(())
}

/// Starts three members of a binary of Trireme. They run until the cluster is dropped.
fn trireme(
    name: &'static str,
    binary: &Path,
    scheme: &str,
    args: &Args,
) -> Result<(Cluster, MeasuredStore)> {
    let cluster = Cluster::store_started_by(binary, 3, scheme, &[])?;
    let store = MeasuredStore {
        name,
        addresses: (0..3).map(|index| cluster.etcd(index)).collect(),
        pids: ["m1", "m2", "m3"].iter().map(|name| cluster.pid(name)).collect::<Result<_>>()?,
        credentials: args.tls.then(|| cluster.credentials().clone()),
    };
    Ok((cluster, store))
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

async fn measure(table: &mut Table<'_>) -> Result<()> {
    table.load("put", Members::Leader, 1, 1, one_put).await?;
    table.load("put", Members::All, 100, 100, one_put).await?;
    table.load("put", Members::All, 100, 4, one_put).await?;
    table.load("put", Members::All, 1000, 100, one_put).await?;
    table.load("put", Members::All, 1000, 4, one_put).await?;
    table.load("get", Members::Leader, 1, 1, one_get).await?;
    for (whom, members) in [("leader", Members::Leader), ("follower", Members::Follower)] {
        for connections in [100, 4] {
            table.load(&format!("get at {whom}"), members, 1000, connections, one_get).await?;
        }
        table.load(&format!("stale get at {whom}"), members, 1000, 100, one_stale_get).await?;
    }
    table.load("mixed", Members::All, 100, 12, mixed).await?;
    let load = streams::load(1, table.args.seconds);
    table
        .add("watch events, 1000 on 100 streams", async |store| streams::watches(store, load).await)
        .await?;
    table
        .add("renewals, 2000 on 100 streams", async |store| streams::renewals(store, load).await)
        .await?;
    Ok(())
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
