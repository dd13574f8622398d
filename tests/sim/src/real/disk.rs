//! The disk under a member's log: writes in their order, and which of them survive a crash.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use raft_log::{Error, RecoveredLog};

use crate::common::rng::Rng;

/// One write, in the order in which a member makes them.
#[derive(Clone, Debug)]
pub(super) enum Write {
    /// Records with their log indexes.
    Append(Vec<(u64, Bytes)>),
    Vote(Vec<u8>),
    Committed(Vec<u8>),
    /// Deletes all records above an index.
    TruncateAfter(u64),
    /// Deletes all records up to an index, and keeps the id of the last.
    Purge(u64, Vec<u8>),
}

/// The contents of a disk.
#[derive(Clone, Debug, Default)]
pub(super) struct Contents {
    pub(super) records: BTreeMap<u64, Bytes>,
    vote: Option<Bytes>,
    committed: Option<Bytes>,
    purged: Option<(u64, Bytes)>,
}

impl Contents {
    /// The index of the last record, also if that is purged; 0 for an empty log.
    pub(super) fn last_index(&self) -> u64 {
        let purged = self.purged.as_ref().map(|(index, _)| index);
        self.records.keys().next_back().or(purged).copied().unwrap_or(0)
    }

    /// The index of the last purged record; 0 while the log has all.
    pub(super) fn purged_index(&self) -> u64 {
        self.purged.as_ref().map_or(0, |(index, _)| *index)
    }

    fn apply(&mut self, write: &Write) {
        match write {
            Write::Append(records) => self.records.extend(records.iter().cloned()),
            Write::Vote(vote) => self.vote = Some(vote.clone().into()),
            Write::Committed(committed) => self.committed = Some(committed.clone().into()),
            Write::TruncateAfter(index) => drop(self.records.split_off(&(index + 1))),
            Write::Purge(index, id) => {
                self.purged = Some((*index, id.clone().into()));
                self.records = self.records.split_off(&(index + 1));
            }
        }
    }
}

/// A disk. It outlives the processes that write to it.
#[derive(Debug)]
pub struct Disk {
    pub(super) durable: Contents,
    /// The durable contents with all writes that are not synced yet.
    pub(super) written: Contents,
    pending: VecDeque<Write>,
    rng: Rng,
    /// How long a sync takes, shortest and longest, microseconds.
    pub sync_us: (u64, u64),
    /// No sync ends.
    pub hangs: bool,
    /// The process that writes was killed and still runs: its writes are ignored.
    pub ignores_writes: bool,
    /// The member has discarded a log with entries, and the world has not checked yet that it was
    /// allowed to.
    pub(super) was_discarded: bool,
    /// A bit of the log has flipped. A scrub finds it, and so does a start.
    pub(super) is_damaged: bool,
}

/// A disk that its machine shares with the process on it.
pub type SharedDisk = Arc<Mutex<Disk>>;

impl Disk {
    /// An empty disk.
    pub fn new(rng: Rng, sync_us: (u64, u64)) -> Self {
        let (durable, written) = Default::default();
        Self {
            durable,
            written,
            pending: VecDeque::new(),
            rng,
            sync_us,
            hangs: false,
            ignores_writes: false,
            was_discarded: false,
            is_damaged: false,
        }
    }

    /// Replaces the contents, while no log is open.
    pub(super) fn replace(&mut self, contents: Contents) {
        self.pending.clear();
        self.is_damaged = false;
        self.written = contents.clone();
        self.durable = contents;
    }

    pub(super) fn write(&mut self, write: Write) {
        self.written.apply(&write);
        self.pending.push_back(write);
    }

    /// Begins a sync: how many writes it covers, and how long it takes, microseconds.
    pub(super) fn begin_sync(&mut self) -> (usize, u64) {
        let (low, high) = self.sync_us;
        (self.pending.len(), self.rng.between(low, high))
    }

    pub(super) fn sync(&mut self, count: usize) {
        for write in self.pending.drain(..count) {
            self.durable.apply(&write);
        }
    }

    /// The power fails. Writes that were not synced are lost; with `torn`, the first of them may
    /// have reached the disk, the last of those in part. A partial record fails its checksum and is
    /// cut off with all that follows.
    pub fn lose_power(&mut self, rng: &mut Rng, torn: bool) {
        let pending = std::mem::take(&mut self.pending);
        let kept = if torn { rng.index(pending.len() + 1) } else { 0 };
        for write in pending.iter().take(kept) {
            self.durable.apply(write);
        }
        if torn && let Some(Write::Append(records)) = pending.get(kept) {
            let some = records[..rng.index(records.len())].to_vec();
            self.durable.apply(&Write::Append(some));
        }
        self.written = self.durable.clone();
        self.hangs = false;
    }

    /// Only the process was killed: the operating system still writes what it was given.
    pub fn sync_all(&mut self) {
        self.sync(self.pending.len());
    }

    /// Checks all records.
    pub(super) fn verify(&self) -> Result<(), Error> {
        if self.is_damaged {
            return Err(Error::Damaged { what: "the log", detail: "a bit has flipped".to_owned() });
        }
        Ok(())
    }

    /// What a start finds.
    pub fn recover(&self) -> RecoveredLog {
        let contents = &self.written;
        let range = contents
            .records
            .first_key_value()
            .zip(contents.records.last_key_value())
            .map(|((first, _), (last, _))| (*first, *last));
        let (vote, committed, purged) = (&contents.vote, &contents.committed, &contents.purged);
        RecoveredLog {
            vote: vote.clone(),
            committed: committed.clone(),
            purged: purged.clone(),
            range,
        }
    }
}
