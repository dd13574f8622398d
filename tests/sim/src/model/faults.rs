//! The faults of model worlds, one row each in [`ALL`].

use super::raft::entry::{Config, MemberId};
use super::world::World;
use crate::common::fault::Fault;
use crate::common::rng::Rng;

/// One row each.
pub static ALL: &[Fault<World>] = &[
    Fault { name: "crash one", begin: crash_one, end: restart },
    Fault { name: "crash the leader", begin: crash_leader, end: restart },
    Fault { name: "power loss", begin: crash_all, end: restart },
    Fault { name: "quick restarts", begin: quick_restarts, end: restart },
    Fault {
        name: "fickle voters",
        begin: |w, _, _| w.restarts_voters = true,
        end: |w, _| w.restarts_voters = false,
    },
    Fault { name: "halves", begin: halves, end: |w, _| w.network.restore() },
    Fault { name: "one way", begin: one_way, end: |w, _| w.network.restore() },
    Fault { name: "leader alone", begin: leader_alone, end: |w, _| w.network.restore() },
    Fault { name: "bridge", begin: bridge, end: |w, _| w.network.restore() },
    Fault { name: "loss", begin: loss, end: reset_links },
    Fault { name: "doubling", begin: duplication, end: reset_links },
    Fault { name: "lateness", begin: delay, end: reset_links },
    Fault { name: "pause one", begin: pause_one, end: |_, _| {} },
    Fault { name: "pause the leader", begin: pause_leader, end: |_, _| {} },
    Fault { name: "clock jump", begin: clock_jump, end: reset_clocks },
    Fault { name: "slow disk", begin: slow_disk, end: reset_disks },
    Fault { name: "membership", begin: |w, r, _| change_membership(w, r), end: membership_at_end },
];

fn crash_one(world: &mut World, rng: &mut Rng, _: u64) {
    if let Some(id) = rng.pick(&world.ids()).copied() {
        world.crash(id, world.settings.torn_writes);
    }
}

fn crash_leader(world: &mut World, _: &mut Rng, _: u64) {
    if let Some(id) = world.leader() {
        world.crash(id, world.settings.torn_writes);
    }
}

fn crash_all(world: &mut World, _: &mut Rng, _: u64) {
    for id in world.ids() {
        world.crash(id, world.settings.torn_writes);
    }
}

/// Members crash and restart at once, perhaps in the middle of an election.
fn quick_restarts(world: &mut World, rng: &mut Rng, _: u64) {
    for id in world.ids() {
        if rng.permille(600) {
            world.crash(id, world.settings.torn_writes);
            world.start(id);
        }
    }
}

fn restart(world: &mut World, _: &mut Rng) {
    for id in world.ids() {
        world.start(id);
    }
}

fn cut_between(world: &mut World, left: &[MemberId], right: &[MemberId]) {
    for a in left {
        for b in right {
            world.network.cut(*a, *b);
            world.network.cut(*b, *a);
        }
    }
}

fn halves(world: &mut World, rng: &mut Rng, _: u64) {
    let (left, right): (Vec<MemberId>, Vec<MemberId>) =
        world.ids().into_iter().partition(|_| rng.permille(500));
    cut_between(world, &left, &right);
}

fn one_way(world: &mut World, rng: &mut Rng, _: u64) {
    let ids = world.ids();
    let Some(target) = rng.pick(&ids).copied() else { return };
    let receives = rng.permille(500);
    for other in ids.into_iter().filter(|id| *id != target) {
        if receives {
            world.network.cut(target, other);
        } else {
            world.network.cut(other, target);
        }
    }
}

fn leader_alone(world: &mut World, _: &mut Rng, _: u64) {
    let Some(leader) = world.leader() else { return };
    let others: Vec<MemberId> = world.ids().into_iter().filter(|id| *id != leader).collect();
    cut_between(world, &[leader], &others);
}

/// Two sides that both reach one member, and not each other.
fn bridge(world: &mut World, rng: &mut Rng, _: u64) {
    let mut ids = world.ids();
    if ids.len() < 3 {
        return;
    }
    ids.remove(rng.index(ids.len()));
    let (left, right) = ids.split_at(ids.len() / 2);
    cut_between(world, left, right);
}

