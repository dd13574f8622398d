//! Proposals: the way of a client's commands into the log.
//!
//! 1. The member that took a proposal gives its commands ids, and keeps it until its outcome is
//!    known there (`node/write.rs`, `storage/state/pending_proposals.rs`).
//! 2. The router takes it to the leader (`router.rs`, `forwarder.rs`), again after each election.
//!    The state machine knows a repetition by its ids.
//! 3. Group commit puts all that waits at the leader into one log entry (`batch.rs`).
//! 4. The leader and the followers append the entry in parallel. Each counts for the quorum only
//!    once its own disk has synced it (`storage/log/writer_thread.rs`).
//! 5. **The write is durable when a quorum has synced the entry.** The leader then commits it.
//! 6. Each member applies it (`storage/state/machine.rs`). The member that took the proposal finds
//!    it by its ids, and answers the client. The state is not synced for that, because a restart
//!    replays the log.
//!
//! `docs/internals/write-waits.md` lists the waits that a write can meet before the log.

use std::sync::Arc;

use tokio::sync::mpsc;

use crate::node::context::Context;
use crate::requests::propose::batch::QueuedProposal;
use crate::requests::propose::manager_window::ManagerWindow;
use crate::requests::propose::router::{ProposalQueue, Router};
use crate::storage::state::pending_proposals::PendingProposals;

pub(crate) mod batch;
pub(crate) mod byte_window;
pub(crate) mod forwarder;
pub(crate) mod key_check;
mod lineage;
pub(crate) mod manager_window;
pub(crate) mod pacing;
pub(crate) mod router;
pub(crate) mod window;

/// Makes the router of this member's proposals, and the queue for new ones. `batch` takes those
/// that are proposed while it leads.
pub(crate) fn router(
    context: &Context,
    pending: Arc<PendingProposals>,
    batch: mpsc::UnboundedSender<QueuedProposal>,
) -> (Router, ProposalQueue) {
    let Context { peers, leader, metrics, .. } = context.clone();
    Router::new(context.id(), pending, peers, leader, batch, metrics)
}

/// Starts the router of this member's proposals, and group commit for what arrives while it leads.
pub(crate) fn start(
    context: &Context,
    router: Router,
    queued: mpsc::UnboundedReceiver<QueuedProposal>,
    manager: Arc<ManagerWindow>,
) {
    tokio::spawn(batch::run(context.clone(), queued, manager));
    tokio::spawn(router.run());
    tokio::spawn(lineage::draw(context.clone()));
}
