//! A machine's disk: writes in their order, and which of them survive a crash.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use raft_state::history::{History, KeyPage, StoredChange, StoredVersion, read_changes, walk_back};
use raft_state::object_history::{HistoryTable, Rows, Unreadable};
use raft_state::store::BoxFuture;
use raft_state::{Revision, RevisionKey};

use super::raft::entry::{Config, MemberId};
use super::raft::log::Log;
use super::raft::storage::{Checkpoint, Recovered, Write};
use crate::common::clock::Clock;
use crate::common::rng::Rng;

/// The files of a member's state while its process runs: apply writes to them, readers of old
/// revisions read them.
#[derive(Clone)]
pub struct StateFiles {
    checkpoint: Arc<Mutex<Checkpoint>>,
    clock: Clock,
}

impl StateFiles {
    /// Files that hold this state.
    pub fn new(checkpoint: Checkpoint, clock: Clock) -> Self {
        Self { checkpoint: Arc::new(Mutex::new(checkpoint)), clock }
    }

    /// Reads or writes them.
    pub fn with<T>(&self, work: impl FnOnce(&mut Checkpoint) -> T) -> T {
        work(&mut self.checkpoint.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl History for StateFiles {
    fn versions_at(
        &self,
        later: Vec<RevisionKey>,
        revision: Revision,
        bytes_max: usize,
    ) -> BoxFuture<'_, Result<Option<Vec<StoredVersion>>, Unreadable>> {
        Box::pin(async move {
            self.clock.sleep(200).await;
            self.with(|checkpoint| {
                walk_back(&later, revision, bytes_max, |at| Ok(checkpoint.state.version(at)))
            })
        })
    }

    fn keys(&self, first: RevisionKey, max: usize) -> BoxFuture<'_, Result<KeyPage, Unreadable>> {
        Box::pin(async move {
            // Apply and compaction go on while a page is read, and while it is returned.
            self.clock.sleep(200).await;
            let page = self.with(|checkpoint| checkpoint.state.keys(first, max.min(16)));
            self.clock.sleep(200).await;
            Ok(page)
        })
    }

    fn changes(
        &self,
        wanted: Vec<RevisionKey>,
        with_previous: bool,
    ) -> BoxFuture<'_, Result<Option<Vec<StoredChange>>, Unreadable>> {
        Box::pin(async move {
            let changes = self.with(|checkpoint| {
                let get = |at| Ok(checkpoint.state.version(at));
                read_changes(&wanted, with_previous, get, get)
            });
            self.clock.sleep(200).await;
            changes
        })
    }
}

impl HistoryTable for StateFiles {
    fn read(&self, read: &mut dyn FnMut(&mut dyn Rows)) {
        read(&mut self.with(|checkpoint| checkpoint.state.history.clone()));
    }
}

/// A disk.
#[derive(Clone, Debug)]
pub struct Disk {
    term: u64,
    voted_for: Option<MemberId>,
    log: Log,
    checkpoint: Checkpoint,
    pending: VecDeque<(u64, Write)>,
}

impl Disk {
    /// The new disk of a member of this configuration.
    pub fn new(config: Config) -> Self {
        let checkpoint = Checkpoint::empty(config);
        Self { term: 0, voted_for: None, log: Log::default(), checkpoint, pending: VecDeque::new() }
    }

    /// Takes a write. It survives a crash once it is synced.
    pub fn write(&mut self, number: u64, write: Write) {
        self.pending.push_back((number, write));
    }

    /// The number of the last write, when it is not synced yet.
    pub fn unsynced(&self) -> Option<u64> {
        self.pending.back().map(|(number, _)| *number)
    }

    /// Syncs every write up to this number.
    pub fn sync(&mut self, number: u64) {
        while let Some((_, write)) = self.pending.pop_front_if(|(at, _)| *at <= number) {
            self.persist(write);
        }
    }

    fn persist(&mut self, write: Write) {
        match write {
            Write::Vote { term, voted_for } => (self.term, self.voted_for) = (term, voted_for),
            Write::Append(entries) => {
                for entry in entries {
                    self.log.push(entry);
                }
            }
            Write::Truncate { from } => self.log.truncate_from(from),
            Write::Purge { to } => self.log.purge_to(to),
            Write::Install(checkpoint) => {
                let rest =
                    match self.log.id_at(checkpoint.applied.index) == Some(checkpoint.applied) {
                        true => self.log.from(checkpoint.applied.index + 1, usize::MAX),
                        false => Vec::new(),
                    };
                self.log = Log::above(checkpoint.applied);
                for entry in rest {
                    self.log.push(entry);
                }
                self.checkpoint = checkpoint;
            }
            Write::Flush(checkpoint) => self.checkpoint = checkpoint,
        }
    }

    /// The power fails. Writes that were not synced are lost; with `torn`, the first of them may
    /// have reached the disk, the last of those in part. A partial record fails its checksum and is
    /// cut off with all that follows.
    pub fn crash(&mut self, rng: &mut Rng, torn: bool) {
        let pending = std::mem::take(&mut self.pending);
        let kept = if torn { rng.index(pending.len() + 1) } else { 0 };
        for (number, (_, write)) in pending.into_iter().enumerate() {
            if number < kept {
                self.persist(write);
                continue;
            }
            if let Write::Append(mut entries) = write
                && torn
            {
                entries.truncate(rng.index(entries.len()));
                self.persist(Write::Append(entries));
            }
            break;
        }
    }

    /// What a start finds: the Raft state, and the flushed state machine.
    pub fn recover(&self) -> (Recovered, Checkpoint) {
        let mut log = self.log.clone();
        // A flush may be ahead of a purge, never the other way round.
        let applied = self.checkpoint.applied;
        if applied.index > log.last().index {
            log = Log::above(applied);
        }
        let config = self.checkpoint.config.clone();
        (
            Recovered {
                term: self.term,
                voted_for: self.voted_for,
                log,
                config,
                applied: applied.index,
            },
            self.checkpoint.clone(),
        )
    }
}