fn loss(world: &mut World, rng: &mut Rng, _: u64) {
    world.network.links.loss_permille = *rng.pick(&[20, 100, 300, 600]).unwrap_or(&100);
}

fn duplication(world: &mut World, rng: &mut Rng, _: u64) {
    world.network.links.duplicate_permille = *rng.pick(&[100, 500, 1000]).unwrap_or(&500);
    world.network.links.reorders = true;
}

fn delay(world: &mut World, rng: &mut Rng, _: u64) {
    let election_us = world.settings.timing.election_us.0;
    let most = *rng.pick(&[election_us / 4, election_us, 5 * election_us]).unwrap_or(&election_us);
    world.network.links.delay_us.1 = most;
    world.network.links.reorders = true;
}

fn reset_links(world: &mut World, _: &mut Rng) {
    world.network.links = world.settings.links;
}

fn pause_one(world: &mut World, rng: &mut Rng, length_us: u64) {
    if let Some(id) = rng.pick(&world.ids()).copied() {
        world.pause(id, world.now_us() + length_us);
    }
}

fn pause_leader(world: &mut World, _: &mut Rng, length_us: u64) {
    if let Some(id) = world.leader() {
        world.pause(id, world.now_us() + length_us);
    }
}

fn clock_jump(world: &mut World, rng: &mut Rng, _: u64) {
    let jump_us = *rng
        .pick(&[-3_600_000_000, -5_000_000, 5_000_000, 60_000_000, 86_400_000_000])
        .unwrap_or(&0);
    let ids = world.ids();
    if let Some(machine) = rng.pick(&ids).and_then(|id| world.machines.get_mut(id)) {
        machine.skew_us = jump_us;
    }
}

fn reset_clocks(world: &mut World, _: &mut Rng) {
    for machine in world.machines.values_mut() {
        machine.skew_us = 0;
    }
}

fn slow_disk(world: &mut World, rng: &mut Rng, _: u64) {
    let slow_us = *rng.pick(&[20_000, 200_000, 2_000_000]).unwrap_or(&200_000);
    let ids = world.ids();
    if let Some(machine) = rng.pick(&ids).and_then(|id| world.machines.get_mut(id)) {
        machine.sync_us = (slow_us / 2, slow_us);
    }
}

fn reset_disks(world: &mut World, _: &mut Rng) {
    let usual = world.settings.sync_us;
    for machine in world.machines.values_mut() {
        machine.sync_us = usual;
    }
}

fn membership_at_end(world: &mut World, rng: &mut Rng) {
    change_membership(world, rng);
    world.remove_retired();
}

/// Changes the configuration by one server: promotes a learner, removes a voter, or adds a learner.
fn change_membership(world: &mut World, rng: &mut Rng) {
    let Some(leader) = world.leader() else { return };
    let Some((config, applied)) = world.machines.get(&leader).and_then(|machine| {
        let process = machine.process.as_ref()?;
        Some((process.raft.config().clone(), process.applied().index))
    }) else {
        return;
    };
    let mut next = config.clone();
    let ready: Vec<MemberId> =
        config.learners.iter().copied().filter(|id| has_caught_up(world, *id, applied)).collect();
    let wanted = world.settings.members as usize;
    if let Some(learner) = rng.pick(&ready) {
        next.learners.remove(learner);
        next.voters.insert(*learner);
    } else if config.voters.len() > wanted {
        let voters: Vec<MemberId> = config.voters.iter().copied().collect();
        if let Some(voter) = rng.pick(&voters) {
            next.voters.remove(voter);
        }
    } else if config.learners.is_empty() {
        next.learners.insert(world.next_id);
    }
    if next == config {
        return;
    }
    let now_us = world.now_us();
    let appended = world
        .machines
        .get_mut(&leader)
        .and_then(|machine| machine.process.as_mut())
        .is_some_and(|process| process.raft.change(now_us, next.clone()));
    if appended && next.learners.contains(&world.next_id) {
        let id = world.next_id;
        world.next_id += 1;
        // A new member learns the configuration from the leader.
        world.add_machine(id, Config::default());
    }
    world.drive(leader);
}

fn has_caught_up(world: &World, id: MemberId, applied: u64) -> bool {
    let process = world.machines.get(&id).and_then(|machine| machine.process.as_ref());
    process.is_some_and(|process| process.applied().index + 20 >= applied)
}
