//! Append streams: log entries and heartbeats of a leader, checked and handed to Raft.

use std::collections::VecDeque;
use std::future::ready;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::stream::{self, BoxStream, StreamExt};
use http_body_util::BodyExt;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use raft_proto::peer as pb;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::Instant;
use tonic::body::Body;
use tonic::{Request, Status, Streaming};

use crate::election::timeouts::micros;
use crate::environment::PeerRequest;
use crate::maintenance::disk_space::{DiskSpace, FreeSpace};
use crate::node::context::Context;
use crate::peer::convert;
use crate::peer::headers::MessageHeaders;
use crate::raft::types::{LeaderId, TypeConfig};
use crate::raft::{raft_stopped, read_state};
use crate::repair::fence::Fence;
use crate::storage::log::entry::entry_size;

/// The entries of a stream that wait for this member's disk. It is more than the leader has
/// uncommitted, so only a member that catches up reaches it.
const UNSYNCED_BYTES_MAX: usize = 4 << 20;

/// Answers to append requests.
pub(crate) type AppendStream = BoxStream<'static, Result<pb::AppendResponse, Status>>;

/// Parts of the member that append streams use.
#[derive(Clone)]
pub(crate) struct AppendContext {
    pub(crate) member: Context,
    /// Gets the id of a peer whose stream broke.
    pub(crate) broken: mpsc::UnboundedSender<u64>,
    pub(crate) disk_space: Arc<DiskSpace>,
    pub(crate) fence: Fence,
}

/// A callback for the size of each piece of a request's body. A large entry shows that its leader
/// lives while it is still arriving.
type OnBytes = Arc<OnceLock<Box<dyn Fn(usize) + Send + Sync>>>;

/// Lets the handler of a request see its bytes arrive.
pub(crate) fn observe_bytes(mut request: PeerRequest) -> PeerRequest {
    let on_bytes = OnBytes::default();
    request.extensions_mut().insert(on_bytes.clone());
    request.map(|body| {
        Body::new(body.map_frame(move |frame| {
            if let Some(on_bytes) = on_bytes.get()
                && let Some(data) = frame.data_ref()
            {
                on_bytes(data.len());
            }
            frame
        }))
    })
}

/// The requests of one stream.
struct AppendRequests {
    context: AppendContext,
    headers: MessageHeaders,
    messages: Streaming<pb::AppendRequest>,
    has_ended: bool,
    unsynced_bytes: Arc<Semaphore>,
    shared: Arc<Mutex<StreamState>>,
}

/// What the answers need to know of the requests.
#[derive(Default)]
struct StreamState {
    peer: u64,
    leader: Option<LeaderId>,
    is_heartbeat: bool,
    /// The requests that Raft has not answered yet.
    pending: VecDeque<PendingAppend>,
    /// Why the requests ended.
    failure: Option<Status>,
}

struct PendingAppend {
    needs_no_answer: bool,
    _unsynced_bytes: Option<OwnedSemaphorePermit>,
}

/// Answers the requests of a stream, in their order.
pub(crate) fn answers(
    context: AppendContext,
    request: Request<Streaming<pb::AppendRequest>>,
) -> AppendStream {
    let shared = Arc::<Mutex<StreamState>>::default();
    if let Some(on_bytes) = request.extensions().get::<OnBytes>() {
        let contact = context.member.leader_contact.clone();
        let shared = shared.clone();
        let _ = on_bytes.set(Box::new(move |bytes| {
            let shared = shared.lock();
            if shared.is_heartbeat {
                return;
            }
            contact.received_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
            if let Some(leader) = shared.leader {
                contact.record(leader);
            }
        }));
    }

    let requests = AppendRequests {
        context: context.clone(),
        headers: context.member.peers.headers.of_call(&request),
        messages: request.into_inner(),
        has_ended: false,
        unsynced_bytes: Arc::new(Semaphore::new(UNSYNCED_BYTES_MAX)),
        shared: shared.clone(),
    };
    let requests = stream::unfold(requests, |mut requests| async move {
        let request = requests.next().await?;
        Some((request, requests))
    });

    // The status that ended the requests ends the answers too.
    let failure = stream::iter([shared.clone()])
        .filter_map(|shared| ready(shared.lock().failure.take().map(Err)));

    let mut skipped = 0;
    let answers = context.member.raft.clone().stream_append(requests).filter_map(move |result| {
        let mut shared = shared.lock();
        let needs_no_answer =
            shared.pending.pop_front().is_some_and(|request| request.needs_no_answer);
        ready(match result {
            Ok(Ok(_)) if needs_no_answer => {
                skipped += 1;
                None
            }
            Ok(result) => Some(Ok(pb::AppendResponse {
                header: context.member.peers.headers.to(shared.peer),
                skipped: std::mem::take(&mut skipped),
                report: shared.is_heartbeat.then(|| context.report()),
                ..convert::append_result_to_pb(result)
            })),
            Err(fatal) => Some(Err(raft_stopped(fatal))),
        })
    });
    answers.chain(failure).boxed()
}

