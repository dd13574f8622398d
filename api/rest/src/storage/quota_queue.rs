//! Where a master's writes to the same quotas take turns: a race between them would only waste commits.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use api_admission::quota::Demand;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use raft_state::store::{ReadLevel, Store};
use raft_state::{Author, Entry, ObjectCommand, Revision};

use super::write_error::WriteError;
use crate::Status;

/// After so many turns that had to be waited for, a master lets the others in. The leader learns of each commit first, and would
/// win every race for a quota for as long as it has writes waiting.
const TURNS_MAX: u32 = 8;

/// A master that shares a busy quota with others pauses for as long as so many of its commits take, so that they take turns and each
/// command carries many writes.
const PAUSE_COMMITS: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// The queues, by the hash of a namespace.
#[derive(Default)]
pub(crate) struct QuotaQueues([QuotaQueue; 32]);

impl QuotaQueues {
    pub(crate) fn of(&self, namespace: &str) -> &QuotaQueue {
        let mut hasher = DefaultHasher::new();
        namespace.hash(&mut hasher);
        &self.0[hasher.finish() as usize % self.0.len()]
    }
}

/// The writes of some namespaces.
#[derive(Default)]
pub(crate) struct QuotaQueue {
    turns: tokio::sync::Mutex<Turns>,
    writes: Mutex<Vec<Weak<QueuedWrite>>>,
}

impl QuotaQueue {
    /// Offers a write to whoever has a turn, until it is dropped.
    pub(crate) fn join(&self, write: QueuedWrite) -> Arc<QueuedWrite> {
        let (write, mut writes) = (Arc::new(write), self.writes.lock());
        writes.retain(|other| other.strong_count() > 0);
        writes.push(Arc::downgrade(&write));
        write
    }

    /// The writes that are in no command which may be applied. Only who has the turn may put them into one.
    pub(crate) fn waiting(&self) -> Vec<Arc<QueuedWrite>> {
        self.writes.lock().iter().filter_map(Weak::upgrade).filter(|write| write.is_waiting()).collect()
    }

    pub(crate) async fn turn(&self) -> Turn<'_> {
        match self.turns.try_lock() {
            Ok(turns) => Turn { turns, has_waited: false },
            Err(_) => Turn { turns: self.turns.lock().await, has_waited: true },
        }
    }
}

/// What a turn knows of the earlier ones.
#[derive(Default)]
struct Turns {
    /// How many had to be waited for since the last pause.
    waited: u32,
    /// The key of the quota that was charged last, and the version that this gave it.
    charged: (Arc<[u8]>, u64),
    paused_until: Option<tokio::time::Instant>,
}

/// The right to propose for a queue.
pub(crate) struct Turn<'a> {
    turns: tokio::sync::MutexGuard<'a, Turns>,
    has_waited: bool,
}

impl Turn<'_> {
    /// Pauses when it is time to let other masters in.
    pub(crate) async fn yield_to_other_masters(
        &mut self,
        store: &dyn Store,
        deadline: Instant,
    ) -> Result<(), WriteError> {
        self.turns.waited += u32::from(self.has_waited);
        if let Some(until) = self.turns.paused_until {
            tokio::time::sleep_until(until).await;
            (self.turns.waited, self.turns.paused_until) = (0, None);
        } else if self.turns.waited >= TURNS_MAX {
            self.turns.waited = 0;
            // One round trip for another master to learn of the last commit, and one for its proposal to arrive.
            for _ in 0..2 {
                let read = store.read(ReadLevel::Linearizable, deadline).await;
                read.map_err(|error| WriteError::OnSnapshot(Status::from_read_error(&error, None)))?;
            }
        }
        Ok(())
    }

    /// Records that a command of so many writes has charged this version of a quota.
    pub(crate) fn record_charge(&mut self, quota: &Entry, writes: usize, took: Duration) {
        let (key, version) = std::mem::replace(&mut self.turns.charged, (quota.key.clone(), quota.version + 1));
        if key == quota.key && version != quota.version && writes > 1 {
            self.turns.paused_until = Some(tokio::time::Instant::now() + (took * PAUSE_COMMITS).min(PAUSE_MAX));
        }
    }
}

/// A command of several writes, which ends with the revision of the first. It goes on when the request that proposed it is
/// cancelled: each of the writes can wait for it.
pub(crate) type Commit = Shared<BoxFuture<'static, Result<Revision, WriteError>>>;

/// A write, with all that another request needs to charge and propose it.
pub(crate) struct QueuedWrite {
    pub(crate) namespace: String,
    pub(crate) demand: Box<Demand>,
    pub(crate) command: ObjectCommand,
    pub(crate) author: Author,
    pub(crate) bytes: usize,
    pub(crate) deadline: Instant,
    /// The last command that it was put into, and the number of writes before it there.
    pub(crate) place: Mutex<Option<(Commit, u64)>>,
}

impl QueuedWrite {
    fn is_waiting(&self) -> bool {
        self.place.lock().as_ref().is_none_or(|(commit, _)| matches!(commit.peek(), Some(Err(WriteError::Refused(_)))))
    }

    /// What came of it in another request's turn; `None` when it is still to be written.
    pub(crate) async fn outcome(&self) -> Option<Result<Revision, WriteError>> {
        let (commit, position) = self.place.lock().clone()?;
        match commit.await {
            Err(WriteError::Refused(_)) => None,
            outcome => Some(outcome.map(|first| first + position)),
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_state::{Payload, RevisionKey, VersionRecord};
    use tests_solo::TestKeyring;

    use super::*;

    fn quota(key: &'static str, version: u64) -> Entry {
        let payload = Some(Payload::Opaque("{}".into()));
        let record: VersionRecord =
            VersionRecord { key: key.into(), payload, create_revision: 2, version, lease: 0, previous: None };
        Entry::from_record(RevisionKey::default(), &record, &TestKeyring).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn a_master_pauses_only_on_a_busy_quota_that_others_write_too() {
        for (what, key, version, writes, took_ms, pause_ms) in [
            ("nobody else has written", "a", 6, 9, 2, None),
            ("another master has", "a", 7, 9, 2, Some(6)),
            ("a slow commit", "a", 7, 9, 500, Some(20)),
            ("one client", "a", 7, 1, 2, None),
            ("another quota of the same queue", "b", 7, 9, 2, None),
        ] {
            let queue = QuotaQueue::default();
            let mut turn = queue.turn().await;
            turn.record_charge(&quota("a", 5), 9, Duration::ZERO);
            turn.record_charge(&quota(key, version), writes, Duration::from_millis(took_ms));
            let pause = turn.turns.paused_until.map(|until| (until - tokio::time::Instant::now()).as_millis());
            assert_eq!(pause, pause_ms, "{what}");
        }
    }
}
