//! A million keys of a kilobyte, a thousand writes a second, two hundred watchers of all keys; and
//! the latency of writes during restarts, backups and compactions.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use api_proto::etcd::etcdserverpb as pb;
use bytes::Bytes;
use pb::request_op::Request;
use pb::watch_request::RequestUnion;
use prost::Message;
use tests_e2e::Cluster;

use super::open_loop::{OpenLoop, WriteLatencies, value};
use super::setup::{Args, megabytes};
use crate::store::client::{Client, framed};
use crate::store::measured_store::{MEMBERS, MeasuredStore, Members};
use crate::usage;

const VALUE_BYTES: usize = 1024;
/// Puts in a transaction while the store is filled.
const AT_ONCE: u64 = 100;
/// The first start finds a part of the files only on the disk, if the machine has dropped them from
/// its cache.
const STARTS: usize = 3;
/// How long the writes are measured without another operation.
const STEADY: Duration = Duration::from_secs(10);
/// How long a watcher or a member may take to receive the last events, and a killed member to end.
const WAIT_LIMIT: Duration = Duration::from_secs(60);

fn key(number: u64) -> Bytes {
    format!("scale/{number:08}").into()
}

pub(super) async fn run(args: &Args) -> Result<()> {
    let (keys, per_second) = (args.of(1_000_000, 1000), args.of(1000, 100));
    let watchers = usize::try_from(args.of(200, 4))?;
    println!(
        "\n{keys} keys of {VALUE_BYTES} bytes, {per_second} writes/s, {watchers} watchers of them all"
    );
    let cluster = Arc::new(Cluster::store(3, "http")?);
    let store = MeasuredStore::of(&cluster, None).await?;
    let begun = Instant::now();
    fill(&store, keys).await?;
    println!("filled in {:.1} s, {AT_ONCE} puts a transaction", begun.elapsed().as_secs_f64());
    await_all_members(&store).await?;
    println!("all members have the keys after {:.1} s", begun.elapsed().as_secs_f64());
    memory(&cluster, "memory of the members after that")?;
    let writers = store.connect(Members::Leader, 8).await?;
    let put = move |number: u64| pb::PutRequest {
        key: key(number.wrapping_mul(7919) % keys),
        value: value(VALUE_BYTES),
        ..Default::default()
    };
    let idle = idle_member(&cluster, &store)?;
    let mut starts = Vec::new();
    for _ in 0..STARTS {
        starts.push(format!("{:.2}", restart(&cluster, idle).await?.as_secs_f64()));
    }
    println!(
        "a member killed and started, without other load: {} s from its start until it serves",
        starts.join(", ")
    );
    // By now the allocator of the other two has given back what the filling has freed.
    memory(&cluster, "memory of the members after that")?;
    WriteLatencies::print_head("");
    let mut writes =
        OpenLoop { connections: writers, per_second, request: put, done: Arc::default() };
    writes.during(rest(STEADY)).await?.1.print("nothing else");
    // Watched from here on, so that every write is counted.
    writes.done = Arc::default();
    let watching = Watchers::start(&store, watchers).await?;
    writes.during(rest(STEADY)).await?.1.print("the watchers");
    operations(&cluster, &store, idle, &writes).await?;
    let written = writes.done.load(Ordering::Relaxed);
    let behind = watching.end(written).await?;
    println!(
        "each of {watchers} watchers saw all {written} writes; the last one {} ms after the last write",
        behind.as_millis()
    );
    memory(&cluster, "memory of the members at the end")
}

/// The member that has neither watchers nor writers.
fn idle_member(cluster: &Cluster, store: &MeasuredStore) -> Result<&'static str> {
    let index =
        (0..3).find(|index| cluster.etcd(*index) == store.addresses[2]).context("a member")?;
    Ok(MEMBERS[index])
}

