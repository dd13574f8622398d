//! Proposals: the way of a client's commands into the log.
//!
//! The member that took a proposal keeps it until its outcome is applied there
//! (`state/pending_proposals.rs`). The router takes it to the leader, where group commit puts all
//! that waits into one log entry.

use std::sync::Arc;

use tokio::sync::mpsc;

use crate::context::Context;
use crate::feature_level::FeatureLevels;
use crate::propose::batch::QueuedProposal;
use crate::propose::manager_window::ManagerWindow;
use crate::propose::router::{ProposalQueue, Router};
use crate::state::pending_proposals::PendingProposals;

pub(crate) mod batch;
pub(crate) mod byte_window;
pub(crate) mod forwarder;
pub(crate) mod key_check;
mod lineage;
pub(crate) mod manager_window;
pub(crate) mod pacing;
pub(crate) mod router;
mod window;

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
    levels: Arc<FeatureLevels>,
    manager: Arc<ManagerWindow>,
) {
    tokio::spawn(batch::run(context.clone(), queued, levels, manager));
    tokio::spawn(router.run());
    tokio::spawn(lineage::draw(context.clone()));
}
