//! Disaster recovery: makes a new cluster of one survivor, when the quorum of the old one is lost
//! for good.
//!
//! Two entries are appended to the survivor's log: a membership of it alone, and a bump of the
//! revision. When it starts again it is its own quorum, elects itself, and commits all of its log:
//! what was acknowledged and reached it, and perhaps entries that never were. The new cluster has
//! another id, so that the other members of the old one are refused.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use raft_log::{Identity, StateStore};
use raft_state::store::{Member, MemberKind};
use raft_state::{Command, Keyring, Revision};
use tokio::sync::oneshot;

use crate::environment::simulation::RandomSource;
use crate::raft::types::{
    Address, Commands, Entry, LeaderId, LogId, Membership, Payload, Vote, log_id,
};
use crate::repair::fence;
use crate::storage::log::disk::LogDisk;
use crate::storage::log::payload;
use crate::storage::state::applied::decode_applied;
use crate::storage::state::proposal::{self, ProposalIds};

/// How far the revision is bumped: above every revision that the old cluster can have returned to
/// clients.
pub const REVISION_BUMP: Revision = 1_000_000_000;

/// How many bytes of entries are read at a time.
const READ_BYTES: usize = 4 << 20;

/// A stopped member, and how much of the log it has.
#[derive(Clone, Debug)]
pub struct Survivor {
    pub cluster_id: String,
    pub member: Member,
    /// The other members, as far as it knows.
    pub others: Vec<Member>,
    /// Term of the last entry of its log.
    pub last_term: u64,
    /// How many entries its log has. Of several survivors, the one with the highest term, and then
    /// the most entries, has lost the least.
    pub last_index: u64,
    /// How many entries it knows to be committed. Those after may have been acknowledged or not.
    pub committed_index: u64,
    /// The store's revision, as far as the log is applied here.
    pub revision: Revision,
}

/// A data directory, opened without starting its member.
struct StoppedMember {
    _lock: raft_log::DataDirectory,
    identity: Identity,
    log: LogDisk,
    /// The last entry of the log, or the applied position if that is ahead: the member was killed
    /// while it installed a snapshot.
    last: LogId,
    applied: Option<LogId>,
    members: BTreeMap<u64, Address>,
    voters: BTreeSet<u64>,
    revision: Revision,
}

/// Reads how much of the log a stopped member has. Nothing is changed.
///
/// # Errors
/// When the directory is in use, empty or damaged.
pub async fn inspect(directory: &Path, keyring: Arc<dyn Keyring>) -> io::Result<Survivor> {
    let stopped = open(directory, keyring).await?;
    survivor(&stopped)
}

/// Makes a new cluster, with this id, of a stopped member. When it is interrupted it can be
/// repeated.
///
/// # Errors
/// When the directory is in use, empty or damaged, or the disk refuses.
pub async fn recover(
    directory: &Path,
    keyring: Arc<dyn Keyring>,
    cluster_id: &str,
) -> io::Result<Survivor> {
    let stopped = open(directory, keyring).await?;
    let survivor = survivor(&stopped)?;
    let StoppedMember { identity, log, last, applied, members, .. } = stopped;
    let id = identity.member;
    if let Some(applied) = applied.filter(|applied| log.last_at_open() < Some(*applied)) {
        // Entries that are appended must follow the applied one.
        log.purge(applied).await?;
    }

    // The new cluster id first: if this is interrupted afterwards, no member of the old cluster
    // talks to this one.
    Identity { cluster: cluster_id.to_owned(), ..identity }.write(directory)?;

    let address = members.get(&id).cloned().unwrap_or_default();
    let term = log.vote().map_or(0, |vote| vote.leader_id.term).max(last.leader_id.term) + 1;
    let entries = recovery_entries(id, address, term, last.index + 1)?;
    log.save_vote(Vote { leader_id: LeaderId { term, node_id: id }, committed: false }).await?;
    let (done, written) = oneshot::channel();
    log.append(entries, move |result| drop(done.send(result)));
    written.await.map_err(|_| io::Error::other("the thread that writes the log is gone"))??;

    // A fence keeps a member out of its old cluster. The operator has chosen its data for the new
    // one.
    if fence::reason(directory)?.is_some() {
        fence::clear(directory)?;
    }
    Ok(survivor)
}

