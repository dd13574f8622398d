//! The injector: it knows which disks are sound, and applies only the faults that the fault model
//! covers.

use std::collections::{BTreeMap, BTreeSet};

use raft_state::store::MemberKind;

use super::damage::{self, QuorumWatch};
use super::disk_copy::{DiskCopy, delete_except};
use super::member_changes::MemberChanges;
use super::quorum::Quorums;
use super::witnesses::{Witnesses, are_linked};
use crate::common::rng::Rng;
use crate::real::environment::LOG;
use crate::real::machine::Machine;
use crate::real::world::World;

/// The file in a data directory that names its member.
pub(super) const IDENTITY: &str = "identity";
/// A restored member reaches its witness this long after its start at the latest. With a fast clock
/// and a connection that has to time out first, that is within the promised second.
const WITNESS_SILENT_US: u64 = 300_000;
/// A witness may fail when the restored member has run this long: well past a slow start and that
/// second.
const WITNESS_NEEDED_US: u64 = 6_000_000;
/// A damaged member that keeps its id is sound when it has been up to date for this long: two
/// consistency checks.
const REPAIRED_AFTER_US: u64 = 2_000_000;

/// What the schedule waits for. Faults neither begin nor end meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    /// Each member that should serve has done so.
    Service,
    /// All members are sound and ready, if that happens soon.
    Calm,
    /// The only founder has rejoined.
    Founder,
}

/// The loss of a machine's data, until its member is sound again.
struct Loss {
    /// The id that the member had.
    member: u64,
    is_log_lost: bool,
    /// The lowest id that the disk may have: that of a copy can be older.
    lowest_id: u64,
    /// What was committed by then.
    committed: u64,
    /// When the member was last seen not to be up to date.
    behind_us: u64,
    /// The machine that can tell that this disk was restored, for as long as that is needed.
    witness: Option<u64>,
}

/// A world, and what its faults have done to it.
pub struct Injector {
    pub(super) world: World,
    pub(super) quorums: Quorums,
    /// The time of the schedule, which stands still during a wait.
    pub(super) schedule_us: u64,
    /// With the world's time at which it began.
    pub(super) wait: Option<(Wait, u64)>,
    /// Until when machines stay down, by the time of the schedule.
    pub(super) down_until_us: BTreeMap<u64, u64>,
    /// Machines whose disks are full.
    pub(super) full: BTreeSet<u64>,
    /// By when all membership commands have ended.
    pub(super) commands_end_us: u64,
    /// Whether a loss may leave too few sound voters, after which the cluster only waits.
    pub(super) may_lose_majority: bool,
    /// Whether any disk has ever lost data.
    pub(super) has_lost_data: bool,
    pub(super) quorum_watch: QuorumWatch,
    pub(super) member_changes: MemberChanges,
    losses: BTreeMap<u64, Loss>,
    /// By machine, the oldest first.
    copies: BTreeMap<u64, Vec<DiskCopy>>,
    /// The disk of the only founder before any other machine existed.
    solitary_copy: Option<DiskCopy>,
    witnesses: Witnesses,
}

impl Injector {
    pub(super) fn new(world: World) -> Self {
        Self {
            world,
            quorums: Quorums::default(),
            schedule_us: 0,
            wait: None,
            down_until_us: BTreeMap::new(),
            full: BTreeSet::new(),
            commands_end_us: 0,
            may_lose_majority: false,
            has_lost_data: false,
            quorum_watch: QuorumWatch::default(),
            member_changes: MemberChanges::default(),
            losses: BTreeMap::new(),
            copies: BTreeMap::new(),
            solitary_copy: None,
            witnesses: Witnesses::default(),
        }
    }

    pub(super) fn machine(&mut self, id: u64) -> &mut Machine {
        self.world.machines.get_mut(&id).expect("machines stay")
    }

    /// The member id of each machine whose log has begun, and which has lost nothing under that id.
    pub(super) fn sound(&self) -> BTreeMap<u64, u64> {
        let machines = self.world.machines.values();
        let sound = machines
            .filter(|machine| !machine.is_removed && !machine.is_damaged && machine.has_log());
        sound.filter_map(|machine| Some((machine.id, machine.member_id()?))).collect()
    }

    /// The machines that run, have room on their disks, and are sound or can serve in spite of a
    /// flipped bit.
    pub(super) fn working(&self) -> BTreeMap<u64, u64> {
        let mut working = self.sound();
        working.extend(damage::running_with_damaged_log(&self.world));
        working.retain(|id, _| {
            let machine = &self.world.machines[id];
            machine.process.is_some()
                && machine.paused_until_us == 0
                && !self.full.contains(id)
                && damage::can_have_state(self, machine)
        });
        working
    }

