//! The threads of a member: Raft's, for the core and the peer port alone, so that no load on the
//! API delays a heartbeat; and workers for what blocks.
//!
//! They have the priority of all others: `docs/decisions/raft/batching.md`.

pub(crate) mod raft_thread;
pub(crate) mod worker;
