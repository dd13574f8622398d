//! Quorums as the disks record them, and the checks that need nothing else: one founding, and no
//! commit without a majority.

use std::collections::BTreeSet;

use bytes::Bytes;
use raft_node::environment::{Voters, applied_voters, logged_voters};

use crate::real::machine::Machine;
use crate::real::world::World;

/// The committed membership of a world.
#[derive(Default)]
pub(super) struct Quorums {
    /// The highest log index that any member has applied.
    pub(super) committed: u64,
    /// The voters at that index.
    voters: Voters,
    /// The first entry of the log. It names the founders' data directories.
    founding: Option<Bytes>,
    /// The end of the longest log when a majority had lost theirs.
    final_index: Option<u64>,
}

fn machines(world: &World) -> impl Iterator<Item = &Machine> {
    world.machines.values().filter(|machine| !machine.is_forked)
}

fn first_entry(machine: &Machine) -> Option<Bytes> {
    machine.lock_disk().written.records.get(&1).cloned()
}

fn is_majority(voters: &Voters, counts: impl Fn(&u64) -> bool) -> bool {
    voters.iter().all(|set| set.iter().filter(|id| counts(id)).count() > set.len() / 2)
}

impl Quorums {
    /// Follows what was committed in the last step, and checks it.
    pub(super) fn observe(&mut self, world: &mut World) {
        if world.monitor.log().index > self.committed {
            for machine in machines(world) {
                let applied = machine.files.applied();
                if applied.index > self.committed {
                    self.committed = applied.index;
                    self.voters =
                        applied_voters(&applied).expect("a position that the member wrote");
                    self.founding = self.founding.take().or_else(|| first_entry(machine));
                }
            }
        }

        let Some(founding) = &self.founding else { return };
        let second = machines(world)
            .find(|machine| first_entry(machine).is_some_and(|entry| entry != founding));
        if let Some(process) = second.map(|machine| (machine.id, machine.starts)) {
            world.monitor.report(
                process,
                "one founding",
                "its log begins with another founding".to_owned(),
            );
        }
        if self.final_index.is_some_and(|index| self.committed > index) {
            let text = format!(
                "entry {} was committed after most of {:?} had lost their logs",
                self.committed, self.voters
            );
            world.monitor.report((0, 0), "a cluster without a majority waits", text);
        }
    }

    /// The committed voters, and those of each later entry in any log. Any of them may be the ones
    /// that elect the next leader.
    fn possible_voters(&self, world: &World) -> BTreeSet<Voters> {
        let mut possible = BTreeSet::from([self.voters.clone()]);
        for machine in machines(world) {
            for (index, record) in machine.lock_disk().written.records.range(self.committed + 1..) {
                possible
                    .extend(logged_voters(*index, record).expect("a record that the member wrote"));
            }
        }
        possible
    }

    /// Whether these members are a quorum, however a change of the membership ends.
    pub(super) fn is_quorum(&self, world: &World, members: &BTreeSet<u64>) -> bool {
        self.committed > 0
            && self
                .possible_voters(world)
                .iter()
                .all(|voters| is_majority(voters, |id| members.contains(id)))
    }

    /// Whether a member votes, and is not about to lose its vote.
    pub(super) fn is_voter(&self, world: &World, member: u64) -> bool {
        self.possible_voters(world).iter().flatten().all(|set| set.contains(&member))
    }

    /// These members are about to be without their logs. If no quorum is left, no new entry may be
    /// committed.
    pub(super) fn note_lost_logs(&mut self, world: &World, lost: &BTreeSet<u64>) {
        let has_quorum = self
            .possible_voters(world)
            .iter()
            .any(|voters| is_majority(voters, |id| !lost.contains(id)));
        if !has_quorum && self.final_index.is_none() {
            let ends = machines(world).map(|machine| machine.lock_disk().written.last_index());
            self.final_index = Some(ends.fold(self.committed, u64::max));
        }
    }
}
