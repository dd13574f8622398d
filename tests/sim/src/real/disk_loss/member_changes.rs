//! Changes of members, and the check that each one that was acknowledged survives its leader.

use std::collections::BTreeSet;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use raft_state::store::{Member, MemberKind};

use super::injector::Injector;
use crate::common::rng::Rng;

/// Long enough for the leader's first attempt to time out, and for the order to be repeated.
const ORDER_LIMIT: Duration = Duration::from_secs(8);

/// A change of the member with this id. Nothing undoes it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    PeerAddress(u64, String),
    Demotion(u64),
}

impl Change {
    fn is_in(&self, members: &[Member]) -> bool {
        members.iter().any(|member| match self {
            Self::PeerAddress(id, address) => member.id == *id && member.peer_address == *address,
            Self::Demotion(id) => member.id == *id && member.kind == MemberKind::Standby,
        })
    }
}

/// The changes that were acknowledged.
pub(super) struct MemberChanges {
    acknowledge: Sender<Change>,
    acknowledgments: Receiver<Change>,
    /// Each with the index that was committed by then.
    acknowledged: BTreeSet<(Change, u64)>,
}

impl Default for MemberChanges {
    fn default() -> Self {
        let (acknowledge, acknowledgments) = channel();
        Self { acknowledge, acknowledgments, acknowledged: BTreeSet::new() }
    }
}

/// Orders a change of a random member, mostly at the leader: only that one has the entry.
pub(super) fn order(injector: &mut Injector, rng: &mut Rng, _: u64) {
    let members: Vec<(u64, u64)> = injector.sound().into_iter().collect();
    let Some(&(machine, id)) = rng.pick(&members) else { return };
    let change = if rng.permille(700) {
        // Every port of a simulated machine leads to its member.
        Change::PeerAddress(id, format!("m{machine}:2381"))
    } else {
        Change::Demotion(id)
    };

    let acknowledge = injector.member_changes.acknowledge.clone();
    let at = if rng.permille(800) { injector.world.leader() } else { None };
    injector.world.administer_at(at.unwrap_or(machine), move |node| async move {
        let deadline = (tokio::time::Instant::now() + ORDER_LIMIT).into_std();
        match &change {
            Change::PeerAddress(id, address) => {
                node.set_peer_address(*id, address, deadline).await?;
            }
            Change::Demotion(id) => node.demote(*id, deadline).await?,
        }
        // An error: the world has ended.
        let _ = acknowledge.send(change);
        Ok(())
    });
}

/// Takes a sample. A member that has applied more than was committed at an acknowledgment must have
/// that change.
pub(super) fn check(injector: &mut Injector) {
    let Injector { world, quorums, member_changes: changes, .. } = injector;
    let fresh = changes.acknowledgments.try_iter().map(|change| (change, quorums.committed));
    changes.acknowledged.extend(fresh);

    for (change, committed) in &changes.acknowledged {
        for id in world.ids() {
            let Some(status) = world.status(id) else { continue };
            if status.applied_index > *committed && !change.is_in(&status.members) {
                let text = format!("it lacks {change:?}: {:?}", status.members);
                let process = (id, world.machines[&id].starts);
                world.monitor.report(process, "an acknowledged change of members survives", text);
            }
        }
    }
}
