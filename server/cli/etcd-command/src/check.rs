//! `--check`: reports whether this member can move in, while etcd still runs. It writes, locks and binds nothing.
//!
//! etcd changes its files under the reader, so a failed read is repeated before it counts.

use std::collections::HashMap;
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use futures::future::join_all;
use raft_admission::conversion::Refusal;
use raft_backup::etcd::Backend;
use raft_node::Limits;
use raft_state::State;
use raft_state::store::memory_budget::default_budget;
use rustix::fs::{Access, access, statvfs};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::{sleep, timeout};
use trireme_pki::keyring::Keyring;
use trireme_process::say;

use crate::config::Config;
use crate::move_in::source::{self, DATABASE, EtcdMember, Position};
use crate::tls;

/// How often a read is tried. Under heavy writes, most reads of a few pages still succeed.
const ATTEMPTS: u32 = 8;
/// More than the 100 ms after which etcd commits its database.
const ATTEMPT_PAUSE: Duration = Duration::from_millis(150);
/// DNS and TCP to a distant peer, with lost packets.
const CONNECT_LIMIT: Duration = Duration::from_secs(10);
/// What the memory budget counts for a key beside its bytes.
const KEY_OVERHEAD_BYTES: u64 = 160;
/// The memory of a converting member beside its keys: code, write buffers, and a segment of etcd's log.
const BASE_MEMORY_BYTES: u64 = 96 << 20;

/// Prints a line for each topic, and fails if the move would.
pub(crate) async fn run(config: Result<Config>, warnings: &[String]) -> Result<()> {
    let mut problems = 0;
    let mut report = |topic: &str, found: Result<String>| match found {
        Ok(text) => say!("ok       {topic}: {text}"),
        Err(error) => {
            problems += 1;
            say!("PROBLEM  {topic}: {error:#}");
        }
    };
    for warning in warnings {
        say!("warning  flags: {warning}");
    }

    match config {
        Err(error) => report("flags", Err(error)),
        Ok(config) => {
            report("flags", certificates(&config));
            let path = config.data_dir.join(DATABASE);
            match File::open(&path).with_context(|| format!("no etcd data at {}", path.display())) {
                Err(error) => report("data", Err(error)),
                Ok(database) => {
                    report("members", members(&config, &database).await);
                    report("log", retry(|| log(&config, &database)).await);
                    report("disk", disk(&config, &database));
                    report("memory", memory(&config, &database));
                }
            }
        }
    }
    ensure!(problems == 0, "this member cannot move in yet: keep etcd running, fix each problem, and check again");
    say!("This member can move in. Check the others too.");
    Ok(())
}

async fn retry<T>(read: impl Fn() -> Result<T>) -> Result<T> {
    for _ in 1..ATTEMPTS {
        if let Ok(found) = read() {
            return Ok(found);
        }
        sleep(ATTEMPT_PAUSE).await;
    }
    read()
}

fn certificates(config: &Config) -> Result<String> {
    let ports = [
        (&config.listen_clients, &config.client_tls),
        (&config.listen_metrics, &config.client_tls),
        (&config.listen_peers, &config.peer_tls),
    ];
    for (urls, flags) in ports {
        if urls.iter().any(|url| url.is_tls) && flags.self_signed_hosts.is_none() {
            tls::server(flags)?;
            tls::client(flags)?;
        }
    }
    Ok("all are accepted".to_owned())
}

async fn members(config: &Config, database: &File) -> Result<String> {
    let position = retry(|| Position::read(database, config)).await?;
    let is_restored = position.snapshot.is_some();
    ensure!(is_restored || !config.store_dir().exists(), "{}", Refusal::TwoHistories);

    let describe = |member: &EtcdMember| format!("{} ({:x}) at {}", member.name, member.id, member.address);
    if !is_restored && !config.forces_new_cluster {
        let others = position.members.iter().filter(|member| member.id != position.member_id);
        let probes =
            others.map(async |member| (!is_listening(config, &member.address).await).then(|| describe(member)));
        let silent: Vec<String> = join_all(probes).await.into_iter().flatten().collect();
        ensure!(
            silent.is_empty(),
            "no answer from {}. Every member must take part: start it, or run `etcdctl member remove` if it is lost",
            silent.join(", ")
        );
    }
    Ok(position.members.iter().map(describe).collect::<Vec<_>>().join(", "))
}

