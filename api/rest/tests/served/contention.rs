//! Concurrent writers of one object: an update without a revision is repeated, without asking a
//! quorum again.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use api_json::json;
use futures::future::join_all;
use http::StatusCode;
use parking_lot::Mutex;
use raft_state::store::{
    BoxFuture, Cursor, LeaseTime, Member, ProposeError, ReadError, ReadLevel, Store, StoreStatus,
    WatchError,
};
use raft_state::{Command, Outcome, Revision, Snapshot};
use tests_solo::{FollowerStore, Solo};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::server::{Answer, Server};

const MAP: &str = "/api/v1/namespaces/default/configmaps/wanted";

#[tokio::test(start_paused = true)]
async fn an_update_is_repeated_after_a_conflict_without_a_quorum() {
    let store = Solo::new();
    let contended = FollowerStore::of(store.clone());
    let server = Server::over(contended.clone(), store).await;
    let object = |data: &str| json!({"metadata": {"name": "wanted"}, "data": {"v": data}});
    server.post(&MAP.replace("/wanted", ""), &object("0")).await.ok();
    for rivals in [0, 3, 20, 200] {
        contended.competing_writes.store(rivals, Ordering::SeqCst);
        contended.linearizable_reads.store(0, Ordering::SeqCst);
        let answer = server.put(MAP, &object(&format!("after {rivals}"))).await;
        assert_eq!(answer.code, StatusCode::OK, "{rivals} rivals");
        assert_eq!(contended.linearizable_reads.load(Ordering::SeqCst), 0, "{rivals} rivals");
    }
}

/// The time from a proposal's place in the leader's log to its commit.
const COMMIT: Duration = Duration::from_millis(4);

/// The state after each proposal, with the time at which the leader has committed it.
type Log = Arc<Mutex<Vec<(Instant, Snapshot)>>>;

/// A master in virtual time: its proposals and the news of commits each travel for `distance`.
struct Master {
    store: Arc<Solo>,
    log: Log,
    distance: Duration,
    proposals: AtomicUsize,
    /// The proposal with this number waits for `gate`, as behind a slow webhook.
    held: AtomicUsize,
    gate: tokio::sync::Mutex<()>,
}

type Deadline = std::time::Instant;

impl Store for Master {
    fn propose(
        &self,
        commands: Vec<Command>,
        deadline: Deadline,
    ) -> BoxFuture<'_, Result<Vec<Outcome>, ProposeError>> {
        Box::pin(async move {
            let number = self.proposals.fetch_add(1, Ordering::SeqCst) + 1;
            if number == self.held.load(Ordering::SeqCst) {
                drop(self.gate.lock().await);
            }
            sleep(self.distance).await;
            let outcomes = self.store.propose(commands, deadline).await;
            self.log.lock().push((Instant::now() + COMMIT, self.store.snapshot()));
            sleep(COMMIT + self.distance).await;
            outcomes
        })
    }

    fn read(&self, _: ReadLevel, _: Deadline) -> BoxFuture<'_, Result<Snapshot, ReadError>> {
        Box::pin(async { Ok(self.snapshot()) })
    }

    fn snapshot(&self) -> Snapshot {
        let log = self.log.lock();
        let known = log.iter().rev().find(|(at, _)| *at + self.distance <= Instant::now());
        known.unwrap_or(&log[0]).1.clone()
    }

    fn commit_time(&self) -> Option<Duration> {
        Some(COMMIT + 2 * self.distance)
    }

    fn watch(&self, prefix: &[u8], after: Revision) -> Result<Box<dyn Cursor>, WatchError> {
        self.store.watch(prefix, after)
    }

    fn watch_from(&self, prefix: &[u8], first: Revision) -> Result<Box<dyn Cursor>, WatchError> {
        self.store.watch_from(prefix, first)
    }

    fn lease_keep_alive(
        &self,
        ids: Vec<i64>,
        deadline: Deadline,
    ) -> BoxFuture<'_, Result<Vec<Option<LeaseTime>>, ReadError>> {
        self.store.lease_keep_alive(ids, deadline)
    }

    fn lease_times(
        &self,
        ids: Vec<i64>,
        deadline: Deadline,
    ) -> BoxFuture<'_, Result<Vec<Option<LeaseTime>>, ReadError>> {
        self.store.lease_times(ids, deadline)
    }

    fn status(&self) -> watch::Receiver<StoreStatus> {
        self.store.status()
    }
}

/// Masters at these distances from the leader, and the ConfigMap that their clients patch.
async fn masters(distances_ms: &[u64], timeout: Duration) -> Vec<(Server, Arc<Master>)> {
    let first = Server::new().await;
    first.post(&MAP.replace("/wanted", ""), &json!({"metadata": {"name": "wanted"}})).await.ok();
    let members = vec![Member::default(); distances_ms.len()];
    first.store.status.send_modify(|status| status.members = members);

    let log = Log::new(Mutex::new(vec![(Instant::now(), first.store.snapshot())]));
    let mut masters = Vec::new();
    for distance_ms in distances_ms {
        let master = Arc::new(Master {
            store: first.store.clone(),
            log: log.clone(),
            distance: Duration::from_millis(*distance_ms),
            proposals: AtomicUsize::new(0),
            held: AtomicUsize::new(0),
            gate: tokio::sync::Mutex::default(),
        });
        let server = first.member(master.clone(), |config| config.request_timeout = timeout).await;
        master.proposals.store(0, Ordering::SeqCst);
        masters.push((server, master));
    }
    masters
}

