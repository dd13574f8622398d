//! The log writer: a log and a vote on a disk, as a member uses them.

use std::io;

use bytes::Bytes;

/// Called when a write is durable, or with an error when it never will be.
pub type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// Encodes the records of an append, with their indexes. The writer calls it, because encoding
/// takes a while.
pub type Records = Box<dyn FnOnce() -> Vec<(u64, Bytes)> + Send>;

/// A log and a vote on a disk. Writes are done in the order of the calls, and no write blocks its
/// caller. Indexes begin at 1.
///
/// `storage/log/writer_thread.rs` implements it over `raft/log`, and the simulator over a disk of its own.
pub trait LogWriter: Send + Sync {
    /// Sets a callback that gets the duration of every sync.
    fn on_sync(&self, callback: raft_log::OnSync);

    /// Sets a callback for records that a write finds to be lost.
    fn on_damage(&self, _callback: raft_log::OnDamage) {}

    /// Reads records from `from` (included) to `to` (excluded): fewer when they exceed `bytes_max`,
    /// but at least one. May block.
    ///
    /// # Errors
    /// When a record is damaged or missing.
    fn read(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<Vec<(u64, Bytes)>>;

    /// Checks about `bytes_max` of records, starting at `from`. Returns the bytes read, and the
    /// index at which to continue. May block.
    ///
    /// # Errors
    /// When a record is damaged.
    fn scan(&self, from: u64, bytes_max: u64) -> Result<(u64, Option<u64>), raft_log::Error>;

    /// Appends records. They can be read before they are durable.
    fn append(&self, records: Records, done: Done);

    fn save_vote(&self, vote: Vec<u8>, done: Done);

    /// Saves how far the log is committed. This is a hint for the next start, and nobody waits for
    /// it. It never reaches the disk before what was appended or truncated before this call.
    fn save_committed(&self, committed: Vec<u8>);

    fn truncate_after(&self, index: u64, done: Done);

    /// Deletes the records up to `index`, and stores `id` as the log id of the last deleted record.
    fn purge(&self, index: u64, id: Vec<u8>, done: Done);
}
