//! The replicated state of this member: applied from the log, read, hashed, and copied as
//! snapshots.

pub(crate) mod applied;
pub(crate) mod applier;
pub(crate) mod apply_backlog;
pub(crate) mod checkpoint;
pub(crate) mod hash_history;
pub(crate) mod health;
mod history_pruner;
pub(crate) mod lowering;
pub(crate) mod machine;
pub(crate) mod pending_proposals;
pub(crate) mod proposal;
pub(crate) mod reader;
pub(crate) mod removed_ids;
pub(crate) mod replay;
mod replica;
mod standing_file;
