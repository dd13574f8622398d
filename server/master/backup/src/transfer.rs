//! Channels for the bytes of backups, between a target and the code that makes or checks them.

use std::io;

use bytes::Bytes;
use tokio::sync::mpsc;

/// Chunks of a backup for a target to store.
pub(super) type UploadChunks = mpsc::Receiver<Bytes>;
/// Chunks of a backup that a target has stored.
pub(super) type DownloadChunks = mpsc::Receiver<io::Result<Bytes>>;
/// Chunks in a channel: enough that disk and network do not wait for each other, and little memory.
pub(super) const CHUNKS_AHEAD: usize = 4;
/// Segments that are read or removed at a time: enough to hide the round trips to a distant store.
pub(super) const PARALLEL_REQUESTS: usize = 16;

/// A file or object at a target, whether it is a backup or not.
pub(super) struct StoredObject {
    pub(super) name: String,
    pub(super) bytes: u64,
}
