//! State push: a member sends its state to one that has none, and cannot connect to it for a fetch.
//!
//! Behind a firewall, the only sound state may be on a member that only calls out. Every member
//! keeps saying hello to the voters that do not run (`prewarm.rs`), so the invitation to push is the
//! refusal of that hello.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use prost::Message;
use raft_proto::peer as pb;
use tokio::sync::{mpsc, oneshot};
use tonic::{Code, Request, Status, Streaming};

use crate::peer::connections::Peers;
use crate::peer::state_transfer::StateSender;

/// A call that brings a state. It ends when this is dropped.
pub(crate) struct Push {
    pub(crate) call: Request<Streaming<pb::SnapshotChunk>>,
    pub(crate) _open: oneshot::Sender<()>,
}

/// The peer port's side: it invites members, and takes their calls.
#[derive(Clone)]
pub(crate) struct PushPort {
    /// What this member would ask of each invited member.
    invited: Arc<Mutex<BTreeMap<u64, pb::FetchStateRequest>>>,
    pushes: mpsc::UnboundedSender<Push>,
}

/// The side of the search for a state. Once it is dropped, the port takes no push.
pub(crate) struct PushInbox {
    invited: Arc<Mutex<BTreeMap<u64, pb::FetchStateRequest>>>,
    pushes: mpsc::UnboundedReceiver<Push>,
}

pub(crate) fn channel() -> (PushPort, PushInbox) {
    let invited = Arc::<Mutex<_>>::default();
    let (sender, receiver) = mpsc::unbounded_channel();
    (PushPort { invited: invited.clone(), pushes: sender }, PushInbox { invited, pushes: receiver })
}

impl PushPort {
    /// The refusal of a hello, if its sender is invited.
    pub(crate) fn invitation(&self, member: u64) -> Option<Status> {
        let request = self.invited.lock().get(&member)?.encode_to_vec();
        Some(Status::with_details(Code::DataLoss, "this member waits for a state", request.into()))
    }

    /// Returns when the search is done with the call.
    pub(crate) async fn receive(
        &self,
        call: Request<Streaming<pb::SnapshotChunk>>,
    ) -> Result<(), Status> {
        let (open, closed) = oneshot::channel();
        let sent = self.pushes.send(Push { call, _open: open });
        sent.map_err(|_| Status::unavailable("this member needs no state"))?;
        // Nothing is ever sent.
        let _ = closed.await;
        Ok(())
    }
}

impl PushInbox {
    pub(crate) fn invite(&self, member: u64, request: pb::FetchStateRequest) {
        self.invited.lock().insert(member, request);
    }

    /// Withdraws all invitations. Pushes that have begun still arrive.
    pub(crate) fn withdraw(&self) {
        self.invited.lock().clear();
    }

    /// It can be cancelled.
    pub(crate) async fn next(&mut self) -> Option<Push> {
        self.pushes.recv().await
    }
}

impl Drop for PushInbox {
    fn drop(&mut self) {
        self.withdraw();
    }
}

/// What a member asks for, if its refusal of a hello is an invitation.
pub(crate) fn requested(refusal: &Status) -> Option<pb::FetchStateRequest> {
    if refusal.code() != Code::DataLoss {
        return None;
    }
    pb::FetchStateRequest::decode(refusal.details()).ok()
}

/// Sends this member's state to one that has invited it, on a connection of its own.
pub(crate) async fn push(
    peers: &Peers,
    states: &StateSender,
    member: u64,
    address: &str,
    request: &pb::FetchStateRequest,
) -> Result<(), Status> {
    let chunks = states.send(&peers.headers, request)?;
    tracing::warn!(member, "sending the state to a member that has none, and cannot fetch it");
    peers.client_at(member, address)?.push_state(chunks).await.map(drop)
}
