//! The faults of worlds that lose disks, one row each in [`ALL`].

use std::time::Duration;

use bytes::Bytes;
use raft_state::{Action, Command, Expect, ObjectCommand};

use super::injector::{IDENTITY, Injector, Wait};
use super::{damage, member_changes};
use crate::common::fault::Fault;
use crate::common::rng::Rng;
use crate::common::tasks::WORLD;
use crate::real::environment::{LOG, STATE};
use crate::real::faults::{self, COMMAND_LIMIT, deadline};
use crate::real::machine::AMPLE_BYTES;
use crate::workloads::objects::{object, propose};

/// One row each. A machine that a fault stops is started again when the fault's length has passed.
pub static ALL: &[Fault<Injector>] = &[
    Fault { name: "halves", begin: |i, r, us| faults::halves(&mut i.world, r, us), end: reconnect },
    Fault {
        name: "one way",
        begin: |i, r, us| faults::one_way(&mut i.world, r, us),
        end: reconnect,
    },
    Fault {
        name: "leader alone",
        begin: |i, r, us| faults::leader_alone(&mut i.world, r, us),
        end: reconnect,
    },
    Fault { name: "bridge", begin: |i, r, us| faults::bridge(&mut i.world, r, us), end: reconnect },
    Fault { name: "one alone", begin: one_alone, end: reconnect },
    Fault { name: "crash one", begin: crash_one, end: |_, _| {} },
    Fault { name: "crash the leader", begin: crash_leader, end: |_, _| {} },
    Fault { name: "crash all", begin: crash_all, end: |_, _| {} },
    Fault { name: "pause the followers", begin: pause_followers, end: |_, _| {} },
    Fault { name: "slow starts", begin: slow_starts, end: |_, _| {} },
    Fault { name: "empty disks", begin: empty_disks, end: |_, _| {} },
    Fault { name: "partly deleted disks", begin: partly_delete_disks, end: |_, _| {} },
    Fault { name: "restored disks", begin: restore_disks, end: |_, _| {} },
    Fault { name: "full disks", begin: fill_disks, end: |i, _| make_room(i) },
    Fault {
        name: "reset the only founder",
        begin: |i, r, _| i.reset_only_founder(r),
        end: |_, _| {},
    },
    Fault {
        name: "a majority may be lost",
        begin: |i, _, _| i.may_lose_majority = true,
        end: |_, _| {},
    },
    Fault { name: "join", begin: join, end: |_, _| {} },
    Fault { name: "replace", begin: join, end: remove },
    Fault { name: "membership", begin: membership, end: |_, _| {} },
    Fault {
        name: "transfer",
        begin: |i, r, us| faults::transfer(&mut i.world, r, us),
        end: |_, _| {},
    },
    Fault { name: "writes", begin: writes, end: |_, _| {} },
    Fault { name: "wait for service", begin: |i, _, _| i.wait_for(Wait::Service), end: |_, _| {} },
    Fault { name: "wait for calm", begin: |i, _, _| i.wait_for(Wait::Calm), end: |_, _| {} },
    Fault { name: "unnoticed bits", begin: damage::unnoticed, end: |_, _| {} },
    Fault { name: "bits in read tables", begin: damage::in_read_tables, end: |_, _| {} },
    Fault { name: "states refuse writes", begin: damage::refusing_writes, end: |_, _| {} },
    Fault { name: "bits before a start", begin: damage::before_start, end: |_, _| {} },
    Fault { name: "bits in running logs", begin: damage::in_running_logs, end: |_, _| {} },
    Fault { name: "a log's bit before a start", begin: damage::in_stopped_log, end: |_, _| {} },
    Fault { name: "followers store nothing", begin: fill_followers, end: |i, _| make_room(i) },
    Fault { name: "change a member", begin: member_changes::order, end: |_, _| {} },
];

/// Five voters and a replacement. More machines only make a world slower.
const MACHINES_MAX: usize = 6;
/// What a partial deletion leaves.
const REMAINS: [&[&str]; 8] = [
    &[IDENTITY],
    &[IDENTITY],
    &[IDENTITY],
    &[LOG],
    &[STATE],
    &[IDENTITY, LOG],
    &[IDENTITY, STATE],
    &[LOG, STATE],
];
/// More entries than a new leader writes by itself, so that a truncated log ends before its former
/// end.
const WRITES: u64 = 8;

/// One machine or several, in random order.
pub(super) fn some_machines(injector: &Injector, rng: &mut Rng) -> Vec<u64> {
    let mut ids = injector.world.ids();
    let count = if rng.permille(400) { 1 } else { 1 + rng.index(ids.len()) };
    (0..count.min(ids.len())).map(|_| ids.swap_remove(rng.index(ids.len()))).collect()
}

fn reconnect(injector: &mut Injector, _: &mut Rng) {
    injector.world.network.restore();
}

fn one_alone(injector: &mut Injector, rng: &mut Rng, _: u64) {
    let mut others = injector.world.ids();
    let one = others.swap_remove(rng.index(others.len()));
    faults::cut_between(&injector.world, &[one], &others);
}