impl AppendContext {
    /// Whether the leader has an entry of a later term in the place of a committed one. openraft
    /// takes them for equal.
    async fn contradicts_committed(&self, request: &AppendEntriesRequest<TypeConfig>) -> bool {
        let raft = &self.member.raft;
        let Some(committed) = raft.metrics().borrow_watched().local_committed else { return false };
        let entry_ids = request.entries.iter().map(|entry| &entry.log_id);
        let ids = request.prev_log_id.iter().chain(entry_ids);
        let differs = ids
            .take_while(|id| id.index <= committed.index)
            .any(|id| id.leader_id > committed.leader_id);
        if !differs {
            return false;
        }

        // A deposed leader may well have such an entry.
        let leader = request.vote.leader_id;
        let is_current = read_state(raft, move |state| state.vote_ref().leader_id <= leader);
        is_current.await == Some(true)
    }

    fn report(&self) -> pb::FollowerReport {
        let Context { peers, leader_contact, status, .. } = &self.member;
        let is_damaged = self.member.is_damaged.load(Ordering::Relaxed);
        pb::FollowerReport {
            timing: Some(peers.timeouts.to_pb()),
            received_bytes: leader_contact.received_bytes.load(Ordering::Relaxed),
            writing_us: peers.timeouts.writes.waiting().map(micros),
            scheduling_delay_us: micros(peers.timeouts.scheduling_delay()),
            may_lead: status.borrow().ready
                && !is_damaged
                && self.disk_space.free() == FreeSpace::Enough
                && !peers.pause.declines_leadership(),
            unreached: peers.unreached(),
            is_damaged,
        }
    }
}

impl AppendRequests {
    async fn next(&mut self) -> Option<AppendEntriesRequest<TypeConfig>> {
        let Some(message) = self.messages.message().await.transpose() else {
            self.has_ended = true;
            return None;
        };
        let needs_no_answer = message.as_ref().is_ok_and(|message| message.needs_no_answer);
        let request = match message.and_then(|message| self.accept(message)) {
            Ok(request) => request,
            Err(status) => {
                self.shared.lock().failure = Some(status);
                return None;
            }
        };
        if self.context.contradicts_committed(&request).await {
            self.context.fence.diverged(
                "the leader lacks entries that this member has committed: another disk went back in time",
            );
            return None;
        }

        let mut permit = None;
        if !request.entries.is_empty() {
            let bytes =
                request.entries.iter().map(entry_size).sum::<usize>().min(UNSYNCED_BYTES_MAX);
            permit = self.unsynced_bytes.clone().acquire_many_owned(bytes as u32).await.ok();
            self.context.member.backlog.wait_for_room().await;
        }
        let pending = PendingAppend { needs_no_answer, _unsynced_bytes: permit };
        self.shared.lock().pending.push_back(pending);
        Some(request)
    }

    /// Checks a message, and records what it shows about the leader and the link.
    fn accept(
        &self,
        message: pb::AppendRequest,
    ) -> Result<AppendEntriesRequest<TypeConfig>, Status> {
        let Context { peers, leader_contact, .. } = &self.context.member;
        let peer = self.headers.check(message.header.as_ref())?;
        let leader = convert::vote_from_pb(message.leader.as_ref())?.leader_id;
        // Heartbeats are answered on a full disk too. Entries wait until there is space.
        if !message.entries.is_empty() && self.context.disk_space.free() == FreeSpace::Critical {
            return Err(Status::resource_exhausted("the disk is full"));
        }

        let mut shared = self.shared.lock();
        shared.peer = peer;
        shared.leader = Some(leader);
        shared.is_heartbeat = message.heartbeat;

        peers.timeouts.record_silence(leader_contact.record(leader));
        if !message.lacks_quorum {
            *leader_contact.last_with_quorum.lock() = Some(Instant::now());
        }
        if message.round_trip_us > 0 {
            let round_trip = Duration::from_micros(message.round_trip_us);
            peers.timeouts.set_round_trips(round_trip, round_trip);
        }
        convert::append_request_from_pb(message)
    }
}

impl Drop for AppendRequests {
    fn drop(&mut self) {
        if !self.has_ended {
            // Sending fails only while this member stops.
            let _ = self.context.broken.send(self.shared.lock().peer);
        }
    }
}
