//! openraft's log storage: the log on the disk, and a cache of the newest entries, so that
//! replication and apply do not read from the disk what was written a moment ago.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};
use parking_lot::Mutex;
use planted_bugs::planted;

use crate::environment::simulation::run_blocking;
use crate::node::metrics::Metrics;
use crate::raft::types::{Entry, LogId, TypeConfig, Vote};
use crate::repair::damage::DamageReporter;
use crate::storage::log::disk::LogDisk;
use crate::storage::log::entry::entry_size;
use crate::storage::log::pending_writes::PendingWrites;
use crate::storage::log::size::LogSize;

/// The size of the cache. Followers that lag further are served from the disk.
const CACHE_BYTES_MAX: usize = 4 << 20;

/// Entries stay in the cache about this long, or up to twice as long: by then every healthy member
/// has applied them.
const TRIM_EVERY: Duration = Duration::from_secs(1);

/// The cache keeps room for this many entries when it shrinks.
const ENTRIES_MIN: usize = 64;

/// The size of the entries in one message to a follower, unless a single entry is larger.
const READ_BYTES_MAX: usize = 1 << 20;

/// The pause after a damaged entry. openraft logs each empty result, and a purge waits for the read.
const REREAD_AFTER: Duration = Duration::from_millis(500);

/// The log of this member. Clones share it.
#[derive(Clone)]
pub(crate) struct LogStorage {
    disk: Arc<LogDisk>,
    cache: Arc<Mutex<EntryCache>>,
    pending_writes: Arc<PendingWrites>,
    size: Arc<LogSize>,
    metrics: Arc<Metrics>,
    /// `None` before Raft runs, and once this clone has reported an unreadable entry.
    damage: Option<DamageReporter>,
}

/// The newest entries of the log, without gaps.
#[derive(Default)]
struct EntryCache {
    entries: VecDeque<Entry>,
    bytes: usize,
    /// The last durable entry. Entries after it must stay in the cache.
    durable: Option<u64>,
    /// The newest entry at the last call of [`EntryCache::trim`].
    newest_at_trim: u64,
}

/// Trims the cache of the log. Unlike [`LogStorage`], it does not keep the disk open.
pub(crate) struct CacheTrimmer(Arc<Mutex<EntryCache>>);

impl CacheTrimmer {
    /// Drops old durable entries for as long as the member runs. They would otherwise stay until
    /// newer ones fill the cache.
    pub(crate) async fn run(self) {
        loop {
            tokio::time::sleep(TRIM_EVERY).await;
            self.0.lock().trim();
        }
    }
}

impl EntryCache {
    fn first(&self) -> Option<u64> {
        self.entries.front().map(|e| e.log_id.index)
    }

    fn push(&mut self, entry: Entry) {
        if let Some(last) = self.entries.back().map(|last| last.log_id) {
            let next = entry.log_id;
            assert!(
                next.index == last.index + 1 && next > last,
                "entry {next} does not follow {last}"
            );
        }
        self.bytes += entry_size(&entry);
        self.entries.push_back(entry);
    }

    fn pop_front(&mut self) {
        if let Some(entry) = self.entries.pop_front() {
            self.bytes -= entry_size(&entry);
        }
    }

    /// Drops the oldest durable entries while the cache is too large.
    fn shrink(&mut self) {
        while self.bytes > CACHE_BYTES_MAX
            && self.first().is_some_and(|first| Some(first) <= self.durable)
        {
            self.pop_front();
        }
    }

    /// Drops the durable entries that were cached at the last call, but never the newest entry.
    fn trim(&mut self) {
        let old = self.durable.min(Some(self.newest_at_trim));
        while self.entries.len() > 1 && self.first() <= old {
            self.pop_front();
        }
        self.entries.shrink_to(ENTRIES_MIN);
        self.newest_at_trim = self.entries.back().map_or(0, |newest| newest.log_id.index);
    }

    fn truncate(&mut self, after: Option<u64>) {
        while let Some(last) = self.entries.back()
            && Some(last.log_id.index) > after
        {
            self.bytes -= entry_size(last);
            self.entries.pop_back();
        }
        self.durable = self.durable.min(after);
    }

    /// Copies entries `start..end`, as far as they are cached, up to a limit of bytes, but at least
    /// one.
    fn read(&self, start: u64, end: u64, limit: usize, into: &mut Vec<Entry>) {
        let Some(first) = self.first() else { return };
        let skip = usize::try_from(start.saturating_sub(first)).unwrap_or(usize::MAX);
        let mut bytes = into.iter().map(entry_size).sum::<usize>();
        for entry in self.entries.iter().skip(skip).take_while(|e| e.log_id.index < end) {
            bytes += entry_size(entry);
            if bytes > limit && !into.is_empty() {
                return;
            }
            into.push(entry.clone());
        }
    }
}

impl LogStorage {
    pub(crate) fn new(
        disk: LogDisk,
        pending_writes: Arc<PendingWrites>,
        metrics: Arc<Metrics>,
    ) -> Self {
        let counted = metrics.clone();
        disk.on_sync(Box::new(move |took| counted.fsync_us.record_duration(took)));
        Self {
            disk: Arc::new(disk),
            cache: Arc::default(),
            pending_writes,
            size: Arc::default(),
            metrics,
            damage: None,
        }
    }

