//! Linearizable reads: ReadIndex (Raft thesis, 6.4), and whether this member is ready to serve
//! them.

use std::sync::Arc;

use crate::context::Context;
use crate::log::pending_writes::PendingWrites;
use crate::read::pair::Standings;
use crate::read::read_index::ReadIndexConfirmer;

pub(crate) mod pair;
pub(crate) mod read_index;
pub(crate) mod readiness;

/// What confirms read indexes, for this member and for followers that ask it.
pub(crate) fn confirmer(context: &Context, writes: Arc<PendingWrites>) -> ReadIndexConfirmer {
    let Context { raft, peers, leader, metrics, .. } = context.clone();
    let standings = Standings::new(raft.clone(), writes);
    ReadIndexConfirmer { gate: context.gate.clone(), raft, standings, peers, leader, metrics }
}
