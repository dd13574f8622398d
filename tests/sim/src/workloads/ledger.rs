//! A bank whose accounts are custom objects and keys, written by transactions over both.
//!
//! Only the holder of a lock writes, and its rivals often depose it. It keeps the balances in its
//! memory and names no version, so only its guard and its request ids keep the sum right.

use std::sync::Arc;

use api_json::{Value, json};
use api_rest::StatusReason;
use api_rest::loopback::{Address, Verb};
use api_rest::transaction::{Transaction, Write};
use bytes::Bytes;
use http::{Method, Request};
use raft_state::store::ReadLevel;
use raft_state::txn::{Compare, Op, Operand, Put, Relation, Txn};
use raft_state::{Command, Entry, KeyRange, Revision, Snapshot};

use super::objects::propose;
use super::watches;
use crate::common::client_history::{Read, TransferAnswer};
use crate::common::cluster::Cluster;
use crate::common::rng::Rng;
use crate::common::tasks::WORLD;
use crate::kube::transaction_client::TransactionClient;
use crate::kube::user::User;

/// The prefix of the accounts that are objects.
const OBJECTS: &str = "/registry/bank.example.com/accounts/";
/// Their collection in the API.
const PATH: &str = "/apis/bank.example.com/v1/accounts";
/// The prefix of the accounts that are keys.
const KEYS: &str = "ledger/accounts/";
/// The key of the lock. Its lease is its holder's.
pub const LOCK: &str = "ledger/lock";
/// Each transfer puts its id here: its writer's lease, a dash and a number.
pub const RECEIPT: &str = "ledger/receipt";

/// So many accounts are objects, and as many are keys.
const OF_EACH: usize = 3;
const OPENING: i64 = 100;
/// The sum of all accounts.
pub const TOTAL: i64 = OPENING * 2 * OF_EACH as i64;

/// Each candidate has this many ids of leases, above those of the other workloads.
const LEASE_IDS: i64 = 100_000;
/// A lock is never renewed, so where leases expire, that deposes a leader too.
const TTL_S: i64 = 1;
/// How long a read may take.
const LIMIT_US: u64 = 2_000_000;
/// The longest pause of a leader or a reader.
const PAUSE_US: u64 = 40_000;
/// The longest pause of a rival: a leader makes about ten transfers.
const RIVAL_PAUSE_US: u64 = 500_000;
/// How often a leader sends an earlier transfer again, like a request that was delayed.
const REPEAT_PERMILLE: u64 = 150;

type Balances = [i64; 2 * OF_EACH];

/// Starts one candidate more than `clients`, so that each has a rival; a reader; and watchers.
pub fn start(cluster: &Arc<Cluster>, rng: &Rng, clients: u64) {
    for number in 0..=clients {
        let candidate = Candidate {
            user: User::new(cluster.clone(), rng.fork(number), "bank"),
            client: TransactionClient::new(cluster.clone(), rng.fork(100 + number)),
            lease: (number.cast_signed() + 1) * LEASE_IDS,
        };
        cluster.with_history(|history| history.busy += 1);
        cluster.spawner.spawn(WORLD, candidate.run());
    }
    cluster.with_history(|history| history.busy += 1);
    cluster.spawner.spawn(WORLD, list(User::new(cluster.clone(), rng.fork(200), "auditor")));
    for (number, prefix) in (300..).zip(["", OBJECTS, KEYS]) {
        watches::start_one(cluster, rng.fork(number), prefix);
    }
}

/// The balance of an entry, if it is an account.
pub fn balance(entry: &Entry) -> Option<i64> {
    if entry.key.starts_with(OBJECTS.as_bytes()) {
        let object: Value = api_json::from_slice(&entry.value()).ok()?;
        return object["spec"]["balance"].as_i64();
    }
    if !entry.key.starts_with(KEYS.as_bytes()) {
        return None;
    }
    str::from_utf8(&entry.value()).ok()?.parse().ok()
}

fn key(account: usize) -> String {
    format!("{}{account}", if account < OF_EACH { OBJECTS } else { KEYS })
}

/// `None` before the bank has opened.
fn balances(snapshot: &Snapshot) -> Option<Balances> {
    let mut balances = Balances::default();
    for (account, slot) in balances.iter_mut().enumerate() {
        *slot = balance(snapshot.get(key(account).as_bytes())?)?;
    }
    Some(balances)
}