    /// Whether the sound members are a quorum, not counting those of these machines.
    pub(super) fn has_quorum_without(&self, machines: &[u64]) -> bool {
        let members = self
            .sound()
            .into_iter()
            .filter(|(id, _)| !machines.contains(id))
            .map(|(_, member)| member);
        self.quorums.is_quorum(&self.world, &members.collect())
    }

    /// Whether all members work, are ready and reach each other, and none is about to leave.
    pub(super) fn is_calm(&self) -> bool {
        let ids = self.world.ids();
        let is_settled = |id: &u64| {
            ids.iter().all(|other| are_linked(&self.world, *id, *other))
                && self.world.status(*id).is_some_and(|status| {
                    status.ready
                        && status.members.iter().all(|member| member.kind != MemberKind::Leaving)
                })
        };
        self.world.now_us() >= self.commands_end_us
            && self.working().len() == ids.len()
            && ids.iter().all(is_settled)
    }

    pub(super) fn wait_for(&mut self, wait: Wait) {
        self.wait = Some((wait, self.world.now_us()));
    }

    /// Kills a process or cuts its power, unless it is a witness.
    pub(super) fn crash(&mut self, id: u64, rng: &mut Rng, length_us: u64) {
        if !self.machine(id).is_witness {
            self.world.crash(id, rng.permille(600));
            self.quorum_watch.note_crash(self.world.now_us());
            self.down_until_us.insert(id, self.schedule_us + length_us);
        }
    }

    /// Pauses a process, unless that could keep a restored member and its witness apart.
    pub(super) fn pause(&mut self, id: u64, length_us: u64) {
        let machine = self.machine(id);
        if machine.process.is_some() && !machine.is_witness && !machine.is_damaged {
            self.world.pause(id, length_us);
        }
    }

    pub(super) fn may_lose(&self, id: u64) -> bool {
        self.quorums.committed > 0
            && self.sound().contains_key(&id)
            && !self.world.machines[&id].is_witness
            && (self.may_lose_majority || self.has_quorum_without(&[id]))
    }

    /// Stops a sound machine, whose disk is about to lose data.
    fn begin_loss(
        &mut self,
        id: u64,
        is_log_lost: bool,
        witness: Option<u64>,
        rng: &mut Rng,
        length_us: u64,
    ) {
        self.note_loss(id, is_log_lost, witness);
        self.crash(id, rng, length_us);
        self.protect_witnesses();
    }

    /// Takes a machine out of the sound ones, until its member is rebuilt or repaired.
    pub(super) fn note_loss(&mut self, id: u64, is_log_lost: bool, witness: Option<u64>) {
        let member = self.sound()[&id];
        let loss = Loss {
            member,
            lowest_id: member,
            is_log_lost,
            committed: self.quorums.committed,
            behind_us: self.world.now_us(),
            witness,
        };
        self.losses.insert(id, loss);
        self.has_lost_data = true;
        let lost =
            self.losses.values().filter(|loss| loss.is_log_lost).map(|loss| loss.member).collect();
        self.quorums.note_lost_logs(&self.world, &lost);
        self.machine(id).is_damaged = true;
    }

