//! Flipped bits in states and logs, and what a cluster must do in spite of them.
//!
//! A machine with a damaged state stays sound, so the checks of every world demand that its member
//! keeps running, and keeps its id and its log. A damaged log costs the id, but its member serves
//! until the others can spare it.
//!
//! The simulated state cannot be salvaged, so a repair needs a whole log or a sound peer.

use std::collections::BTreeMap;

use super::faults::some_machines;
use super::injector::Injector;
use super::witnesses::are_linked;
use crate::common::rng::Rng;
use crate::real::machine::Machine;
use crate::real::world::World;
use crate::simulation::SimulatedWorld;

/// After a crash, the others may count on the dead member for this long: three times as long as an
/// answer is fresh.
const CRASH_UNNOTICED_US: u64 = 1_500_000;

/// Flips a bit in the states of some machines, and returns those.
fn damage_states(injector: &mut Injector, rng: &mut Rng) -> Vec<u64> {
    let mut ids = some_machines(injector, rng);
    let sound = injector.sound();
    // A member that has just joined has no standing yet, and would be fenced.
    ids.retain(|id| {
        sound.contains_key(id) && injector.machine(*id).directory.join("standing").exists()
    });
    for id in &ids {
        injector.machine(*id).files.damage();
        injector.world.record(*id, "has a damaged state", 0, 0);
    }
    injector.quorum_watch.is_on = true;
    ids
}

/// The members find the bits when they next need those data.
pub(super) fn unnoticed(injector: &mut Injector, rng: &mut Rng, _: u64) {
    damage_states(injector, rng);
}

/// The members find the bits at once.
pub(super) fn in_read_tables(injector: &mut Injector, rng: &mut Rng, _: u64) {
    for id in damage_states(injector, rng) {
        scrub_state(&injector.world, id);
    }
}

pub(super) fn refusing_writes(injector: &mut Injector, rng: &mut Rng, _: u64) {
    for id in damage_states(injector, rng) {
        if injector.world.status(id).is_some() {
            injector.machine(id).files.refuse_writes();
        }
    }
}

/// The members restart, and have no state in memory. One that is down stays down.
pub(super) fn before_start(injector: &mut Injector, rng: &mut Rng, length_us: u64) {
    for id in damage_states(injector, rng) {
        if injector.machine(id).process.is_some() {
            injector.crash(id, rng, length_us);
        }
    }
}

/// The scrub finds the bits. They may hit a majority, whose members then leave in turn.
pub(super) fn in_running_logs(injector: &mut Injector, rng: &mut Rng, _: u64) {
    let mut ids = some_machines(injector, rng);
    ids.truncate(2);
    for id in ids {
        let is_running = injector.world.status(id).is_some();
        if is_running && injector.world.ids().len() > 1 && injector.sound().contains_key(&id) {
            damage_log(injector, id);
        }
    }
}

pub(super) fn in_stopped_log(injector: &mut Injector, rng: &mut Rng, length_us: u64) {
    let id = some_machines(injector, rng)[0];
    if injector.may_lose(id) {
        damage_log(injector, id);
        injector.crash(id, rng, length_us);
    }
}

fn damage_log(injector: &mut Injector, id: u64) {
    injector.note_loss(id, false, None);
    injector.machine(id).lock_disk().is_damaged = true;
    injector.quorum_watch.is_on = true;
    injector.world.record(id, "has a damaged log", 0, 0);
}

/// Lets a running member read all of its state.
pub(super) fn scrub_state(world: &World, id: u64) {
    let machine = &world.machines[&id];
    if let Some(process) = machine.process.as_ref().filter(|process| process.node.is_some()) {
        let _in_process = process.runtime.enter();
        // The member is told of the error.
        let _ = machine.files.read_tables();
    }
}

/// The member id of each machine that still runs from memory, with a damaged log.
pub(super) fn running_with_damaged_log(world: &World) -> BTreeMap<u64, u64> {
    let damaged = world.machines.values().filter(|machine| machine.lock_disk().is_damaged);
    damaged.filter_map(|machine| Some((machine.id, world.status(machine.id)?.id))).collect()
}

/// Whether a machine has a state with which it can serve, or can get one now.
pub(super) fn can_have_state(injector: &Injector, machine: &Machine) -> bool {
    if !machine.files.is_damaged() || can_be_repaired(injector, machine) {
        return true;
    }
    // It serves from memory, but has no snapshot for a member that needs one.
    let world = &injector.world;
    let purged = machine.lock_disk().written.purged_index();
    let mut statuses = world.ids().into_iter().filter_map(|id| world.status(id));
    world.status(machine.id).is_some() && statuses.all(|status| status.applied_index > purged)
}

/// Whether a machine has its whole log, or reaches a sound state to which its log connects.
fn can_be_repaired(injector: &Injector, machine: &Machine) -> bool {
    let world = &injector.world;
    let purged = machine.lock_disk().written.purged_index();
    let is_source = |peer: &Machine| {
        !peer.is_damaged
            && !peer.files.is_damaged()
            && !injector.full.contains(&peer.id)
            && world.status(peer.id).is_some()
            && are_linked(world, machine.id, peer.id)
            && peer.files.applied().index >= purged
    };
    purged == 0 || world.machines.values().any(is_source)
}

/// Whether a state is damaged, and nothing is left to repair it from.
pub(super) fn is_beyond_repair(injector: &Injector) -> bool {
    let mut machines = injector.world.machines.values();
    machines.any(|machine| machine.files.is_damaged() && !can_be_repaired(injector, machine))
}

/// Whether no flipped bit is left.
pub(super) fn is_repaired(world: &World) -> bool {
    let mut machines = world.machines.values();
    machines.all(|machine| !machine.files.is_damaged() && !machine.lock_disk().is_damaged)
}

/// Follows whether the running members are a quorum, from the first flipped bit on.
#[derive(Default)]
pub(super) struct QuorumWatch {
    is_on: bool,
    has_quorum: bool,
    last_crash_us: u64,
}

impl QuorumWatch {
    pub(super) fn note_crash(&mut self, now_us: u64) {
        self.last_crash_us = now_us;
    }

    pub(super) fn has_quorum(&self) -> bool {
        self.has_quorum
    }
}

/// Takes a sample. Only a crash may end the quorum: no member leaves, and no voter is demoted, that
/// the others need.
pub(super) fn check_quorum(injector: &mut Injector) {
    let Injector { world, quorums, quorum_watch: watch, .. } = injector;
    if !watch.is_on {
        return;
    }
    let running = world.ids().into_iter().filter_map(|id| Some(world.status(id)?.id)).collect();
    let had_quorum = std::mem::replace(&mut watch.has_quorum, quorums.is_quorum(world, &running));
    if had_quorum && !watch.has_quorum && world.now_us() > watch.last_crash_us + CRASH_UNNOTICED_US
    {
        let text = format!("members {running:?} are no quorum; {}", world.describe());
        world.monitor.report((0, 0), "damage does not end the quorum", text);
    }
}