fn put(key: String, value: String, lease: i64) -> Put {
    Put { key: key.into(), value: Some(value.into()), lease: Some(lease), want_previous: false }
}

/// Holds if the lock was created at this revision; with 0, if it is free.
fn lock_created_at(revision: Revision) -> Compare {
    let operand = Operand::CreateRevision(revision.cast_signed());
    Compare { keys: KeyRange::one(LOCK.into()), relation: Relation::Equal, operand }
}

fn is_closing(user: &User) -> bool {
    user.cluster.with_history(|history| history.closing)
}

async fn read(user: &mut User, level: ReadLevel) -> Option<Snapshot> {
    let store = user.cluster.pick(&mut user.rng)?;
    let clock = &user.cluster.clock;
    store.read(level, clock.instant(clock.now_us() + LIMIT_US)).await.ok()
}

/// Lists the accounts again and again, also from stale members.
async fn list(mut user: User) {
    while !is_closing(&user) {
        user.pause(PAUSE_US).await;
        let level =
            if user.rng.permille(500) { ReadLevel::Linearizable } else { ReadLevel::AtLeast(1) };
        let sent_us = user.cluster.clock.now_us();
        let floor = user.cluster.with_history(|history| history.known_revision);
        let Some(snapshot) = read(&mut user, level).await else { continue };

        let revision = snapshot.revision();
        let reads = [OBJECTS, KEYS].map(Bytes::from).map(|prefix| {
            let entries = snapshot.range(&prefix, None);
            let entries =
                entries.map(|entry| (entry.key_bytes(), entry.mod_revision, entry.bytes()));
            let entries = entries.collect();
            Read { sent_us, floor, level, revision, prefix, entries }
        });
        user.cluster.with_history(|history| {
            history.learn(revision);
            history.reads.extend(reads);
        });
    }
    user.cluster.with_history(|history| history.busy -= 1);
}

/// New balances for some accounts.
#[derive(Clone)]
struct Transfer {
    /// Its request id.
    id: String,
    /// Whether it creates the accounts.
    opens: bool,
    balances: Vec<(usize, i64)>,
}

impl Transfer {
    /// Moves money from one account to up to three others.
    fn draw(id: String, rng: &mut Rng, balances: &mut Balances) -> Self {
        let from = rng.index(balances.len());
        let mut changed = vec![from];
        for _ in 0..rng.between(1, 3) {
            let to = (from + 1 + rng.index(balances.len() - 1)) % balances.len();
            let amount = rng.between(1, 30).cast_signed();
            balances[from] -= amount;
            balances[to] += amount;
            if !changed.contains(&to) {
                changed.push(to);
            }
        }
        let balances = changed.into_iter().map(|account| (account, balances[account])).collect();
        Self { id, opens: false, balances }
    }

    fn transaction(&self, lock: Revision) -> Transaction {
        let accounts = self.balances.iter().map(|(account, sum)| self.write(*account, *sum));
        let receipt = Write::Put(put(RECEIPT.to_owned(), self.id.clone(), 0));
        let writes = accounts.chain([receipt]).collect();
        Transaction { compares: vec![lock_created_at(lock)], writes, ..Transaction::default() }
    }

    fn write(&self, account: usize, balance: i64) -> Write {
        if account >= OF_EACH {
            return Write::Put(put(key(account), balance.to_string(), 0));
        }
        let object = json!({
            "apiVersion": "bank.example.com/v1",
            "kind": "Account",
            "metadata": {"name": account.to_string()},
            "spec": {"balance": balance},
        });
        let (method, path, media_type) = if self.opens {
            (Method::POST, PATH.to_owned(), "application/json")
        } else {
            (Method::PATCH, format!("{PATH}/{account}"), "application/merge-patch+json")
        };
        let request =
            Request::builder().method(method).uri(path).header("content-type", media_type);
        Write::Object(Box::new(request.body(object.to_string().into()).expect("a valid request")))
    }
}

/// A program that campaigns for the lock, and makes transfers while it believes that it holds it.
struct Candidate {
    user: User,
    client: TransactionClient,
    /// The lease of its latest campaign.
    lease: i64,
}

