//! Forwards a follower's proposals to the leader, all on one stream.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, Stream};
use parking_lot::Mutex;
use raft_proto::peer as pb;
use tokio::sync::mpsc;
use tonic::Status;

use crate::peer::connections::{Lane, Peers};
use crate::requests::propose::batch::LogResult;
use crate::requests::propose::window::{Slot, Window};
use crate::storage::state::pending_proposals::PendingProposals;

/// The [`Window`] of unanswered messages. Other proposals gather meanwhile for the next message, as
/// they do at the leader for the next entry: a message costs far more than one more proposal in it.
/// With fewer, the leader would [wait](super::pacing) for proposals that are held here.
const MESSAGES_IN_FLIGHT: usize = 8;

/// The most proposals and bytes in a message. The last proposal may exceed the bytes. The leader
/// replicates nothing of a message until all of it has arrived.
const MESSAGE_PROPOSALS: usize = 256;
const MESSAGE_BYTES: usize = 256 << 10;

/// The open stream to one leader.
pub(crate) struct Forwarder {
    proposals: mpsc::UnboundedSender<pb::Proposal>,
    results: mpsc::UnboundedSender<(u64, LogResult)>,
    unanswered: Arc<Mutex<Unanswered>>,
}

struct Unanswered {
    /// Proposals without a result, each with the number of the last message that carried it; 0
    /// while it waits.
    tickets: BTreeMap<u64, u64>,
    /// Messages by number, each with how many of its proposals have no result.
    messages: BTreeMap<u64, (usize, Slot)>,
    /// The number of the last message.
    sent: u64,
    window: Window,
    is_broken: bool,
}

impl Unanswered {
    fn new() -> Self {
        let window = Window::new(MESSAGES_IN_FLIGHT, MESSAGE_BYTES);
        Self {
            tickets: BTreeMap::new(),
            messages: BTreeMap::new(),
            sent: 0,
            window,
            is_broken: false,
        }
    }

    /// Records that these proposals are sent in one message.
    fn send(&mut self, proposals: &[pb::Proposal], slot: Slot) {
        self.sent += 1;
        self.messages.insert(self.sent, (proposals.len(), slot));
        for proposal in proposals {
            // If a proposal is sent again, only the last message waits for its result.
            let before = self.tickets.insert(proposal.ticket, self.sent);
            self.count_down(before.unwrap_or(0));
        }
    }

    fn answer(&mut self, ticket: u64) {
        let message = self.tickets.remove(&ticket);
        self.count_down(message.unwrap_or(0));
    }

    fn count_down(&mut self, message: u64) {
        let Some((left, _)) = self.messages.get_mut(&message) else { return };
        *left -= 1;
        if *left == 0 {
            self.messages.remove(&message);
        }
    }
}

impl Forwarder {
    /// Opens a stream. Each proposal that is sent on it gets a result on `results`, also when the
    /// stream breaks.
    pub(crate) fn start(
        peers: Arc<Peers>,
        leader: u64,
        address: String,
        pending: Arc<PendingProposals>,
        results: mpsc::UnboundedSender<(u64, LogResult)>,
    ) -> Self {
        let (proposals, queue) = mpsc::unbounded_channel();
        let unanswered = Arc::new(Mutex::new(Unanswered::new()));
        let forwarder =
            Self { proposals, results: results.clone(), unanswered: unanswered.clone() };

        tokio::spawn(async move {
            if let Err(status) =
                forward(&peers, leader, &address, queue, &pending, &results, &unanswered).await
            {
                tracing::debug!(leader, "forwarding to the leader failed: {status}");
            }

            let mut unanswered = unanswered.lock();
            unanswered.is_broken = true;
            for ticket in std::mem::take(&mut unanswered.tickets).into_keys() {
                // Sending fails only while this member stops.
                let _ = results.send((ticket, LogResult::Unknown));
            }
        });
        forwarder
    }

    pub(crate) fn send(
        &self,
        ticket: u64,
        commands: Bytes,
        trace: Option<raft_trace::SpanContext>,
    ) {
        let mut unanswered = self.unanswered.lock();
        if unanswered.is_broken {
            let _ = self.results.send((ticket, LogResult::Unknown));
            return;
        }
        unanswered.tickets.entry(ticket).or_insert(0);
        let trace =
            trace.map(|trace| Bytes::copy_from_slice(&trace.to_bytes())).unwrap_or_default();
        // Sending fails if the stream is just breaking. The proposal gets its result then.
        let _ = self.proposals.send(pb::Proposal { ticket, commands, trace });
    }

    pub(crate) fn is_broken(&self) -> bool {
        self.unanswered.lock().is_broken
    }
}

impl Drop for Forwarder {
    /// Proposals that have not been sent yet go only to the next leader.
    fn drop(&mut self) {
        self.unanswered.lock().window.close();
    }
}

