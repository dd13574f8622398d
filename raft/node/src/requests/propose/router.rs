//! The router of this member's proposals: to its own batches while it leads, else to the leader,
//! again and again until they are applied here or nobody waits for them any longer.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::election::leader::LeaderView;
use crate::node::metrics::{Metrics, increment};
use crate::peer::connections::Peers;
use crate::requests::burst::{self, BurstSender};
use crate::requests::propose::batch::{LogResult, Origin, QueuedProposal, ResultSender};
use crate::requests::propose::forwarder::Forwarder;
use crate::storage::state::pending_proposals::PendingProposals;

/// How long until a refused proposal is sent again, unless the leader changes first.
const RETRY_AFTER: Duration = Duration::from_millis(5);

/// Takes new proposals that are pending, by their first sequence number.
pub(crate) type ProposalQueue = BurstSender<u64>;

/// Routes new proposals, and those that were refused. A proposal is sent again only when its last
/// attempt has ended or the leader has changed. Its ids make sure that it is applied once.
pub(crate) struct Router {
    id: u64,
    pending: Arc<PendingProposals>,
    peers: Arc<Peers>,
    leader: watch::Receiver<LeaderView>,
    batch: mpsc::UnboundedSender<QueuedProposal>,
    metrics: Arc<Metrics>,
    result_sender: mpsc::UnboundedSender<(u64, LogResult)>,
    results: mpsc::UnboundedReceiver<(u64, LogResult)>,
    /// New proposals, by their first sequence number.
    new: mpsc::UnboundedReceiver<Vec<u64>>,
    refused: BTreeSet<u64>,
}

impl Router {
    pub(crate) fn new(
        id: u64,
        pending: Arc<PendingProposals>,
        peers: Arc<Peers>,
        leader: watch::Receiver<LeaderView>,
        batch: mpsc::UnboundedSender<QueuedProposal>,
        metrics: Arc<Metrics>,
    ) -> (Self, ProposalQueue) {
        let (result_sender, results) = mpsc::unbounded_channel();
        let (queue, new) = burst::channel();
        let refused = BTreeSet::new();
        let router = Self {
            id,
            pending,
            peers,
            leader,
            batch,
            metrics,
            result_sender,
            results,
            new,
            refused,
        };
        (router, queue)
    }

    /// Runs until every [`ProposalQueue`] is dropped.
    pub(crate) async fn run(mut self) {
        let mut route = self.route();
        let mut retry_at = Instant::now();
        let mut new = Vec::new();
        loop {
            tokio::select! {
                // In this order, so that new proposals, of which there may always be some, do not
                // delay the rest.
                biased;
                changed = self.leader.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    route = self.route();
                    self.send_all(&mut route);
                }
                // A snapshot has replaced entries, and the proposals in them get their outcomes
                // when they are sent again.
                () = self.pending.resend_requested() => self.send_all(&mut route),
                Some((first, result)) = self.results.recv() => {
                    if result != LogResult::Committed && self.pending.encoded(first).is_some() {
                        if self.refused.is_empty() {
                            retry_at = Instant::now() + RETRY_AFTER;
                        }
                        self.refused.insert(first);
                    }
                }
                () = tokio::time::sleep_until(retry_at), if !self.refused.is_empty() => {
                    if route.is_broken() {
                        route = self.route();
                        self.send_all(&mut route);
                    }
                    for first in std::mem::take(&mut self.refused) {
                        increment(&self.metrics.propose_retries);
                        self.send(&mut route, first);
                    }
                }
                count = self.new.recv_many(&mut new, 1024) => {
                    if count == 0 {
                        return;
                    }
                    for first in new.drain(..).flatten() {
                        self.send(&mut route, first);
                    }
                }
            }
        }
    }

    /// A new route to the current leader. All proposals must be sent on it: the results of the last
    /// route are dropped.
    fn route(&mut self) -> Route {
        (self.result_sender, self.results) = mpsc::unbounded_channel();
        self.refused.clear();
        let view = self.leader.borrow_and_update().clone();
        match view.leader {
            Some(leader) if leader == self.id => Route::Local,
            Some(leader) => Route::Leader(Forwarder::start(
                self.peers.clone(),
                leader,
                view.address,
                self.pending.clone(),
                self.result_sender.clone(),
            )),
            None => Route::NoLeader,
        }
    }

    fn send(&self, route: &mut Route, first: u64) {
        let Some((encoded, trace)) = self.pending.encoded(first) else { return };
        match route {
            Route::Local => {
                let result = ResultSender {
                    ticket: first,
                    results: self.result_sender.clone(),
                    origin: Origin::Own(self.pending.clone()),
                };
                // Sending fails only while this member stops.
                let _ = self.batch.send(QueuedProposal { encoded, result, trace });
            }
            Route::Leader(forwarder) => forwarder.send(first, encoded, trace),
            // It is sent as soon as there is a leader.
            Route::NoLeader => {}
        }
    }

    fn send_all(&self, route: &mut Route) {
        for first in self.pending.waiting() {
            increment(&self.metrics.propose_retries);
            self.send(route, first);
        }
    }
}

enum Route {
    /// This member leads.
    Local,
    Leader(Forwarder),
    NoLeader,
}

impl Route {
    fn is_broken(&self) -> bool {
        matches!(self, Self::Leader(forwarder) if forwarder.is_broken())
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use bytes::Bytes;
    use raft_state::Command;

    use super::*;
    use crate::config::PeerTls;
    use crate::peer::address_book::AddressBook;
    use crate::peer::headers::MessageHeaders;

    const OWN: u64 = 1;
    /// Longer than anything here takes, on the slowest machine.
    const TIMEOUT: Duration = Duration::from_secs(20);

    #[tokio::test]
    async fn proposals_are_sent_again_after_entries_were_skipped() {
        let pending = Arc::new(PendingProposals::new(7));
        let headers = MessageHeaders { id: OWN, ..MessageHeaders::default() };
        let tls = watch::Sender::new(PeerTls::default()).subscribe();
        let peers = Peers::new(headers, &tls, Arc::default(), AddressBook::default(), None, None);
        let view = LeaderView { term: 1, leader: Some(OWN), address: String::new() };
        let (_leader, leader) = watch::channel(view);
        let (batch, mut queued) = mpsc::unbounded_channel();
        let (router, queue) =
            Router::new(OWN, pending.clone(), Arc::new(peers), leader, batch, Arc::default());
        tokio::spawn(router.run());
        let encode = |_, _: &[Command]| Ok::<_, Infallible>(Bytes::from_static(b"x"));
        let added = pending.add(&[Command::Compact { revision: 1 }], None, encode);
        let (first, _outcomes) = added.expect("infallible");
        assert!(queue.send(first).await);
        let mut sent = async || tokio::time::timeout(TIMEOUT, queued.recv()).await.ok().flatten();
        // The log accepts it, and its entry is never applied here.
        let proposal = sent().await.expect("it goes into the log");
        proposal
            .result
            .results
            .send((proposal.result.ticket, LogResult::Committed))
            .expect("a router");
        pending.request_resend();
        assert!(sent().await.is_some(), "it is sent again");
    }
}
