//! Witnesses: the running processes that are certain to know how much of its log another member has
//! stored.
//!
//! They are derived from outside, by how long members have been in touch with one leader. So a
//! member that forgets is found out.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::common::tasks::ProcessId;
use crate::real::world::World;

/// The leader has a member's acknowledgement within this time, also over a connection that must be
/// opened again.
const LEADER_KNOWS_US: u64 = 700_000;
/// The others have had a consistency check since then, also in a store without writes.
const ALL_KNOW_US: u64 = 2_000_000;

/// What each process knows.
#[derive(Default)]
pub(super) struct Witnesses {
    /// The stored log index, by the witness and the member's id.
    known: BTreeMap<(ProcessId, u64), u64>,
    /// The leader's term, and the processes that are in touch with it.
    group: (u64, BTreeSet<ProcessId>),
    /// What the group has stored since it formed: time, member id, log index.
    stored: VecDeque<(u64, u64, u64)>,
}

/// Whether two machines reach each other.
pub(super) fn are_linked(world: &World, a: u64, b: u64) -> bool {
    !world.network.is_cut(a, b) && !world.network.is_cut(b, a)
}

impl Witnesses {
    /// Takes a sample. `working` has the member id of each sound machine that runs without a fault
    /// of its own.
    pub(super) fn observe(&mut self, world: &World, working: &BTreeMap<u64, u64>) {
        let leader = world.leader().filter(|leader| working.contains_key(leader));
        let Some((leader, led)) = leader.and_then(|id| Some((id, world.status(id)?))) else {
            return self.interrupt();
        };
        let follows = |id: &u64| {
            are_linked(world, leader, *id)
                && led.members.iter().any(|member| member.id == working[id])
                && world.status(*id).is_some_and(|status| {
                    status.ready && (status.term, status.leader) == (led.term, led.leader)
                })
        };
        let processes =
            working.keys().copied().filter(follows).map(|id| (id, world.machines[&id].starts));
        let group = (led.term, processes.collect());
        if group != self.group {
            self.group = group;
            self.interrupt();
        }

        let now_us = world.now_us();
        for (id, _) in &self.group.1 {
            let index = world.machines[id].lock_disk().durable.last_index();
            let applied = world.machines[id]
                .files
                .applied()
                .index
                .min(world.machines[&leader].files.applied().index);
            // A leader without a quorum may know of no commit at all.
            if led.ready {
                self.stored.push_back((now_us, working[id], index.min(applied)));
            }
        }
        for (at_us, member, index) in &self.stored {
            for witness in &self.group.1 {
                let delay_us = if witness.0 == leader { LEADER_KNOWS_US } else { ALL_KNOW_US };
                if at_us + delay_us <= now_us {
                    self.known.insert((*witness, *member), *index);
                }
            }
        }
        self.stored.retain(|(at_us, ..)| at_us + ALL_KNOW_US > now_us);
    }

    /// Messages that are under way may be lost.
    fn interrupt(&mut self) {
        self.stored.clear();
    }

    /// Whether a process knows that a member has stored more than this.
    pub(super) fn saw_more(&self, witness: ProcessId, member: u64, index: u64) -> bool {
        self.known.get(&(witness, member)).is_some_and(|known| *known > index)
    }
}
