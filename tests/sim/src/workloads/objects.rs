//! Clients that write and read the same few objects: create, put, compare-and-set, delete, alone
//! and in batches; reads of all levels.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use raft_state::store::{ProposeError, ReadError, ReadLevel, Store};
use raft_state::{Action, Command, Expect, ObjectCommand, Outcome, Payload, Revision};

use crate::common::client_history::{Read, Write};
use crate::common::cluster::Cluster;
use crate::common::rng::Rng;
use crate::common::tasks::WORLD;

/// How long a call may take.
const LIMIT_US: u64 = 3_000_000;
/// The resources of the objects.
const RESOURCES: [&str; 2] = ["configmaps", "secrets"];

/// Starts the clients.
pub fn start(cluster: &Arc<Cluster>, rng: &Rng, clients: u64) {
    let mut shape = rng.fork(900);
    let keys = shape.between(1, 8);
    let pause_us = *shape.pick(&[1_000, 10_000, 100_000]).unwrap_or(&10_000);
    spawn(cluster, rng, clients, Shape { keys, pause_us, pick: Cluster::pick });
}

/// Starts clients that keep the leader busy and ask no follower, so that the leader holds entries
/// back from a spare one.
pub fn start_at_leader(cluster: &Arc<Cluster>, rng: &Rng, clients: u64) {
    spawn(
        cluster,
        rng,
        clients,
        Shape { keys: 8, pause_us: 1_000, pick: |cluster, _| cluster.leader() },
    );
}

/// Starts clients that make a few calls a second.
pub fn start_slow(cluster: &Arc<Cluster>, rng: &Rng, clients: u64) {
    spawn(cluster, rng, clients, Shape { keys: 4, pause_us: 200_000, pick: Cluster::pick });
}

/// What the clients of a world have in common.
#[derive(Clone, Copy)]
struct Shape {
    keys: u64,
    pause_us: u64,
    /// The member for the next call.
    pick: fn(&Cluster, &mut Rng) -> Option<Arc<dyn Store>>,
}

fn spawn(cluster: &Arc<Cluster>, rng: &Rng, clients: u64, shape: Shape) {
    for number in 0..clients {
        let client = Client {
            cluster: cluster.clone(),
            rng: rng.fork(number),
            number,
            shape,
            seen: BTreeMap::new(),
            written: 0,
        };
        cluster.with_history(|history| history.busy += 1);
        cluster.spawner.spawn(WORLD, client.run());
    }
}

struct Client {
    cluster: Arc<Cluster>,
    rng: Rng,
    number: u64,
    shape: Shape,
    /// The revision at which this client last saw each key.
    seen: BTreeMap<Bytes, Revision>,
    written: u64,
}

/// An object that holds a text. Clients write no text twice.
pub fn object(text: &str) -> Payload {
    Payload::Object {
        json: Bytes::from(format!(r#"{{"metadata":{{"name":"x"}},"data":"{text}"}}"#)),
        splice_at: 13,
    }
}

/// Proposes commands and records their outcomes.
pub async fn propose(
    cluster: &Cluster,
    store: &dyn Store,
    commands: Vec<Command>,
) -> Option<Vec<Outcome>> {
    let sent_us = cluster.clock.now_us();
    let floor = cluster.with_history(|history| history.known_revision);
    let deadline = cluster.clock.instant(sent_us + LIMIT_US);
    let proposed = store.propose(commands.clone(), deadline).await;
    let not_applied = matches!(proposed, Err(ProposeError::NotApplied(_)));
    let outcomes = proposed.ok();
    cluster.with_history(|history| {
        for (number, command) in commands.into_iter().enumerate() {
            let outcome = outcomes.as_ref().and_then(|outcomes| outcomes.get(number).cloned());
            if let Some(
                Outcome::Done { revision }
                | Outcome::EpochOpened { revision, .. }
                | Outcome::Txn { revision, .. }
                | Outcome::LeaseGranted { revision, .. }
                | Outcome::LeaseEnded { revision, .. },
            ) = &outcome
            {
                history.learn(*revision);
            }
            history.writes.push(Write { sent_us, floor, command, outcome, not_applied });
        }
    });
    outcomes
}

impl Client {
    async fn run(mut self) {
        while !self.cluster.with_history(|history| history.closing) {
            let pause_us = self.rng.between(1, 2 * self.shape.pause_us);
            self.cluster.clock.sleep(pause_us).await;
            let Some(store) = (self.shape.pick)(&self.cluster, &mut self.rng) else { continue };
            if self.rng.permille(650) {
                self.write(&*store).await;
            } else {
                self.read(&*store).await;
            }
        }
        self.cluster.with_history(|history| history.busy -= 1);
    }

    fn key(&mut self) -> Bytes {
        let resource = self.rng.pick(&RESOURCES).unwrap_or(&RESOURCES[0]);
        Bytes::from(format!(
            "/registry/core/{resource}/default/k{}",
            self.rng.below(self.shape.keys)
        ))
    }

    fn command(&mut self) -> Command {
        let key = self.key();
        self.written += 1;
        let put = Action::Put(object(&format!("{}-{}", self.number, self.written)));
        let (expect, action) = match self.rng.below(10) {
            0 | 1 => (Expect::Absent, put),
            2..=4 => (Expect::At(self.seen.get(&key).copied().unwrap_or(1)), put),
            5 => (Expect::At(self.seen.get(&key).copied().unwrap_or(1)), Action::Delete),
            6 => (Expect::Any, Action::Delete),
            _ => (Expect::Any, put),
        };
        Command::Object(ObjectCommand { key, epoch: None, expect, action })
    }

    async fn write(&mut self, store: &dyn Store) {
        let count = if self.rng.permille(200) { self.rng.between(2, 4) } else { 1 };
        let commands: Vec<Command> = (0..count).map(|_| self.command()).collect();
        let Some(outcomes) = propose(&self.cluster, store, commands.clone()).await else { return };
        for (command, outcome) in commands.into_iter().zip(outcomes) {
            if let (Command::Object(command), Outcome::Done { revision }) = (command, outcome) {
                self.seen.insert(command.key, revision);
            }
        }
    }

    async fn read(&mut self, store: &dyn Store) {
        let clock = self.cluster.clock.clone();
        let sent_us = clock.now_us();
        let floor = self.cluster.with_history(|history| history.known_revision);
        let level = match self.rng.below(10) {
            0..=6 => ReadLevel::Linearizable,
            7 => ReadLevel::AtLeast(floor),
            _ => ReadLevel::Exact(floor.saturating_sub(self.rng.below(20)).max(1)),
        };
        let prefix = match self.rng.permille(500) {
            true => self.key(),
            false => Bytes::from(format!(
                "/registry/core/{}/",
                self.rng.pick(&RESOURCES).unwrap_or(&RESOURCES[0])
            )),
        };
        let snapshot = match store.read(level, clock.instant(sent_us + LIMIT_US)).await {
            Ok(snapshot) => snapshot,
            // Watches check whether the floor is the true one.
            Err(
                ReadError::Compacted { .. }
                | ReadError::DeadlineExceeded { .. }
                | ReadError::Stopping(_),
            ) => return,
        };
        let entries: Vec<_> = snapshot
            .range(&prefix, None)
            .map(|entry| (entry.key_bytes(), entry.mod_revision, entry.bytes()))
            .collect();
        for (key, revision, _) in &entries {
            self.seen.insert(key.clone(), *revision);
        }
        let revision = snapshot.revision();
        self.cluster.with_history(|history| {
            history.learn(revision);
            history.reads.push(Read { sent_us, floor, level, revision, prefix, entries });
        });
    }
}
