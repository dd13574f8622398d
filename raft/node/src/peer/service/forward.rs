//! Forward streams: a follower's proposals on their way into the log, and the verdicts about them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use futures::stream::{self, BoxStream, StreamExt};
use raft_proto::peer as pb;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

use crate::peer::headers::MessageHeaders;
use crate::requests::propose::batch::{LogResult, Origin, QueuedProposal, ResultSender};
use crate::requests::propose::manager_window::ManagerWindow;

/// At most this many results are taken at a time.
const RESULTS_MAX: usize = 256;

/// Answers to forwarded proposals.
pub(crate) type ForwardStream = BoxStream<'static, Result<pb::ForwardResponse, Status>>;

/// Parts of the member that forward streams use.
pub(crate) struct ForwardContext {
    pub(crate) headers: MessageHeaders,
    pub(crate) batch: mpsc::UnboundedSender<QueuedProposal>,
    pub(crate) manager_window: Arc<ManagerWindow>,
}

/// The sender of the latest message, and whether it may send more.
#[derive(Default)]
struct LatestMessage {
    peer: AtomicU64,
    has_room: AtomicBool,
}

/// Queues the proposals of a stream, and answers each.
pub(crate) fn answers(
    context: ForwardContext,
    messages: Streaming<pb::ForwardRequest>,
) -> ForwardStream {
    let (results, answered) = mpsc::unbounded_channel();
    let (failed, failure) = oneshot::channel();
    let headers = context.headers.clone();
    let latest = Arc::<LatestMessage>::default();

    let received = latest.clone();
    tokio::spawn(async move {
        if let Err(status) = queue_all(&context, messages, &results, &received).await {
            // Sending fails if the answers have ended too.
            let _ = failed.send(status);
        }
    });

    let mut held = HeldVerdicts::default();
    let results = UnboundedReceiverStream::new(answered).ready_chunks(RESULTS_MAX);
    let answers = results.filter_map(move |results| {
        let verdicts = held.due(results, latest.has_room.load(Ordering::Relaxed));
        std::future::ready(verdicts.map(|verdicts| {
            let header = headers.to(latest.peer.load(Ordering::Relaxed));
            Ok(pb::ForwardResponse { header, verdicts })
        }))
    });

    // The status that ended the requests ends the answers too.
    let end = stream::once(failure).filter_map(|status| async move { status.ok().map(Err) });
    answers.chain(end).boxed()
}

async fn queue_all(
    context: &ForwardContext,
    mut messages: Streaming<pb::ForwardRequest>,
    results: &mpsc::UnboundedSender<(u64, LogResult)>,
    latest: &LatestMessage,
) -> Result<(), Status> {
    while let Some(message) = messages.message().await? {
        let from = context.headers.check(message.header.as_ref())?;
        latest.peer.store(from, Ordering::Relaxed);
        latest.has_room.store(message.has_room, Ordering::Relaxed);
        for proposal in message.proposals {
            context.manager_window.record_client();
            let origin = Origin::Follower;
            let result = ResultSender { ticket: proposal.ticket, results: results.clone(), origin };
            let trace = raft_trace::SpanContext::from_bytes(&proposal.trace);
            // Sending fails only while this member stops, and the stream ends with it.
            let _ =
                context.batch.send(QueuedProposal { encoded: proposal.commands, result, trace });
        }
    }
    Ok(())
}

/// A follower learns of its commits from the log. Verdicts that accept only make room for more
/// messages, so they wait while it has room.
#[derive(Default)]
struct HeldVerdicts(Vec<pb::Verdict>);

impl HeldVerdicts {
    /// Takes results, and returns the verdicts that are to be sent now.
    fn due(&mut self, results: Vec<(u64, LogResult)>, has_room: bool) -> Option<Vec<pb::Verdict>> {
        let may_wait =
            has_room && results.iter().all(|(_, result)| *result == LogResult::Committed);
        self.0.extend(results.into_iter().map(|(ticket, result)| pb::Verdict {
            ticket,
            accepted: result == LogResult::Committed,
            refused: result == LogResult::NotLogged,
        }));

        if may_wait && self.0.len() < RESULTS_MAX {
            return None;
        }
        Some(std::mem::take(&mut self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdicts_wait_while_all_accept_and_the_follower_has_room() {
        let mut held = HeldVerdicts::default();
        let mut sent = |tickets: std::ops::Range<u64>, result, has_room| {
            let verdicts = held.due(tickets.map(|ticket| (ticket, result)).collect(), has_room);
            verdicts.map(|verdicts| (verdicts[0].ticket, verdicts.len()))
        };
        assert_eq!(sent(1..2, LogResult::Committed, true), None);
        assert_eq!(sent(2..3, LogResult::Committed, false), Some((1, 2)));
        assert_eq!(sent(3..4, LogResult::Committed, true), None);
        assert_eq!(sent(4..5, LogResult::NotLogged, true), Some((3, 2)));
        assert_eq!(sent(5..6, LogResult::Unknown, true), Some((5, 1)));
        assert_eq!(sent(6..262, LogResult::Committed, true), Some((6, 256)));
    }
}
