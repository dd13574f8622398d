//! Append streams: log entries and heartbeats of a leader, checked and handed to Raft.

use std::collections::VecDeque;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use api_proto::peer as pb;
use futures::stream::{self, BoxStream, StreamExt};
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

use crate::leader::LeaderContact;
use crate::maintenance::disk_space::{DiskSpace, FreeSpace};
use crate::peer::convert;
use crate::peer::headers::MessageHeaders;
use crate::raft::{Raft, read_state};
use crate::service::heartbeat::{self, raft_stopped};
use crate::types::{LeaderId, LogId, TypeConfig};

/// Answers to append requests.
pub(crate) type AppendStream = BoxStream<'static, Result<pb::AppendResponse, Status>>;

/// Parts of the member that append streams use.
#[derive(Clone)]
pub(crate) struct AppendContext {
    pub(crate) raft: Raft,
    pub(crate) headers: MessageHeaders,
    pub(crate) leader_contact: Arc<LeaderContact>,
    /// Gets the id of a peer whose stream broke.
    pub(crate) broken: mpsc::UnboundedSender<u64>,
    pub(crate) disk_space: Arc<DiskSpace>,
}

/// The requests of one stream.
struct AppendRequests {
    context: AppendContext,
    messages: Streaming<pb::AppendRequest>,
    has_had_entries: bool,
    /// Whether the last message was a heartbeat.
    is_heartbeat: bool,
    shared: Arc<Shared>,
}

/// What the answers need to know of the requests.
#[derive(Default)]
struct Shared {
    peer: Mutex<u64>,
    /// The last entry of this member's log before the first entries of the stream. It goes with the first answer.
    end_before: Mutex<Option<LogId>>,
    /// For each request with which Raft is not done, whether it needs no answer.
    needs_no_answer: Mutex<VecDeque<bool>>,
    /// Why the requests ended.
    failure: Mutex<Option<Status>>,
}

/// Answers the requests of a stream, in their order.
pub(crate) fn answers(context: AppendContext, messages: Streaming<pb::AppendRequest>) -> AppendStream {
    let (raft, headers, shared) = (context.raft.clone(), context.headers.clone(), Arc::<Shared>::default());
    let (of_requests, of_end) = (shared.clone(), shared.clone());
    let answers = async move {
        let mut requests =
            AppendRequests { context, messages, has_had_entries: false, is_heartbeat: false, shared: of_requests };
        let Some(first) = requests.next().await else { return stream::empty().boxed() };
        let is_heartbeat = requests.is_heartbeat;
        let rest = stream::unfold(requests, |mut requests| async move {
            let request = requests.next().await?;
            Some((request, requests))
        });
        let requests = stream::once(async { first }).chain(rest);
        if is_heartbeat {
            return heartbeat::answers(raft, requests, move || headers.to(*shared.peer.lock())).boxed();
        }
        let mut skipped = 0;
        let answers = raft.stream_append(requests).filter_map(move |result| {
            let needs_no_answer = shared.needs_no_answer.lock().pop_front() == Some(true);
            ready(match result {
                Ok(Ok(_)) if needs_no_answer => {
                    skipped += 1;
                    None
                }
                Ok(result) => {
                    let header = headers.to(*shared.peer.lock());
                    let answer = convert::append_result_to_pb(result, header, shared.end_before.lock().take());
                    Some(Ok(pb::AppendResponse { skipped: std::mem::take(&mut skipped), ..answer }))
                }
                Err(fatal) => Some(Err(raft_stopped(&fatal))),
            })
        });
        answers.boxed()
    };
    // The status that ended the requests ends the answers too.
    let failure = stream::once(async move { of_end.failure.lock().take() }).filter_map(|f| async move { f.map(Err) });
    stream::once(answers).flatten().chain(failure).boxed()
}

impl AppendRequests {
    /// The last entry of this member's log, if nobody but this leader writes to it any longer.
    async fn log_end(&self, leader: LeaderId) -> Option<LogId> {
        let end = read_state(&self.context.raft, move |state| {
            state.log_ids.last().copied().filter(|_| state.vote_ref().leader_id == leader)
        });
        // When the core has stopped, the append will tell.
        end.await.flatten()
    }

    async fn next(&mut self) -> Option<AppendEntriesRequest<TypeConfig>> {
        let request = match self.messages.message().await {
            Ok(Some(message)) => self.context.headers.check(message.header.as_ref()).and_then(|from| {
                *self.shared.peer.lock() = from;
                self.is_heartbeat = message.heartbeat;
                if !message.heartbeat {
                    self.shared.needs_no_answer.lock().push_back(message.needs_no_answer);
                }
                if message.rest_ms > 0 {
                    self.context.leader_contact.rest(Duration::from_millis(message.rest_ms.into()));
                }
                // Heartbeats are answered on a full disk too. Entries wait until there is space.
                if !message.entries.is_empty() && self.context.disk_space.free() == FreeSpace::Critical {
                    return Err(Status::resource_exhausted("the disk is full"));
                }
                convert::append_request_from_pb(message)
            }),
            Ok(None) => return None,
            Err(status) => {
                let peer = *self.shared.peer.lock();
                if peer != 0 {
                    // An error: this member stops.
                    let _ = self.context.broken.send(peer);
                }
                Err(status)
            }
        };
        match request {
            Ok(request) => {
                if !self.has_had_entries && !request.entries.is_empty() {
                    self.has_had_entries = true;
                    *self.shared.end_before.lock() = self.log_end(request.vote.leader_id).await;
                }
                self.context.leader_contact.record(*self.shared.peer.lock());
                Some(request)
            }
            Err(status) => {
                *self.shared.failure.lock() = Some(status);
                None
            }
        }
    }
}