/// Restarts, backups and compactions, of the member `name` where they concern one.
async fn operations<R>(
    cluster: &Arc<Cluster>,
    store: &MeasuredStore,
    name: &'static str,
    writes: &OpenLoop<R>,
) -> Result<()>
where
    R: Fn(u64) -> pb::PutRequest + Clone + Send + 'static,
{
    cluster.kill(name)?;
    let ((), latencies) = writes.during(start(cluster, name)).await?;
    latencies.print("a member killed and started until it serves");
    cluster.kill(name)?;
    std::fs::remove_dir_all(cluster.dir().join(name).join("data"))?;
    let ((), latencies) = writes.during(start(cluster, name)).await?;
    latencies.print("a wiped member started until it serves");
    let member = Client::connect(store.addresses[2], None).await?;
    let (bytes, latencies) = writes.during(save(&member)).await?;
    latencies.print(&format!("a backup of {} MB from a follower", megabytes(bytes)));
    let leader = store.connect(Members::Leader, 1).await?.remove(0);
    let (bytes, latencies) = writes.during(save(&leader)).await?;
    latencies.print(&format!("a backup of {} MB from the leader", megabytes(bytes)));
    let ((), latencies) = writes.during(compact(&leader)).await?;
    latencies.print("a compaction, and ten seconds after it");
    Ok(())
}

async fn rest(duration: Duration) -> Result<()> {
    tokio::time::sleep(duration).await;
    Ok(())
}

/// Kills a member, and measures its start. That begins when the kernel has freed the old process,
/// and with it its port.
async fn restart(cluster: &Arc<Cluster>, name: &'static str) -> Result<Duration> {
    let index = MEMBERS.iter().position(|member| *member == name).context("a member")?;
    cluster.kill(name)?;
    let mut tick = tokio::time::interval(Duration::from_millis(5));
    let freed = async {
        while std::net::TcpListener::bind(cluster.etcd(index)).is_err() {
            tick.tick().await;
        }
    };
    tokio::time::timeout(WAIT_LIMIT, freed).await.context("the killed member keeps its port")?;
    let begun = Instant::now();
    start(cluster, name).await?;
    Ok(begun.elapsed())
}

/// Starts a member and waits until it serves.
async fn start(cluster: &Arc<Cluster>, name: &'static str) -> Result<()> {
    let cluster = cluster.clone();
    tokio::task::spawn_blocking(move || cluster.start(name)).await?
}

/// Downloads a backup, and returns its size.
async fn save(client: &Client) -> Result<u64> {
    let (_requests, mut parts) = client
        .stream("/etcdserverpb.Maintenance/Snapshot", vec![framed(&pb::SnapshotRequest {})])
        .await?;
    let mut bytes = 0;
    loop {
        let part = pb::SnapshotResponse::decode(parts.next().await?)?;
        bytes += part.blob.len() as u64;
        if part.remaining_bytes == 0 {
            return Ok(bytes);
        }
    }
}

async fn compact(client: &Client) -> Result<()> {
    let newest = pb::RangeRequest { key: key(0), count_only: true, ..Default::default() };
    let found: pb::RangeResponse = client.call("/etcdserverpb.KV/Range", &newest).await?;
    let revision = found.header.context("a header")?.revision;
    let request = pb::CompactionRequest { revision, physical: true };
    let _: pb::CompactionResponse = client.call("/etcdserverpb.KV/Compact", &request).await?;
    rest(STEADY).await
}

/// Writes every key once.
async fn fill(store: &MeasuredStore, keys: u64) -> Result<()> {
    const WRITERS: u64 = 16;
    let clients = store.connect(Members::Leader, 4).await?;
    let writers = (0..WRITERS).map(|writer| {
        let client = clients[usize::try_from(writer).unwrap_or(0) % clients.len()].clone();
        tokio::spawn(async move {
            let step = usize::try_from(WRITERS * AT_ONCE)?;
            for first in (writer * AT_ONCE..keys).step_by(step) {
                let put = |number| pb::PutRequest {
                    key: key(number),
                    value: value(VALUE_BYTES),
                    ..Default::default()
                };
                let op = |number| pb::RequestOp { request: Some(Request::RequestPut(put(number))) };
                let success = (first..(first + AT_ONCE).min(keys)).map(op).collect();
                let txn = pb::TxnRequest { success, ..Default::default() };
                client.raw("/etcdserverpb.KV/Txn", framed(&txn)).await?;
            }
            anyhow::Ok(())
        })
    });
    for writer in writers.collect::<Vec<_>>() {
        writer.await??;
    }
    Ok(())
}

