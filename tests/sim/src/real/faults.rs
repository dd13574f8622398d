//! The faults of real worlds, one row each in [`ALL`].

use std::time::Duration;

use super::crash_point::CrashPoint;
use super::world::World;
use crate::common::fault::Fault;
use crate::common::link::LinkConditions;
use crate::common::rng::Rng;

/// One row each.
pub static ALL: &[Fault<World>] = &[
    Fault { name: "kill one", begin: |w, r, _| one(w, r, false), end: restart },
    Fault { name: "kill the leader", begin: |w, r, _| leader(w, r, false), end: restart },
    Fault { name: "power of one", begin: |w, r, _| one(w, r, true), end: restart },
    Fault { name: "power of the leader", begin: |w, r, _| leader(w, r, true), end: restart },
    Fault { name: "power of all", begin: power_of_all, end: restart },
    Fault { name: "restart one", begin: quick_restart, end: restart },
    Fault { name: "kill in an install", begin: kill_in_install, end: restart },
    Fault { name: "who was killed leads", begin: killed_leads, end: two_join },
    Fault { name: "halves", begin: halves, end: |w, _| w.network.restore() },
    Fault { name: "one way", begin: one_way, end: |w, _| w.network.restore() },
    Fault { name: "leader alone", begin: leader_alone, end: |w, _| w.network.restore() },
    Fault { name: "bridge", begin: bridge, end: |w, _| w.network.restore() },
    Fault { name: "loss", begin: loss, end: reset_links },
    Fault { name: "doubling", begin: duplication, end: reset_links },
    Fault { name: "lateness", begin: delay, end: reset_links },
    Fault { name: "pause one", begin: pause_one, end: |_, _| {} },
    Fault { name: "pause the leader", begin: pause_leader, end: |_, _| {} },
    Fault { name: "slow disk", begin: slow_disk, end: reset_disks },
    Fault { name: "disk hangs", begin: disk_hangs, end: reset_disks },
    Fault { name: "membership", begin: membership, end: membership_at_end },
    Fault { name: "transfer", begin: transfer, end: transfer_at_end },
    Fault { name: "late answers", begin: late_answers, end: |w, _| w.network.restore() },
];

fn random_machine(world: &World, rng: &mut Rng) -> Option<u64> {
    rng.pick(&world.ids()).copied()
}

fn one(world: &mut World, rng: &mut Rng, power: bool) {
    if let Some(id) = random_machine(world, rng) {
        world.crash(id, power);
    }
}

fn leader(world: &mut World, rng: &mut Rng, power: bool) {
    match world.leader() {
        Some(id) => world.crash(id, power),
        None => one(world, rng, power),
    }
}

fn power_of_all(world: &mut World, _: &mut Rng, _: u64) {
    for id in world.ids() {
        world.crash(id, true);
    }
}

fn quick_restart(world: &mut World, rng: &mut Rng, _: u64) {
    if let Some(id) = random_machine(world, rng) {
        let power = rng.permille(500);
        world.crash(id, power);
        world.start(id);
    }
}

/// A member is down until it needs a snapshot, and is killed while it installs it.
fn kill_in_install(world: &mut World, rng: &mut Rng, _: u64) {
    if let (Some(id), Some(point)) = (random_machine(world, rng), rng.pick(&CrashPoint::ALL)) {
        world.crash(id, false);
        world.kill_at(id, *point);
    }
}

/// The member that was killed last in an install becomes the leader.
fn killed_leads(world: &mut World, rng: &mut Rng, _: u64) {
    let Some(id) = world.killed_in_install.and_then(|id| world.status(id)).map(|status| status.id)
    else {
        return;
    };
    world.administer(rng, move |node| async move { node.transfer(id, deadline()).await });
}

fn two_join(world: &mut World, _: &mut Rng) {
    if world.ids().len() < world.settings.members as usize + 2 {
        world.join();
        world.join();
    }
}

fn restart(world: &mut World, _: &mut Rng) {
    for id in world.ids() {
        world.start(id);
    }
}

pub(super) fn cut_between(world: &World, a: &[u64], b: &[u64]) {
    for from in a {
        for to in b {
            world.network.cut(*from, *to);
            world.network.cut(*to, *from);
        }
    }
}

pub(super) fn halves(world: &mut World, rng: &mut Rng, _: u64) {
    let (a, b): (Vec<u64>, Vec<u64>) = world.ids().into_iter().partition(|_| rng.permille(500));
    cut_between(world, &a, &b);
}

pub(super) fn one_way(world: &mut World, rng: &mut Rng, _: u64) {
    let ids = world.ids();
    if let (Some(from), Some(to)) = (rng.pick(&ids).copied(), rng.pick(&ids).copied())
        && from != to
    {
        world.network.cut(from, to);
    }
}

pub(super) fn leader_alone(world: &mut World, _: &mut Rng, _: u64) {
    let Some(leader) = world.leader() else { return };
    let others: Vec<u64> = world.ids().into_iter().filter(|id| *id != leader).collect();
    cut_between(world, &[leader], &others);
}