fn crash_one(injector: &mut Injector, rng: &mut Rng, length_us: u64) {
    if let Some(id) = rng.pick(&injector.world.ids()) {
        injector.crash(*id, rng, length_us);
    }
}

fn crash_leader(injector: &mut Injector, rng: &mut Rng, length_us: u64) {
    if let Some(id) = injector.world.leader() {
        injector.crash(id, rng, length_us);
    }
}

/// The machines come back one after the other.
fn crash_all(injector: &mut Injector, rng: &mut Rng, length_us: u64) {
    for id in injector.world.ids() {
        let down_us = rng.between(0, length_us);
        injector.crash(id, rng, down_us);
    }
}

/// Every commit and every confirmation of the leader is late, mostly without an election.
fn pause_followers(injector: &mut Injector, rng: &mut Rng, _: u64) {
    let leader = injector.world.leader();
    let length_us = rng.between(300_000, 2_000_000);
    for id in injector.world.ids().into_iter().filter(|id| Some(*id) != leader) {
        injector.pause(id, length_us);
    }
}

fn slow_starts(injector: &mut Injector, rng: &mut Rng, _: u64) {
    for id in injector.world.ids() {
        injector.machine(id).start_step = Duration::from_millis([0, 20, 100, 300][rng.index(4)]);
    }
}

fn empty_disks(injector: &mut Injector, rng: &mut Rng, length_us: u64) {
    for id in some_machines(injector, rng) {
        injector.delete(id, &[], rng, length_us);
    }
}

fn partly_delete_disks(injector: &mut Injector, rng: &mut Rng, length_us: u64) {
    let kept = REMAINS[rng.index(REMAINS.len())];
    for id in some_machines(injector, rng) {
        injector.delete(id, kept, rng, length_us);
    }
}

fn restore_disks(injector: &mut Injector, rng: &mut Rng, length_us: u64) {
    for id in some_machines(injector, rng) {
        injector.restore(id, rng, length_us);
    }
}

/// Some disks have no room at all, and others are within their reserve.
fn fill_disks(injector: &mut Injector, rng: &mut Rng, _: u64) {
    for id in some_machines(injector, rng) {
        let free_bytes =
            if rng.permille(750) { 0 } else { injector.world.settings.limits.reserve_bytes / 2 };
        fill_disk(injector, id, free_bytes);
    }
}

/// The followers answer heartbeats, and refuse entries.
fn fill_followers(injector: &mut Injector, _: &mut Rng, _: u64) {
    let leader = injector.world.leader();
    for id in injector.world.ids().into_iter().filter(|id| Some(*id) != leader) {
        fill_disk(injector, id, 0);
    }
}

fn fill_disk(injector: &mut Injector, id: u64, free_bytes: u64) {
    injector.machine(id).set_free_bytes(free_bytes);
    injector.full.insert(id);
    injector.world.record(id, "has free bytes", free_bytes, 0);
}

pub(super) fn make_room(injector: &mut Injector) {
    for id in std::mem::take(&mut injector.full) {
        injector.machine(id).set_free_bytes(AMPLE_BYTES);
    }
}

fn join(injector: &mut Injector, _: &mut Rng, _: u64) {
    if injector.world.ids().len() < MACHINES_MAX {
        injector.world.join();
    }
}

fn remove(injector: &mut Injector, rng: &mut Rng) {
    let members: Vec<u64> = injector.sound().into_values().collect();
    if members.len() > 3 {
        let member = members[rng.index(members.len() - 1)];
        note_command(injector);
        injector
            .world
            .administer(rng, move |node| async move { node.remove(member, deadline()).await });
    }
}

fn membership(injector: &mut Injector, rng: &mut Rng, length_us: u64) {
    note_command(injector);
    faults::membership(&mut injector.world, rng, length_us);
}

fn note_command(injector: &mut Injector) {
    // A second more, for a slow clock.
    injector.commands_end_us = injector.world.now_us() + (COMMAND_LIMIT.as_secs() + 1) * 1_000_000;
}

/// A burst of writes at each member that takes itself for the leader. They are all that a quiet
/// store gets.
fn writes(injector: &mut Injector, rng: &mut Rng, _: u64) {
    let world = &injector.world;
    let stores = world.ids().into_iter().filter_map(|id| world.cluster.get(id));
    for store in stores.filter(|store| store.status().borrow().leads) {
        for number in 0..WRITES {
            let key = Bytes::from_static(b"/registry/core/configmaps/default/burst");
            let action = Action::Put(object(&format!("burst-{}", rng.draw())));
            let command =
                Command::Object(ObjectCommand { key, epoch: None, expect: Expect::Any, action });
            let cluster = world.cluster.clone();
            let store = store.clone();
            world.cluster.spawner.spawn(WORLD, async move {
                cluster.clock.sleep(number * 10_000).await;
                propose(&cluster, &*store, vec![command]).await;
            });
        }
    }
}