/// Writes need only two members. A start of the third would otherwise include all that it has yet
/// to receive.
async fn await_all_members(store: &MeasuredStore) -> Result<()> {
    let (get, mut tick) = (
        framed(&pb::RangeRequest { key: key(0), ..Default::default() }),
        tokio::time::interval(Duration::from_millis(100)),
    );
    for member in store.connect(Members::All, MEMBERS.len()).await? {
        let read = async {
            while member.raw("/etcdserverpb.KV/Range", get.clone()).await.is_err() {
                tick.tick().await;
            }
        };
        tokio::time::timeout(WAIT_LIMIT, read).await.context("a member does not catch up")?;
    }
    Ok(())
}

/// Watchers of all keys, each on a stream of its own, that count their events.
struct Watchers {
    seen: Vec<Arc<AtomicU64>>,
    readers: Vec<tokio::task::JoinHandle<Result<()>>>,
}

impl Watchers {
    async fn start(store: &MeasuredStore, watchers: usize) -> Result<Self> {
        let mut connections = store.connect(Members::Leader, watchers.div_ceil(20)).await?;
        connections.extend(store.connect(Members::Follower, watchers.div_ceil(20)).await?);
        let (mut seen, mut readers) = (Vec::new(), Vec::new());
        for watcher in 0..watchers {
            let create = pb::WatchCreateRequest {
                key: Bytes::from_static(b"scale/"),
                range_end: Bytes::from_static(b"scale0"),
                ..Default::default()
            };
            let request =
                pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
            let connection = &connections[watcher % connections.len()];
            let (requests, mut answers) =
                connection.stream("/etcdserverpb.Watch/Watch", vec![framed(&request)]).await?;
            answers.next().await?;
            let counter = Arc::new(AtomicU64::new(0));
            seen.push(counter.clone());
            readers.push(tokio::spawn(async move {
                let _requests = requests;
                loop {
                    let response = pb::WatchResponse::decode(answers.next().await?)?;
                    ensure!(
                        !response.canceled,
                        "a watch was cancelled: {}",
                        response.cancel_reason
                    );
                    counter.fetch_add(response.events.len() as u64, Ordering::Relaxed);
                }
            }));
        }
        Ok(Self { seen, readers })
    }

    /// Waits until every watcher has received so many events, and returns how long that took.
    async fn end(self, written: u64) -> Result<Duration> {
        let begun = Instant::now();
        let least = || self.seen.iter().map(|seen| seen.load(Ordering::Relaxed)).min().unwrap_or(0);
        while least() < written {
            ensure!(
                begun.elapsed() < WAIT_LIMIT,
                "a watcher has seen {} of {written} writes",
                least()
            );
            ensure!(
                !self.readers.iter().any(tokio::task::JoinHandle::is_finished),
                "a watcher has ended"
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let took = begun.elapsed();
        self.readers.iter().for_each(tokio::task::JoinHandle::abort);
        let most = self.seen.iter().map(|seen| seen.load(Ordering::Relaxed)).max().unwrap_or(0);
        ensure!(most == written, "a watcher has seen {most} events of {written} writes");
        Ok(took)
    }
}

fn memory(cluster: &Cluster, what: &str) -> Result<()> {
    let mut members = Vec::new();
    for name in MEMBERS {
        let pid = cluster.pid(name)?;
        let (now, peak) = (usage::of(&[pid])?.memory_bytes, usage::peak(pid)?);
        members.push(format!("{} MB (peak {})", megabytes(now), megabytes(peak)));
    }
    println!("{what}: {}", members.join(", "));
    Ok(())
}
