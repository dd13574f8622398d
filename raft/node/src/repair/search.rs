//! The search for a state among the other members. It needs no leader: any applied state holds only
//! committed entries.

use std::fmt;

use crate::peer::connections::Peers;
use crate::peer::state_transfer::{FetchError, Offer, Wanted, request};
use crate::raft::types::{SnapshotMeta, StoredMembership};
use crate::repair::workspace::Workspace;

/// Why no member has sent a state: each one's id, whether it votes, and its answer.
pub(super) struct Answers(Vec<(u64, bool, FetchError)>);

impl Answers {
    pub(super) fn is_alone(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether every other voter has lost old versions or history too.
    pub(super) fn have_all_voters_loss(&self) -> bool {
        self.0.iter().all(|(_, votes, error)| !votes || matches!(error, FetchError::HasLoss))
    }

    /// Whether this member's id counts no more: one says so, or none knows it.
    pub(super) fn is_id_refused(&self) -> bool {
        let errors = || self.0.iter().map(|(_, _, error)| error);
        errors().any(|error| matches!(error, FetchError::Removed))
            || errors().all(|error| matches!(error, FetchError::Refused(_)))
    }
}

impl fmt::Display for Answers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("no other member has sent a state")?;
        self.0.iter().try_for_each(|(id, _, error)| write!(f, "; member {id}: {error}"))
    }
}

/// Asks the other members in turn, until one has sent its state into the workspace. Returns the
/// position of that state, which is still to be verified.
pub(super) async fn search(
    peers: &Peers,
    membership: &StoredMembership,
    wanted: Wanted,
    workspace: &Workspace,
) -> Result<SnapshotMeta, Answers> {
    let mut answers = Vec::new();
    for (id, address) in membership.nodes() {
        if *id == peers.headers.id || address.is_reserved() {
            continue;
        }
        let fetched = async {
            let offer: Offer = request(peers, *id, &address.peer, wanted).await?;
            workspace.prepare(offer.bytes()).await?;
            offer.receive(&peers.headers, &workspace.checkpoint()).await
        };
        match fetched.await {
            Ok(position) => return Ok(position),
            Err(error) => {
                answers.push((*id, membership.voter_ids().any(|voter| voter == *id), error))
            }
        }
    }
    Err(Answers(answers))
}
