//! The [worker](crate::environment::threads::worker) that writes this member's log.
//!
//! With a single writer, the Raft core goes on while the database makes room, and a vote never
//! overtakes an append.
//! Writes that arrive during a sync share the next one.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;

use bytes::Bytes;
use parking_lot::Mutex;
use raft_log::RecoveredLog;

use crate::environment::log_writer::{Done, LogWriter, Records};
use crate::environment::threads::worker::Worker;

type Job = Box<dyn FnOnce(&raft_log::Log) + Send>;

/// At most this many writes share a sync.
const WRITES_PER_SYNC: usize = 64;

/// The log of `raft/log`, and the thread that writes it.
pub(crate) struct WriterThread {
    log: Arc<raft_log::Log>,
    /// `None` only while it is dropped.
    jobs: Option<Worker<Job>>,
    writer: Option<JoinHandle<()>>,
    /// The committed index that the next append saves.
    committed: Mutex<Option<Vec<u8>>>,
}

impl WriterThread {
    /// Opens the log in a directory. Blocks. `before_write` is called before each write, on the
    /// thread that writes.
    pub(crate) fn open(
        directory: &Path,
        before_write: impl Fn() + Send + 'static,
    ) -> io::Result<(Self, RecoveredLog)> {
        let (log, recovered) = raft_log::Log::open(directory)?;
        let log = Arc::new(log);
        let writes = log.clone();
        let (jobs, writer) = Worker::start("log-writer", move |jobs: Vec<Job>| {
            let mut jobs = jobs.into_iter();
            while jobs.len() > 0 {
                for job in jobs.by_ref().take(WRITES_PER_SYNC) {
                    before_write();
                    job(&writes);
                }
                // Here entries become durable: only this calls the `done` of each append.
                writes.sync();
            }
        })?;
        Ok((Self { log, jobs: Some(jobs), writer, committed: Mutex::default() }, recovered))
    }

    fn submit(&self, job: impl FnOnce(&raft_log::Log) + Send + 'static) {
        if let Some(jobs) = &self.jobs {
            jobs.submit(Box::new(job));
        }
    }
}

impl LogWriter for WriterThread {
    fn on_sync(&self, callback: raft_log::OnSync) {
        self.log.on_sync(callback);
    }

    fn on_damage(&self, callback: raft_log::OnDamage) {
        self.log.on_damage(callback);
    }

    fn read(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<Vec<(u64, Bytes)>> {
        Ok(self.log.read(from, to, bytes_max)?)
    }

    fn scan(&self, from: u64, bytes_max: u64) -> Result<(u64, Option<u64>), raft_log::Error> {
        self.log.scan(from, bytes_max)
    }

    fn append(&self, records: Records, done: Done) {
        let done =
            Box::new(|written: Result<(), raft_log::Error>| done(written.map_err(io::Error::from)));
        let committed = self.committed.lock().take();
        self.submit(move |log| log.append(&records(), committed.as_deref(), done));
    }

    fn save_vote(&self, vote: Vec<u8>, done: Done) {
        self.submit(move |log| done(log.save_vote(&vote).map_err(io::Error::from)));
    }

    fn save_committed(&self, committed: Vec<u8>) {
        // It is not worth a write of its own, so the next append saves it. That also orders it
        // after the queued writes, which may include the entries that it refers to.
        *self.committed.lock() = Some(committed);
    }

    fn truncate_after(&self, index: u64, done: Done) {
        self.submit(move |log| done(log.truncate_after(index).map_err(io::Error::from)));
    }

    fn purge(&self, index: u64, id: Vec<u8>, done: Done) {
        self.submit(move |log| done(log.purge(index, &id).map_err(io::Error::from)));
    }
}

impl Drop for WriterThread {
    fn drop(&mut self) {
        if let Some(committed) = self.committed.lock().take() {
            // A failure does no harm: the index is only a hint.
            self.submit(move |log| drop(log.save_committed(&committed)));
        }
        drop(self.jobs.take());
        if let Some(writer) = self.writer.take() {
            // The thread ends once its queue is empty. A panic was reported when it happened.
            let _ = writer.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::mpsc;

    use super::*;

    fn record(index: u64) -> Records {
        Box::new(move || vec![(index, Bytes::from(format!("record {index}")))])
    }

    /// What a start finds in a copy of the directory, as after a power failure.
    fn after_a_crash(directory: &Path) -> RecoveredLog {
        fn copy(from: &Path, to: &Path) {
            fs::create_dir_all(to).expect("a directory");
            for entry in fs::read_dir(from).expect("a directory") {
                let entry = entry.expect("an entry");
                let to = to.join(entry.file_name());
                if entry.path().is_dir() {
                    copy(&entry.path(), &to);
                } else {
                    fs::copy(entry.path(), to).expect("a file");
                }
            }
        }
        let kept = tempfile::tempdir().expect("a directory");
        copy(directory, kept.path());
        raft_log::Log::open(kept.path()).expect("a log").1
    }

    #[test]
    fn the_committed_index_never_reaches_the_disk_before_its_entries() {
        let directory = tempfile::tempdir().expect("a directory");
        let (may_write, turns) = mpsc::channel::<()>();
        let before_write = move || turns.recv().unwrap_or_default();
        let (log, _) = WriterThread::open(directory.path(), before_write).expect("a log");
        let append = |index| {
            let (told, done) = mpsc::channel();
            log.append(
                record(index),
                Box::new(move |written| told.send(written.is_ok()).expect("a test")),
            );
            done
        };
        let first = append(1);
        let second = append(2);
        log.save_committed(b"2".to_vec());
        may_write.send(()).expect("a writer");
        may_write.send(()).expect("a writer");
        assert!(first.recv().expect("a writer") && second.recv().expect("a writer"));
        assert_eq!(
            after_a_crash(directory.path()).committed,
            None,
            "appends that were queued before do not save it"
        );
        let third = append(3);
        may_write.send(()).expect("a writer");
        assert!(third.recv().expect("a writer"));
        assert_eq!(after_a_crash(directory.path()).committed.as_deref(), Some(&b"2"[..]));
        log.save_committed(b"3".to_vec());
        drop(may_write);
        drop(log);
        assert_eq!(
            after_a_crash(directory.path()).committed.as_deref(),
            Some(&b"3"[..]),
            "the last one is saved at the end"
        );
    }
}
