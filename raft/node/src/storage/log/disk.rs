//! The log on the disk, in openraft's types.
//!
//! openraft counts log indexes from 0. Records on the disk count from 1, so that 0 can say that
//! there is none.

use std::io;
use std::path::Path;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use raft_log::codec;
use tokio::sync::{oneshot, watch};

use crate::environment::log_writer::{Done, LogWriter};
use crate::raft::types::{Entry, LeaderId, LogId, Vote};
use crate::storage::log::entry::{StoredId, decode_entry, encode_entry, loaded_id, stored_id};
use crate::storage::log::writer_thread::WriterThread;

/// The log and the vote of this member on its disk.
pub(crate) struct LogDisk {
    writer: Box<dyn LogWriter>,
    recovered: Mutex<RecoveredLog>,
    purged: watch::Sender<Option<LogId>>,
    commits: watch::Sender<Option<u64>>,
}

/// The log as it was when it was opened, and the latest vote.
struct RecoveredLog {
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    last: Option<LogId>,
}

impl LogDisk {
    /// Opens the log in a directory. Blocks. `before_write` is called before each write, on the
    /// thread that writes.
    pub(crate) fn open(
        directory: &Path,
        before_write: impl Fn() + Send + 'static,
    ) -> io::Result<Self> {
        let (writer, recovered) = WriterThread::open(directory, before_write)?;
        Self::new(Box::new(writer), recovered)
    }

    /// Wraps a writer, given what it found when it opened the log.
    pub(crate) fn new(
        writer: Box<dyn LogWriter>,
        recovered: raft_log::RecoveredLog,
    ) -> io::Result<Self> {
        let recovered = RecoveredLog::decode(&*writer, recovered)?;
        let purged = watch::Sender::new(recovered.purged);
        Ok(Self {
            writer,
            recovered: Mutex::new(recovered),
            purged,
            commits: watch::Sender::new(None),
        })
    }

    /// Sets a callback that gets the duration of every sync.
    pub(crate) fn on_sync(&self, callback: raft_log::OnSync) {
        self.writer.on_sync(callback);
    }

    /// Sets a callback for entries that a write finds to be lost.
    pub(crate) fn on_damage(&self, callback: raft_log::OnDamage) {
        self.writer.on_damage(callback);
    }

    pub(crate) fn vote(&self) -> Option<Vote> {
        self.recovered.lock().vote
    }

    /// The last entry that was known to be committed when the log was opened.
    pub(crate) fn committed(&self) -> Option<LogId> {
        self.recovered.lock().committed
    }

    /// The last purged entry and the last entry when the log was opened.
    pub(crate) fn range(&self) -> (Option<LogId>, Option<LogId>) {
        let recovered = self.recovered.lock();
        (recovered.purged, recovered.last)
    }

    /// The last entry when the log was opened.
    pub(crate) fn last_at_open(&self) -> Option<LogId> {
        self.recovered.lock().last
    }

    /// The last entry that was purged, or is being purged. All entries after it are there.
    pub(crate) fn purged(&self) -> watch::Receiver<Option<LogId>> {
        self.purged.subscribe()
    }

    /// The index of the latest commit since the log was opened.
    pub(crate) fn commits(&self) -> watch::Receiver<Option<u64>> {
        self.commits.subscribe()
    }

    /// Entries `start..end`, up to a limit of bytes. Blocks.
    pub(crate) fn read(&self, start: u64, end: u64, limit: usize) -> io::Result<Vec<Entry>> {
        let records = self.writer.read(start + 1, end.saturating_add(1), limit)?;
        records.iter().map(|(index, record)| decode_entry(*index, record)).collect()
    }

    /// Checks the log from an index on. Returns the bytes read, and the index at which to continue.
    /// Blocks.
    pub(crate) fn scan(
        &self,
        from: u64,
        bytes_max: u64,
    ) -> Result<(u64, Option<u64>), raft_log::Error> {
        self.writer.scan(from, bytes_max)
    }

    /// Appends entries. `done` is called when they are durable, or with an error when they never
    /// will be.
    pub(crate) fn append(
        &self,
        entries: Vec<Entry>,
        done: impl FnOnce(io::Result<()>) + Send + 'static,
    ) {
        self.writer
            .append(Box::new(move || entries.iter().map(encode_entry).collect()), Box::new(done));
    }