/// Nobody hears the leader any more, and it hears the others so late that they have another leader
/// by then.
fn late_answers(world: &mut World, rng: &mut Rng, _: u64) {
    let Some(leader) = world.leader() else { return };
    let delay_us = rng.between(300_000, 800_000);
    for other in world.ids().into_iter().filter(|id| *id != leader) {
        world.network.cut(leader, other);
        world.network.delay(other, leader, delay_us);
    }
}

pub(super) fn bridge(world: &mut World, rng: &mut Rng, _: u64) {
    let Some(middle) = random_machine(world, rng) else { return };
    let rest = world.ids().into_iter().filter(|id| *id != middle);
    let (a, b): (Vec<u64>, Vec<u64>) = rest.partition(|id| id % 2 == 0);
    cut_between(world, &a, &b);
}

fn loss(world: &mut World, rng: &mut Rng, _: u64) {
    let links = LinkConditions { loss_permille: rng.between(5, 200), ..world.settings.links };
    world.network.set_links(links);
}

fn duplication(world: &mut World, rng: &mut Rng, _: u64) {
    let links = LinkConditions {
        duplicate_permille: rng.between(50, 800),
        reorders: true,
        ..world.settings.links
    };
    world.network.set_links(links);
}

fn delay(world: &mut World, rng: &mut Rng, _: u64) {
    let high = rng.between(10_000, 150_000);
    let links = LinkConditions {
        delay_us: (100, high),
        reorders: rng.permille(500),
        ..world.settings.links
    };
    world.network.set_links(links);
}

fn reset_links(world: &mut World, _: &mut Rng) {
    world.network.set_links(world.settings.links);
}

fn pause_one(world: &mut World, rng: &mut Rng, length_us: u64) {
    if let Some(id) = random_machine(world, rng) {
        world.pause(id, length_us);
    }
}

fn pause_leader(world: &mut World, _: &mut Rng, length_us: u64) {
    if let Some(id) = world.leader() {
        world.pause(id, length_us);
    }
}

fn slow_disk(world: &mut World, rng: &mut Rng, _: u64) {
    if let Some(id) = random_machine(world, rng) {
        world.with_disk(id, |disk| disk.sync_us = (20_000, 300_000));
    }
}

fn disk_hangs(world: &mut World, rng: &mut Rng, _: u64) {
    if let Some(id) = random_machine(world, rng) {
        world.with_disk(id, |disk| disk.hangs = true);
    }
}

fn reset_disks(world: &mut World, _: &mut Rng) {
    let sync_us = world.settings.sync_us;
    for id in world.ids() {
        world.with_disk(id, |disk| (disk.sync_us, disk.hangs) = (sync_us, false));
    }
}

/// How long an administrative command may take.
pub(super) const COMMAND_LIMIT: Duration = Duration::from_secs(5);

/// Two members join, or a member is demoted, promoted or removed.
pub(super) fn membership(world: &mut World, rng: &mut Rng, _: u64) {
    let Some(status) = world.leader().and_then(|id| world.status(id)) else { return };
    let voters: Vec<u64> = status.members.iter().filter(|m| m.voter).map(|m| m.id).collect();
    let learners: Vec<u64> = status.members.iter().filter(|m| !m.voter).map(|m| m.id).collect();
    match rng.below(4) {
        0 if world.ids().len() < world.settings.members as usize + 2 => {
            world.join();
            world.join();
        }
        1 => {
            let Some(id) = rng.pick(&voters).copied() else { return };
            world.administer(rng, move |node| async move {
                node.demote(id, deadline()).await.map(drop)
            });
        }
        2 => {
            let Some(id) = rng.pick(&learners).copied() else { return };
            world.administer(rng, move |node| async move {
                node.promote(id, deadline()).await.map(drop)
            });
        }
        _ => {
            let all: Vec<u64> = status.members.iter().map(|m| m.id).collect();
            if all.len() <= 3 {
                return;
            }
            let Some(id) = rng.pick(&all).copied() else { return };
            world.administer(rng, move |node| async move { node.remove(id, deadline()).await });
        }
    }
}

fn membership_at_end(world: &mut World, rng: &mut Rng) {
    membership(world, rng, 0);
}

pub(super) fn transfer(world: &mut World, rng: &mut Rng, _: u64) {
    let Some(status) = world.leader().and_then(|id| world.status(id)) else { return };
    let voters: Vec<u64> = status.members.iter().filter(|m| m.voter).map(|m| m.id).collect();
    let Some(id) = rng.pick(&voters).copied() else { return };
    world.administer(rng, move |node| async move { node.transfer(id, deadline()).await });
}

fn transfer_at_end(world: &mut World, rng: &mut Rng) {
    transfer(world, rng, 0);
}

/// The deadline of a command, by the clock of the process that runs it.
pub(super) fn deadline() -> std::time::Instant {
    (tokio::time::Instant::now() + COMMAND_LIMIT).into_std()
}
