//! The search for a state among the other members. It needs no leader: any applied state holds only
//! committed entries.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::sleep;

use crate::peer::connections::Peers;
use crate::peer::state_push::{Push, PushInbox};
use crate::peer::state_transfer::{FetchError, Incoming, Wanted, request};
use crate::raft::types::{SnapshotMeta, StoredMembership};
use crate::repair::workspace::Workspace;

/// After this time without an answer, the next member is asked too. Asking all at once would make
/// each of them prepare its state, and a member on a LAN answers much sooner.
const ASK_NEXT_AFTER: Duration = Duration::from_millis(250);

/// Why no member has sent a state: by each one's id, whether it votes, and its answer.
pub(super) struct Answers(BTreeMap<u64, (bool, FetchError)>);

impl Answers {
    pub(super) fn is_alone(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether every other voter has lost old versions or history too.
    pub(super) fn have_all_voters_loss(&self) -> bool {
        self.0.values().all(|(votes, error)| !votes || matches!(error, FetchError::HasLoss))
    }

    /// Whether this member's id counts no more: one says so, or none knows it.
    pub(super) fn is_id_refused(&self) -> bool {
        let errors = || self.0.values().map(|(_, error)| error);
        errors().any(|error| matches!(error, FetchError::Removed))
            || errors().all(|error| matches!(error, FetchError::Refused(_)))
    }
}

impl fmt::Display for Answers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("no other member has sent a state")?;
        self.0.iter().try_for_each(|(id, (_, error))| write!(f, "; member {id}: {error}"))
    }
}

enum Event {
    Answer(u64, Result<Incoming, FetchError>),
    Push(Push),
    Silence,
}

/// Asks the other members, until one has sent its state into the workspace. Returns the position of
/// that state, which is still to be verified.
///
/// With an `inbox`, the members that do not answer are invited to push their states.
pub(super) async fn search(
    peers: &Peers,
    membership: &StoredMembership,
    wanted: Wanted,
    workspace: &Workspace,
    mut inbox: Option<&mut PushInbox>,
) -> Result<SnapshotMeta, Answers> {
    let others = membership.nodes();
    let mut unasked = others.filter(|(id, at)| **id != peers.headers.id && !at.is_reserved());
    let mut requests = FuturesUnordered::new();
    let mut unanswered = BTreeSet::new();
    let mut answers = BTreeMap::new();
    loop {
        if let Some((id, address)) = unasked.next() {
            unanswered.insert(*id);
            requests.push(async move { (*id, request(peers, *id, &address.peer, wanted).await) });
        }
        if requests.is_empty() {
            return Err(Answers(answers));
        }

        let event = tokio::select! {
            biased;
            Some(push) = next_push(&mut inbox) => Event::Push(push),
            Some((id, answer)) = requests.next() => Event::Answer(id, answer),
            () = sleep(ASK_NEXT_AFTER) => Event::Silence,
        };
        let inbox = inbox.as_deref();
        let invite = |id: u64| {
            if let Some(inbox) = inbox {
                inbox.invite(id, wanted.request(&peers.headers, id));
            }
        };

        match event {
            Event::Answer(id, answer) => {
                unanswered.remove(&id);
                let error = match answer {
                    Ok(incoming) => match receive(incoming, workspace, inbox).await {
                        Ok(position) => return Ok(position),
                        Err(error) => error,
                    },
                    Err(error) => {
                        // A firewall may reject a connection at once.
                        if matches!(error, FetchError::Unreached(_)) {
                            invite(id);
                        }
                        error
                    }
                };
                answers.insert(id, (membership.voter_ids().any(|voter| voter == id), error));
            }
            Event::Push(Push { call, _open }) => {
                match receive(Incoming::pushed(&peers.headers, call), workspace, inbox).await {
                    Ok(position) => return Ok(position),
                    Err(error) => tracing::warn!("a member's state has not arrived: {error}"),
                }
            }
            Event::Silence => unanswered.iter().copied().for_each(invite),
        }
    }
}

async fn next_push(inbox: &mut Option<&mut PushInbox>) -> Option<Push> {
    inbox.as_mut()?.next().await
}

async fn receive(
    incoming: Incoming,
    workspace: &Workspace,
    inbox: Option<&PushInbox>,
) -> Result<SnapshotMeta, FetchError> {
    if let Some(inbox) = inbox {
        inbox.withdraw();
    }
    let offer = incoming.offer().await?;
    workspace.prepare(offer.bytes()).await?;
    offer.receive(&workspace.checkpoint()).await
}