impl Candidate {
    async fn run(mut self) {
        while !is_closing(&self.user) && self.define_accounts().await.is_none() {
            self.user.pause(PAUSE_US).await;
        }
        while !is_closing(&self.user) {
            self.user.pause(RIVAL_PAUSE_US).await;
            if let Some(snapshot) = self.campaign().await
                && let Some(lock) = snapshot.get(LOCK.as_bytes())
                && lock.lease == self.lease
            {
                self.lead(lock.create_revision, balances(&snapshot)).await;
            }
        }
        self.user.cluster.with_history(|history| history.busy -= 1);
    }

    /// Creates the definition, and establishes it: most worlds have no controller for that.
    async fn define_accounts(&mut self) -> Option<()> {
        let address = Address {
            group: "apiextensions.k8s.io",
            plural: "customresourcedefinitions",
            namespace: String::new(),
            name: "accounts.bank.example.com".to_owned(),
        };
        let names = json!({
            "plural": "accounts", "singular": "account", "kind": "Account", "listKind": "AccountList",
        });
        let spec = json!({"type": "object", "properties": {"balance": {"type": "integer"}}});
        let schema = json!({"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}});
        let definition = json!({
            "metadata": {"name": address.name.clone()},
            "spec": {
                "group": "bank.example.com", "scope": "Cluster", "names": names.clone(),
                "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
            },
        });
        let conditions = json!([{"type": "Established", "status": "True"}]);
        let patch = json!({"status": {"acceptedNames": names, "conditions": conditions}});

        let establish = Verb::Merge { subresource: "status", patch, at: None };
        for verb in [Verb::Create(definition), establish] {
            let Err(status) = self.user.call(&address, verb).await? else { continue };
            match status.reason {
                StatusReason::AlreadyExists => {}
                StatusReason::Invalid => panic!("the definition is wrong: {}", status.message),
                _ => return None,
            }
        }
        Some(())
    }

    /// Deposes the leader, and tries to take its lock. Returns the state after that.
    async fn campaign(&mut self) -> Option<Snapshot> {
        let cluster = self.user.cluster.clone();
        let store = cluster.pick(&mut self.user.rng)?;
        self.lease += 1;
        let holder = store.snapshot().get(LOCK.as_bytes()).map(|lock| lock.lease);
        let revoke = holder.map(|id| Command::LeaseRevoke { id });
        let grant = Command::LeaseGrant { id: self.lease, ttl_s: TTL_S };
        let lock = Command::EtcdTxn(Txn {
            compares: vec![lock_created_at(0)],
            then: vec![Op::Put(put(LOCK.to_owned(), String::new(), self.lease))],
            otherwise: Vec::new(),
        });
        propose(&cluster, &*store, revoke.into_iter().chain([grant, lock]).collect()).await;
        read(&mut self.user, ReadLevel::Linearizable).await
    }

    /// Makes transfers until one is not applied. `lock` is the revision at which it took the lock.
    async fn lead(&mut self, lock: Revision, mut balances: Option<Balances>) {
        let mut made: Vec<Transfer> = Vec::new();
        loop {
            let rng = &mut self.user.rng;
            let id = format!("{}-{}", self.lease, made.len());
            let transfer = match &mut balances {
                None => {
                    let opening = balances.insert([OPENING; _]);
                    Transfer { id, opens: true, balances: (0..).zip(*opening).collect() }
                }
                Some(_) if !made.is_empty() && rng.permille(REPEAT_PERMILLE) => {
                    made[rng.index(made.len())].clone()
                }
                Some(balances) => Transfer::draw(id, rng, balances),
            };
            if self.send(&transfer, lock).await != Some(true) {
                return;
            }
            made.push(transfer);
            self.user.pause(PAUSE_US).await;
        }
    }

    /// Sends a transfer until it has an answer, and returns whether it is applied. `None` when the
    /// world ends first.
    async fn send(&mut self, transfer: &Transfer, lock: Revision) -> Option<bool> {
        while !is_closing(&self.user) {
            let Some(answer) = self.client.attempt(&transfer.id, transfer.transaction(lock)).await
            else {
                self.user.pause(PAUSE_US).await;
                continue;
            };
            let is_applied = matches!(answer, TransferAnswer::Applied(_));
            self.user.cluster.with_history(|history| {
                if let TransferAnswer::Applied(revision) = answer {
                    history.learn(revision);
                }
                history.transfers.push((transfer.id.clone(), answer));
            });
            return Some(is_applied);
        }
        None
    }
}