    /// Deletes all but these entries of a data directory, if a founder keeps a trace of the
    /// cluster.
    pub(super) fn delete(&mut self, id: u64, kept: &[&'static str], rng: &mut Rng, length_us: u64) {
        let keeps_trace = |machine: &Machine| match machine.id == id {
            true => kept.contains(&IDENTITY) || kept.contains(&LOG),
            false => machine.has_log() || (machine.is_damaged && machine.member_id().is_some()),
        };
        if self.may_lose(id)
            && self.world.machines.values().any(|machine| machine.is_first && keeps_trace(machine))
        {
            self.begin_loss(id, !kept.contains(&LOG), None, rng, length_us);
            delete_except(self.machine(id), kept);
            self.world.record(id, "loses all files but", kept.len() as u64, 0);
            for name in kept {
                self.world.record(id, name, 0, 0);
            }
        }
    }

    /// Restores a disk from a copy for which there is a witness whose address the machine knows.
    pub(super) fn restore(&mut self, id: u64, rng: &mut Rng, length_us: u64) {
        if !self.may_lose(id) {
            return;
        }
        let machines = &self.world.machines;
        let is_known = |other: &u64| {
            !machines[&id].is_first
                || machines[other].is_first
                || machines[&id].member_list.contains(other)
        };
        let others: Vec<u64> =
            self.working().into_keys().filter(|other| *other != id).filter(is_known).collect();
        let mut choices = Vec::new();
        for copy in self.copies.get(&id).into_iter().flatten() {
            let saw_more = |other: &u64| {
                self.witnesses.saw_more(
                    (*other, machines[other].starts),
                    copy.member,
                    copy.last_index,
                )
            };
            let witnesses: Vec<u64> = others.iter().copied().filter(saw_more).collect();
            choices.extend(rng.pick(&witnesses).map(|witness| (copy, *witness)));
        }
        let choice = match rng.below(4) {
            0 => choices.first(),
            1 => choices.last(),
            _ => rng.pick(&choices),
        };
        let Some((copy, witness)) = choice.map(|(copy, witness)| ((*copy).clone(), *witness))
        else {
            return;
        };

        self.begin_loss(id, false, Some(witness), rng, length_us);
        self.restore_copy(id, &copy);
        self.world.record(id, "is restored to", copy.last_index, witness);
    }

    fn restore_copy(&mut self, id: u64, copy: &DiskCopy) {
        copy.restore(self.machine(id));
        self.losses.entry(id).and_modify(|loss| loss.lowest_id = copy.member);
    }

    /// The only founder loses every trace of the others: its disk is emptied, or its whole machine
    /// is restored to the time before they joined. Only their calls can tell it so, and therefore
    /// nothing else fails until it has rejoined.
    pub(super) fn reset_only_founder(&mut self, rng: &mut Rng) {
        let Some(copy) = self.solitary_copy.clone() else { return };
        if !self.is_calm() || !self.may_lose(1) || !self.has_quorum_without(&[1]) {
            return;
        }
        let is_restored = rng.permille(500);
        self.begin_loss(1, !is_restored, None, rng, 0);
        let machine = self.machine(1);
        if is_restored || rng.permille(500) {
            machine.member_list.clear();
            machine.listed = None;
        }
        if is_restored {
            machine.is_forked = true;
            self.restore_copy(1, &copy);
        } else {
            delete_except(machine, &[]);
        }
        self.world.record(1, "forgets the others", u64::from(is_restored), 0);
        self.wait_for(Wait::Founder);
    }

    /// Copies each sound disk whose log has grown.
    pub(super) fn copy_disks(&mut self) {
        for (id, member) in self.sound() {
            let copy = DiskCopy::of(&self.world.machines[&id], member);
            if self.world.machines.len() == 1 {
                self.solitary_copy = Some(copy.clone());
            }
            let copies = self.copies.entry(id).or_default();
            if copies.last().is_none_or(|last| last.last_index != copy.last_index) {
                copies.push(copy);
            }
        }
    }

    /// Takes a sample: who is a witness, and who is sound again.
    pub(super) fn observe(&mut self) {
        self.witnesses.observe(&self.world, &self.working());
        let now_us = self.world.now_us();
        for (id, mut loss) in std::mem::take(&mut self.losses) {
            let machine = &self.world.machines[&id];
            if let Some(earlier) =
                machine.member_id().filter(|member| *member < loss.lowest_id && machine.is_removed)
            {
                let text = format!(
                    "member {} took its earlier id {earlier}, and has left as removed",
                    loss.member
                );
                self.world.monitor.report(
                    (id, machine.starts),
                    "a member that lost data rejoins",
                    text,
                );
            }

            let status = self.world.status(id);
            let machine = self.machine(id);
            if machine.is_forked
                || machine.lock_disk().is_damaged
                || !status
                    .as_ref()
                    .is_some_and(|status| status.ready && status.applied_index >= loss.committed)
            {
                loss.behind_us = now_us;
            }
            let has_new_id = status.is_some_and(|status| status.id > loss.member);
            if has_new_id || now_us >= loss.behind_us + REPAIRED_AFTER_US {
                machine.is_damaged = false;
                self.world.record(id, "is sound", u64::from(has_new_id), 0);
                continue;
            }
            if machine.is_fenced()
                || machine.is_removed
                || has_run_for(machine, now_us, WITNESS_NEEDED_US)
            {
                loss.witness = None;
            }
            self.losses.insert(id, loss);
        }
        self.protect_witnesses();

        for id in self.sound().into_keys() {
            let machine = &self.world.machines[&id];
            if machine.is_fenced() {
                self.world.monitor.report(
                    (id, machine.starts),
                    "sound data is kept",
                    "it is fenced".to_owned(),
                );
            }
        }
    }

    /// Marks the witnesses, and ends a partition that keeps one silent for too long.
    fn protect_witnesses(&mut self) {
        for machine in self.world.machines.values_mut() {
            machine.is_witness = self.losses.values().any(|loss| loss.witness == Some(machine.id));
        }
        let world = &self.world;
        for (id, loss) in &self.losses {
            if loss.witness.is_some_and(|witness| !are_linked(world, *id, witness))
                && has_run_for(&world.machines[id], world.now_us(), WITNESS_SILENT_US)
            {
                world.network.restore();
            }
        }
    }
}

fn has_run_for(machine: &Machine, now_us: u64, length_us: u64) -> bool {
    machine.process.as_ref().is_some_and(|process| now_us >= process.started_us + length_us)
}
