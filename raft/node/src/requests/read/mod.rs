//! Linearizable reads: ReadIndex (Raft thesis, 6.4), and whether this member is ready to serve
//! them.
//!
//! Every member serves reads from its own state, a follower too:
//! 1. The read begins, and asks for a *read index* (`read_index.rs`).
//! 2. The leader takes its commit index, once it has committed an entry of its own term. That
//!    covers every acknowledged write, unless a later leader exists.
//! 3. A quorum confirms, after the read began, that it still has its vote for this leader. So no
//!    later leader existed when the read began. Among three voters, the asking follower and the
//!    leader are that quorum (`pair.rs`).
//! 4. The member waits until it has applied that index, and answers (`node/read.rs`).
//!
//! No step trusts a clock. Without step 3: a leader is cut off, the others elect another and
//! acknowledge a write, and the old leader serves a read that lacks it.

use std::sync::Arc;

use crate::node::context::Context;
use crate::requests::read::pair::VoteCache;
use crate::requests::read::read_index::ReadIndexConfirmer;
use crate::storage::log::pending_writes::PendingWrites;

pub(crate) mod pair;
pub(crate) mod read_index;
pub(crate) mod readiness;

/// Makes the task that confirms read indexes, for this member and for followers that ask it.
pub(crate) fn confirmer(context: &Context, writes: Arc<PendingWrites>) -> ReadIndexConfirmer {
    let Context { gate, raft, peers, leader, metrics, .. } = context.clone();
    let votes = VoteCache::new(raft.clone(), writes);
    ReadIndexConfirmer { gate, raft, votes, peers, leader, metrics }
}
