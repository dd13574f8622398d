//! Linearizable reads: ReadIndex (Raft thesis, 6.4), and whether this member is ready to serve them.

use tokio::sync::{mpsc, watch};

use crate::context::Context;
use crate::read::read_index::{PendingRead, ReadIndexConfirmer};

pub(crate) mod pair;
pub(crate) mod read_index;
pub(crate) mod readiness;

/// Starts to confirm read indexes, for this member and for followers that ask it.
pub(crate) fn start(
    context: &Context,
    pending_reads: mpsc::UnboundedReceiver<Vec<PendingRead>>,
    is_paused: watch::Receiver<bool>,
) {
    let timeout = context.attempt_timeout();
    let Context { raft, peers, leader, metrics, .. } = context.clone();
    let confirmer = ReadIndexConfirmer { raft, peers, leader, metrics, timeout, is_paused };
    tokio::spawn(confirmer.run(pending_reads));
}