/// Sends proposals, and takes their results, until the queue is closed or the stream breaks.
async fn forward(
    peers: &Arc<Peers>,
    leader: u64,
    address: &str,
    queue: mpsc::UnboundedReceiver<pb::Proposal>,
    pending: &Arc<PendingProposals>,
    results: &mpsc::UnboundedSender<(u64, LogResult)>,
    unanswered: &Arc<Mutex<Unanswered>>,
) -> Result<(), Status> {
    let mut client = peers
        .client(leader, address, Lane::Forward)
        .map_err(|e| Status::unavailable(e.to_string()))?;
    let messages = messages(queue, peers.clone(), leader, pending.clone(), unanswered.clone());

    let mut answers = client.forward(messages).await?.into_inner();
    while let Some(answer) = answers.message().await? {
        peers.headers.check(answer.header.as_ref())?;
        for verdict in answer.verdicts {
            unanswered.lock().answer(verdict.ticket);
            let result = match (verdict.accepted, verdict.refused) {
                (true, _) => LogResult::Committed,
                (false, true) => LogResult::NotLogged,
                (false, false) => LogResult::Unknown,
            };
            if result == LogResult::NotLogged {
                pending.cancel_attempt(verdict.ticket);
            }
            let _ = results.send((verdict.ticket, result));
        }
    }
    Ok(())
}

/// Makes messages of what is queued, whenever another one may be sent.
fn messages(
    queue: mpsc::UnboundedReceiver<pb::Proposal>,
    peers: Arc<Peers>,
    leader: u64,
    pending: Arc<PendingProposals>,
    unanswered: Arc<Mutex<Unanswered>>,
) -> impl Stream<Item = pb::ForwardRequest> + Send + 'static {
    let window = unanswered.lock().window.clone();
    let outbox = Outbox { queue, peers, leader, pending, unanswered, window };
    stream::unfold(outbox, |mut outbox| async move { Some((outbox.next_message().await?, outbox)) })
}

/// The sending side of the stream.
struct Outbox {
    queue: mpsc::UnboundedReceiver<pb::Proposal>,
    peers: Arc<Peers>,
    leader: u64,
    pending: Arc<PendingProposals>,
    unanswered: Arc<Mutex<Unanswered>>,
    window: Window,
}

impl Outbox {
    /// `None` once the queue or the window is closed.
    async fn next_message(&mut self) -> Option<pb::ForwardRequest> {
        // The slot is released when the leader has answered.
        let mut slot = self.window.reserve().await?;
        let mut proposals = Vec::new();
        while proposals.is_empty() {
            proposals.push(self.queue.recv().await?);
            self.fill(&mut proposals);
            proposals.retain(|proposal| self.begin_attempt(proposal.ticket));
        }

        let bytes = proposals.iter().map(|proposal| proposal.commands.len()).sum();
        self.window.shrink(&mut slot, bytes, self.peers.timeouts.round_trip());
        self.unanswered.lock().send(&proposals, slot);

        let has_room = self.unanswered.lock().messages.len() <= MESSAGES_IN_FLIGHT / 2;
        let header = self.peers.headers.to(self.leader);
        Some(pb::ForwardRequest { header, proposals, has_room })
    }

    /// Adds queued proposals until the message is full.
    fn fill(&mut self, proposals: &mut Vec<pb::Proposal>) {
        let mut bytes: usize = proposals.iter().map(|proposal| proposal.commands.len()).sum();
        while proposals.len() < MESSAGE_PROPOSALS
            && bytes < MESSAGE_BYTES
            && let Ok(proposal) = self.queue.try_recv()
        {
            bytes += proposal.commands.len();
            proposals.push(proposal);
        }
    }

    /// Returns false if the client has given up. The proposal then counts as answered.
    fn begin_attempt(&self, ticket: u64) -> bool {
        let is_wanted = self.pending.begin_attempt(ticket);
        if !is_wanted {
            self.unanswered.lock().answer(ticket);
        }
        is_wanted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_message_is_answered_when_all_its_proposals_are() {
        let mut unanswered = Unanswered::new();
        let proposals = |tickets: &[u64]| -> Vec<pb::Proposal> {
            tickets
                .iter()
                .map(|ticket| pb::Proposal { ticket: *ticket, ..pb::Proposal::default() })
                .collect()
        };
        let answered = |unanswered: &Unanswered| unanswered.sent - unanswered.messages.len() as u64;
        let window = unanswered.window.clone();
        unanswered.send(&proposals(&[1, 2]), window.reserve().await.unwrap());
        unanswered.answer(1);
        assert_eq!(answered(&unanswered), 0);
        unanswered.answer(2);
        assert_eq!(answered(&unanswered), 1);
        // Sent again before its first result: the first message no longer waits for it.
        unanswered.send(&proposals(&[3]), window.reserve().await.unwrap());
        unanswered.send(&proposals(&[3, 4]), window.reserve().await.unwrap());
        assert_eq!(answered(&unanswered), 2);
        unanswered.answer(3);
        unanswered.answer(4);
        unanswered.answer(4);
        assert_eq!(answered(&unanswered), 3);
    }
}