    /// Names where damage goes that a write or the replication meets.
    pub(crate) fn report_damage_to(&mut self, damage: DamageReporter) {
        self.damage = Some(damage.clone());
        self.disk.on_damage(Box::new(move |why| damage.report(why)));
    }

    pub(crate) fn disk(&self) -> Arc<LogDisk> {
        self.disk.clone()
    }

    pub(crate) fn cache_trimmer(&self) -> CacheTrimmer {
        CacheTrimmer(self.cache.clone())
    }

    pub(crate) fn size(&self) -> Arc<LogSize> {
        self.size.clone()
    }

    /// Reads entries `start..end` up to a limit of bytes: from the cache, and from the disk those
    /// that are older.
    async fn read(&self, start: u64, end: u64, limit: usize) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        let first = {
            let cache = self.cache.lock();
            match cache.first() {
                Some(first) if first <= start => {
                    cache.read(start, end, limit, &mut entries);
                    return Ok(entries);
                }
                first => first,
            }
        };

        let disk = self.disk.clone();
        let upto = first.map_or(end, |first| first.min(end));
        entries = run_blocking(move || disk.read(start, upto, limit)).await?;

        let next = entries.last().map(|e| e.log_id.index + 1);
        if next == first && next.is_some_and(|next| next < end) {
            // The cache goes on where the disk ended, unless it has dropped entries meanwhile.
            let cache = self.cache.lock();
            if cache.first() == first {
                cache.read(next.unwrap_or(start), end, limit, &mut entries);
            }
        }
        Ok(entries)
    }
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before + 1,
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last + 1,
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

impl RaftLogReader<TypeConfig> for LogStorage {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let (start, end) = bounds(&range);
        let mut entries = self.read(start, end, usize::MAX).await?;
        // The cache may have dropped entries between the two reads.
        while let Some(last) = entries.last()
            && last.log_id.index + 1 < end
        {
            let more = self.read(last.log_id.index + 1, end, usize::MAX).await?;
            if more.is_empty() {
                break;
            }
            entries.extend(more);
        }
        Ok(entries)
    }

    /// Only the replication reads this way. openraft ends after an error, and sends a heartbeat after
    /// an empty result. So a follower that needs a damaged entry waits for another leader, or for
    /// the snapshot after the entry's purge.
    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        match self.read(start, end, READ_BYTES_MAX).await {
            Err(error) if raft_log::Error::is_damage_in(&error) => {
                if let Some(damage) = self.damage.take() {
                    damage.report(format!("a member needs an entry of the log: {error}"));
                }
                tokio::time::sleep(REREAD_AFTER).await;
                Ok(Vec::new())
            }
            read => read,
        }
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.disk.vote())
    }
}

impl RaftLogStorage<TypeConfig> for LogStorage {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let (last_purged_log_id, last_log_id) = self.disk.range();
        Ok(LogState { last_purged_log_id, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let saved = self.disk.vote().map(|saved| saved.leader_id);
        assert!(saved <= Some(vote.leader_id), "the vote falls from {saved:?} to {vote}");
        // Raft needs only term and candidate on the disk. That the candidate has won is not worth
        // two more syncs in each election.
        if saved == Some(vote.leader_id) {
            self.disk.set_vote(*vote);
            return Ok(());
        }

        let ticket = self.pending_writes.begin();
        let saved = self.disk.save_vote(*vote).await;
        self.pending_writes.end(ticket);
        saved
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let Some(last) = entries.last().map(|e| e.log_id.index) else {
            callback.io_completed(Ok(()));
            return Ok(());
        };

        self.size.add(last, entries.iter().map(|e| entry_size(e) as u64).sum());
        // Before replication can find the entries in the cache: linearizable reads rely on that.
        let ticket = self.pending_writes.begin();
        {
            let mut cache = self.cache.lock();
            for entry in &entries {
                cache.push(entry.clone());
            }
        }

        let pending_writes = self.pending_writes.clone();
        let cache = self.cache.clone();
        let metrics = self.metrics.clone();
        self.disk.append(entries, move |written| {
            metrics.append_us.record_duration(pending_writes.end(ticket));
            if written.is_ok() {
                let mut cache = cache.lock();
                cache.durable = cache.durable.max(Some(last));
                cache.shrink();
            }
            callback.io_completed(written);
        });
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        if let Some(committed) = &committed {
            self.disk.save_committed(committed);
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.disk.committed())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let after = last.map(|id| id.index);
        let committed = *self.disk.commits().borrow();
        assert!(
            after >= committed,
            "the log is truncated after {after:?}, but committed up to {committed:?}"
        );
        let after = if planted!(LogTruncatedTooFar) {
            after.map(|index| index.saturating_sub(2))
        } else {
            after
        };
        self.size.truncate(after);
        self.disk.truncate_after(after).await?;
        self.cache.lock().truncate(after);
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        self.size.purge(upto.index);
        let is_committed_and_durable = {
            let mut cache = self.cache.lock();
            while cache.first().is_some_and(|first| first <= upto.index) {
                cache.pop_front();
            }
            Some(upto.index) <= cache.durable.min(*self.disk.commits().borrow())
        };

        let purged = self.disk.purge(upto);
        if !is_committed_and_durable {
            return purged.await;
        }
        // The core sends no heartbeats while it waits here, and committed entries that outlive a
        // crash do no harm.
        tokio::spawn(async move {
            purged.await.inspect_err(|error| tracing::error!("purging the log: {error}"))
        });
        Ok(())
    }
}