/// Long enough in virtual time for every test here.
const TIMEOUT: Duration = Duration::from_secs(60);

async fn patch(server: &Server, key: &str, value: usize) -> Answer {
    let mut patch = json!({"data": {}});
    patch["data"][key] = value.to_string().into();
    server.patch(MAP, "application/merge-patch+json", &patch).await
}

#[tokio::test(start_paused = true)]
async fn contended_patches_all_succeed_with_few_proposals() {
    let (server, master) = &masters(&[0], TIMEOUT).await[0];
    let client = |number: usize| async move {
        for round in 0..3 {
            patch(server, &format!("k{number}"), round).await.ok();
        }
    };
    join_all((0..48).map(client)).await;

    let data = server.get(MAP).await.ok()["data"].clone();
    assert!((0..48).all(|number| data[format!("k{number}").as_str()] == "2"), "{data}");
    let proposals = master.proposals.load(Ordering::SeqCst);
    assert!(proposals <= 3 * 144, "{proposals} proposals for 144 patches");
}

#[tokio::test(start_paused = true)]
async fn busy_writers_at_three_masters_all_get_their_share() {
    const PATCHES: usize = 600;
    let masters = masters(&[0, 2, 3], TIMEOUT).await;
    let done = [0, 0, 0].map(AtomicUsize::new);
    let is_over = AtomicBool::new(false);
    let client = async |number: usize| {
        let at = number % masters.len();
        while !is_over.load(Ordering::SeqCst) {
            let round = done.iter().map(|count| count.load(Ordering::SeqCst)).sum();
            is_over.fetch_or(round >= PATCHES, Ordering::SeqCst);
            patch(&masters[at].0, &format!("k{number}"), round).await.ok();
            done[at].fetch_add(1, Ordering::SeqCst);
            // The way to the client and back.
            sleep(Duration::from_millis(1)).await;
        }
    };
    join_all((0..24).map(client)).await;

    let done = done.map(AtomicUsize::into_inner);
    assert!(done.iter().all(|count| *count >= PATCHES / 6), "patches at each master: {done:?}");
}

#[tokio::test(start_paused = true)]
async fn a_write_that_names_a_revision_gets_its_conflict_without_a_turn() {
    // The patches of these clients would take until after the deadline.
    let (server, _) = &masters(&[50], Duration::from_secs(2)).await[0];
    let read = server.get(MAP).await.ok();
    let version = &read["metadata"]["resourceVersion"];
    let changed = json!({"metadata": read["metadata"], "data": {"a": "b"}});
    let pinned_patch = json!({"metadata": {"resourceVersion": version}, "data": {"a": "c"}});
    let precondition = json!({"preconditions": {"resourceVersion": version}});

    let client = |number: usize| async move { patch(server, &format!("k{number}"), 0).await };
    let pinned = async {
        // They begin after the patches, and before the first of those is applied.
        sleep(Duration::from_millis(10)).await;
        tokio::join!(
            server.put(MAP, &changed),
            server.patch(MAP, "application/merge-patch+json", &pinned_patch),
            server.delete(MAP, &precondition),
        )
    };
    let (_, (put, patched, deleted)) = tokio::join!(join_all((0..200).map(client)), pinned);
    assert_eq!([put.code, patched.code, deleted.code], [StatusCode::CONFLICT; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_stalled_attempt_does_not_hold_its_turn() {
    let (server, master) = &masters(&[0], TIMEOUT).await[0];
    // Eight first attempts, and then the first one that has a turn.
    master.held.store(9, Ordering::SeqCst);
    let gate = Mutex::new(Some(master.gate.lock().await));
    let done = AtomicUsize::new(0);
    let client = async |number: usize| {
        patch(server, &format!("k{number}"), 0).await.ok();
        if done.fetch_add(1, Ordering::SeqCst) + 1 == 7 {
            gate.lock().take();
        }
    };
    join_all((0..8).map(client)).await;
    assert_eq!(done.into_inner(), 8);
}

#[tokio::test(start_paused = true)]
async fn a_patch_that_waits_until_its_deadline_is_not_applied() {
    // The patches of these clients would take twenty seconds of virtual time.
    let (server, _) = &masters(&[50], Duration::from_secs(2)).await[0];
    let client = |number: usize| async move { patch(server, &format!("k{number}"), 0).await.code };
    let codes = join_all((0..200).map(client)).await;

    let data = server.get(MAP).await.ok()["data"].clone();
    for (number, code) in codes.iter().enumerate() {
        let is_applied = !data[format!("k{number}").as_str()].is_null();
        assert_eq!(*code, if is_applied { StatusCode::OK } else { StatusCode::GATEWAY_TIMEOUT });
    }
    assert!(codes.contains(&StatusCode::OK) && codes.contains(&StatusCode::GATEWAY_TIMEOUT));
}
