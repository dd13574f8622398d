//! The Raft log of this member: openraft's log storage over `raft/log`, and the format of its
//! entries.

pub(crate) mod disk;
pub(crate) mod entry;
pub(crate) mod payload;
pub(crate) mod pending_writes;
pub(crate) mod retention;
pub(crate) mod size;
pub(crate) mod storage;
pub(crate) mod writer_thread;
