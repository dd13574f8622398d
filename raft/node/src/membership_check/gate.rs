//! The gate between the membership check and the rest of a member. The check publishes whether the
//! member may take part in Raft, and the peer port records which peers have called.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use raft_membership::{MemberStage, MembershipCheck, Position, Reply};
use tokio::sync::{Notify, watch};
use tonic::Status;

use crate::peer::address_book::is_unspecified;
use crate::raft::types::{RaftMetrics, is_only_voter};

/// The gate of one process. It is closed at first.
#[derive(Default)]
pub(crate) struct Gate {
    is_open: watch::Sender<bool>,
    reply: Mutex<Option<Reply<String>>>,
    callers: Mutex<BTreeSet<String>>,
    request: Mutex<Option<Position>>,
    pub(super) called: Notify,
}

impl Gate {
    /// Whether this member may vote, campaign, acknowledge entries and confirm reads.
    pub(crate) fn is_open(&self) -> bool {
        *self.is_open.borrow()
    }

    pub(crate) async fn opened(&self) {
        drop(self.is_open.subscribe().wait_for(|is_open| *is_open).await);
    }

    /// Lets a peer's request pass, or refuses it.
    pub(crate) fn check(&self) -> Result<(), Status> {
        if self.is_open() {
            return Ok(());
        }
        self.record_request(Position::default());
        Err(Status::unavailable(
            "this member takes no part until the others have confirmed its log",
        ))
    }

    /// Lets the request of a leader or a candidate pass. If the only voter gets one, its disk went
    /// back in time, and following would overwrite what it has committed since.
    pub(crate) fn check_follower(&self, metrics: &RaftMetrics) -> Result<(), Status> {
        self.check()?;
        if is_only_voter(&metrics.membership_config, metrics.id)
            && is_only_voter(&metrics.committed_membership_config, metrics.id)
        {
            return Err(Status::unavailable("this member is the only voter, and follows nobody"));
        }
        Ok(())
    }

    /// The reply to a hello while Raft does not run.
    pub(crate) fn reply(&self) -> Option<Reply<String>> {
        self.reply.lock().clone()
    }

    /// See [`MembershipCheck::hear_caller`].
    pub(crate) fn record_caller(&self, address: &str) {
        if !address.is_empty() && !is_unspecified(address) {
            self.callers.lock().insert(address.to_owned());
            self.called.notify_one();
        }
    }

    /// See [`MembershipCheck::hear_request`].
    pub(crate) fn record_request(&self, stored: Position) {
        let mut request = self.request.lock();
        *request = (*request).max(Some(stored));
        self.called.notify_one();
    }

    pub(super) fn deliver_calls(&self, check: &mut MembershipCheck<String>) {
        for caller in std::mem::take(&mut *self.callers.lock()) {
            check.hear_caller(caller);
        }
        if let Some(stored) = self.request.lock().take() {
            check.hear_request(stored);
        }
    }

    pub(super) fn publish(&self, check: &MembershipCheck<String>) {
        *self.reply.lock() = check.reply();
        self.is_open.send_replace(*check.stage() == MemberStage::Active);
    }
}