/// The entries that make a member the only voter and bump the revision, starting at `index`.
fn recovery_entries(id: u64, address: Address, term: u64, index: u64) -> io::Result<Vec<Entry>> {
    let master = Address { kind: MemberKind::Master, ..address };
    let alone = Membership::new(vec![BTreeSet::from([id])], BTreeMap::from([(id, master)]))
        .map_err(io::Error::other)?;

    let ids = ProposalIds { boot: RandomSource.id(), first: 1, low_water: 0 };
    let bump = proposal::encode(ids, &[Command::BumpRevision { by: REVISION_BUMP }]);
    let bump = payload::join([&bump].into_iter());

    Ok(vec![
        Entry { log_id: log_id(term, id, index), payload: Payload::Membership(alone) },
        Entry { log_id: log_id(term, id, index + 1), payload: Payload::Normal(Commands(bump)) },
    ])
}

async fn open(directory: &Path, keyring: Arc<dyn Keyring>) -> io::Result<StoppedMember> {
    let directory = directory.to_owned();
    let opened = tokio::task::spawn_blocking(move || {
        let no_data =
            || io::Error::other(format!("{} holds no member's data", directory.display()));
        if !directory.join("log").exists() {
            return Err(no_data());
        }

        let lock = raft_log::DataDirectory::lock(&directory)?;
        let identity =
            Identity::read(&directory)?.filter(|known| known.member != 0).ok_or_else(no_data)?;
        let log = LogDisk::open(&directory.join("log"), || {})?;
        let (_store, state, applied) = StateStore::open(&directory.join("state"), keyring)?;

        let position = decode_applied(&applied)?;
        let last = log.last_at_open().max(position.last_log_id).ok_or_else(no_data)?;
        let from = position.last_log_id.map_or(0, |id| id.index + 1);
        let latest = latest_membership(&log, from, last.index)?;
        let membership = latest.unwrap_or_else(|| position.last_membership.membership().clone());
        Ok(StoppedMember {
            _lock: lock,
            identity,
            log,
            last,
            applied: position.last_log_id,
            members: membership.nodes().map(|(id, address)| (*id, address.clone())).collect(),
            voters: membership.voter_ids().collect(),
            revision: state.snapshot().revision(),
        })
    });
    opened.await.map_err(io::Error::other)?
}

/// The last membership in the log, from an index on.
pub(crate) fn latest_membership(
    log: &LogDisk,
    from: u64,
    last: u64,
) -> io::Result<Option<Membership>> {
    let mut latest = None;
    let mut next = from;
    while next <= last {
        let entries = log.read(next, last + 1, READ_BYTES)?;
        let Some(end) = entries.last() else { break };
        next = end.log_id.index + 1;
        for entry in entries {
            if let Payload::Membership(membership) = entry.payload {
                latest = Some(membership);
            }
        }
    }
    Ok(latest)
}

fn survivor(stopped: &StoppedMember) -> io::Result<Survivor> {
    let id = stopped.identity.member;
    let member = |id: u64| {
        let address = stopped.members.get(&id)?;
        Some(address.member(id, stopped.voters.contains(&id)))
    };
    let Some(own) = member(id) else {
        return Err(io::Error::other(format!("member {id} is no longer in the cluster")));
    };
    let other_ids = stopped.members.keys().copied().filter(|other| *other != id);

    Ok(Survivor {
        cluster_id: stopped.identity.cluster.clone(),
        member: own,
        others: other_ids.filter_map(member).collect(),
        last_term: stopped.last.leader_id.term,
        last_index: stopped.last.index + 1,
        committed_index: stopped.log.committed().max(stopped.applied).map_or(0, |id| id.index + 1),
        revision: stopped.revision,
    })
}