async fn is_listening(config: &Config, address: &str) -> bool {
    if config.cluster.peer_url.is_unix {
        return UnixStream::connect(address).await.is_ok();
    }
    matches!(timeout(CONNECT_LIMIT, TcpStream::connect(address)).await, Ok(Ok(_)))
}

/// Looks for unapplied entries that only etcd can apply.
fn log(config: &Config, database: &File) -> Result<String> {
    let backend = Backend::open(database)?;
    let applied = backend.applied_index()?;
    let mut state = State::new(Arc::new(Keyring::generate()?));
    if let Some((at, users)) = backend.users(Vec::new().into())? {
        state.load_record(at, &users).ok().context("the users cannot be loaded")?;
    }
    let tail = source::read_wal(config, applied, applied)?.tail;
    server_etcd::check_replay(&state.snapshot(), &tail).map_err(|error| anyhow!("{error}: write any key"))?;
    Ok("it is complete, and can be replayed".to_owned())
}

fn disk(config: &Config, database: &File) -> Result<String> {
    access(&config.data_dir, Access::WRITE_OK).context("this user cannot write to the data directory")?;
    let space = statvfs(&config.data_dir)?;
    let free = space.f_bavail * space.f_frsize;
    // A peer's database, and the store.
    let needed = database.metadata()?.len() * 2 + Limits::default().reserve_bytes;
    let found = format!("the move needs up to {} MiB, and {} MiB are free", mib(needed), mib(free));
    ensure!(needed <= free, "{found}: free some space, or compact and defragment etcd");
    Ok(found)
}

fn memory(config: &Config, database: &File) -> Result<String> {
    let available = trireme_master::etcd_member::memory_limit_bytes().context("/proc/meminfo cannot be read")?;
    let live = live_bytes(database)?;
    let budget = config.memory_budget_bytes.unwrap_or(default_budget(available));
    // The allocator adds up to a quarter.
    let needed = BASE_MEMORY_BYTES + live + live / 4;
    let [live_mib, budget_mib, needed_mib, available_mib] = [live, budget, needed, available].map(mib);
    let found = format!(
        "live keys take {live_mib} MiB of a budget of {budget_mib} MiB; the move needs about {needed_mib} MiB of {available_mib} MiB"
    );
    ensure!(needed <= available, "{found}: give the member more memory");
    ensure!(live < budget, "{found}. New keys would be refused: give the member more memory, or raise --memory-budget");
    Ok(found)
}

/// The size of the live keys. A busy etcd reuses the pages of its latest revisions before the scan reaches them, so the scan that
/// got furthest counts.
fn live_bytes(database: &File) -> Result<u64> {
    let hasher = RandomState::new();
    let mut furthest = (0, 0);
    for _ in 0..ATTEMPTS {
        let modified = database.metadata()?.modified()?;
        // By the hash of the key: the check shares etcd's memory limit.
        let mut sizes = HashMap::new();
        let mut revision = 0;
        let scanned = Backend::open(database)?.scan(Vec::new().into(), |at, record| {
            revision = at.revision;
            let key = hasher.hash_one(&record.key);
            match record.payload {
                Some(value) => sizes.insert(key, (record.key.len() + value.len()) as u64 + KEY_OVERHEAD_BYTES),
                None => sizes.remove(&key),
            };
            Ok(())
        });
        let bytes = sizes.into_values().sum();
        if scanned.is_ok() || database.metadata()?.modified()? == modified {
            return Ok(scanned.map(|_| bytes)?);
        }
        furthest = furthest.max((revision, bytes));
    }
    Ok(furthest.1)
}

fn mib(bytes: u64) -> u64 {
    bytes.div_ceil(1 << 20)
}