    pub(crate) async fn save_vote(&self, vote: Vote) -> io::Result<()> {
        let bytes = codec::encode(&(vote.leader_id.term, vote.leader_id.node_id, vote.committed));
        wait(|done| self.writer.save_vote(bytes, done)).await?;
        self.set_vote(vote);
        Ok(())
    }

    /// Sets the vote in memory alone.
    pub(crate) fn set_vote(&self, vote: Vote) {
        self.recovered.lock().vote = Some(vote);
    }

    /// Saves how far the log is committed, as a hint for the next start. Nobody waits for it.
    pub(crate) fn save_committed(&self, committed: &LogId) {
        let before = self.commits.send_replace(Some(committed.index));
        assert!(
            before <= Some(committed.index),
            "the commit index falls from {before:?} to {committed}"
        );
        self.writer.save_committed(codec::encode(&stored_id(committed)));
    }

    pub(crate) async fn truncate_after(&self, last: Option<u64>) -> io::Result<()> {
        wait(|done| self.writer.truncate_after(last.map_or(0, |index| index + 1), done)).await
    }

    /// Starts to delete the entries up to this one. The future ends when that is durable.
    pub(crate) fn purge(&self, upto: LogId) -> BoxFuture<'static, io::Result<()>> {
        self.purged.send_replace(Some(upto));
        wait(|done| self.writer.purge(upto.index + 1, codec::encode(&stored_id(&upto)), done))
    }
}

/// Starts a write. The future ends when it is durable.
fn wait(write: impl FnOnce(Done)) -> BoxFuture<'static, io::Result<()>> {
    let (done, written) = oneshot::channel();
    // Sending fails if the caller has stopped.
    write(Box::new(move |result| drop(done.send(result))));
    Box::pin(async {
        written.await.map_err(|_| io::Error::other("the thread that writes the log is gone"))?
    })
}

impl RecoveredLog {
    fn decode(writer: &dyn LogWriter, recovered: raft_log::RecoveredLog) -> io::Result<Self> {
        let vote: Option<(u64, u64, bool)> =
            recovered.vote.map(|bytes| codec::decode("the vote", &bytes)).transpose()?;
        let committed: Option<StoredId> = recovered
            .committed
            .map(|bytes| codec::decode("the committed index", &bytes))
            .transpose()?;
        let purged: Option<StoredId> = recovered
            .purged
            .map(|(_, bytes)| codec::decode("the purged index", &bytes))
            .transpose()?;
        let purged = purged.map(loaded_id);

        let last = match recovered.range {
            None => purged,
            Some((_, last)) => read_log_id(writer, last)?,
        };
        let vote = vote.map(|(term, node_id, committed)| Vote {
            leader_id: LeaderId { term, node_id },
            committed,
        });

        // Earlier builds wrote the committed index ahead of its entry. So it counts only when that
        // entry is there, and never below what was purged.
        let committed = match committed.map(loaded_id) {
            Some(id) if purged.is_none_or(|purged| purged.index < id.index) => {
                read_log_id(writer, id.index + 1)?.filter(|found| *found == id)
            }
            other => other.and(purged),
        };
        Ok(Self { vote, committed, purged, last })
    }
}

/// The log id of the entry in a record; `None` if the log has no such record.
fn read_log_id(writer: &dyn LogWriter, record_index: u64) -> io::Result<Option<LogId>> {
    let records = writer.read(record_index, record_index + 1, usize::MAX)?;
    let Some((index, record)) = records.first() else { return Ok(None) };
    Ok(Some(decode_entry(*index, record)?.log_id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::{Payload, log_id};

    #[test]
    fn the_committed_index_counts_only_with_its_entry() {
        let directory = tempfile::tempdir().expect("a directory");
        for (what, said, counts) in [
            ("an entry that is there", (4, 1, 2), true),
            ("an entry that another leader replaced", (5, 2, 2), false),
            ("an entry that is not there yet", (4, 1, 3), false),
        ] {
            let directory = directory.path().join(what);
            let (writer, _) = WriterThread::open(&directory, || ()).expect("a log");
            let entries =
                (0..=2).map(|index| Entry { log_id: log_id(4, 1, index), payload: Payload::Blank });
            let records = entries.map(|entry| encode_entry(&entry)).collect();
            writer.append(Box::new(move || records), Box::new(|written| written.expect("a disk")));
            writer.save_committed(codec::encode::<StoredId>(&said));
            drop(writer);
            let committed = LogDisk::open(&directory, || ()).expect("a log").committed();
            assert_eq!(committed, counts.then(|| loaded_id(said)), "{what}");
        }
    }
}
