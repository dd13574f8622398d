//! Failover times on a LAN with the default settings, in simulated time, which no busy machine
//! stretches.
//!
//! Each world times one outage. The seed's faults and workloads follow.

use tokio::sync::oneshot::{self, error::TryRecvError};

use super::lasting::put;
use super::plan::Plan;
use super::world::{STEP_US, World};
use crate::common::fault::ScheduledFault;
use crate::common::link::LinkConditions;
use crate::common::rng::Rng;
use crate::common::tasks::WORLD;
use crate::simulation::SimulatedWorld;

/// A new cluster has formed by then, and its members have measured their links.
const SETTLED_US: u64 = 2_000_000;
/// A start, a second for silent peers, and an election. etcd's election timeout alone is between
/// one and two seconds.
const RESTART_LIMIT_US: u64 = 1_500_000;

/// A fault that stays, and how soon after it every running member must have served a write.
#[derive(Clone, Copy, Debug)]
pub struct Outage {
    name: &'static str,
    limit_us: u64,
    /// Gets the leader and its followers.
    inflict: fn(&mut World, u64, &[u64]),
}

const OUTAGES: [Outage; 5] = [
    Outage {
        name: "the leader is killed",
        limit_us: 60_000,
        inflict: |world, leader, _| world.crash(leader, false),
    },
    Outage {
        name: "the leader loses power",
        limit_us: 400_000,
        inflict: |world, leader, _| world.crash(leader, true),
    },
    Outage {
        name: "a follower restarts while a minority is off",
        limit_us: RESTART_LIMIT_US,
        inflict: |world, _, followers| restart_beside_minority(world, followers, &followers[..1]),
    },
    Outage {
        name: "the leader restarts while a minority is off",
        limit_us: RESTART_LIMIT_US,
        inflict: |world, leader, followers| restart_beside_minority(world, followers, &[leader]),
    },
    Outage {
        name: "a bare majority returns",
        limit_us: RESTART_LIMIT_US,
        inflict: |world, leader, followers| {
            restart_beside_minority(
                world,
                followers,
                &[&followers[..followers.len() / 2], &[leader]].concat(),
            );
        },
    },
];

/// The second half of the followers loses power for good.
fn restart_beside_minority(world: &mut World, followers: &[u64], restarted: &[u64]) {
    followers[followers.len() / 2..].iter().for_each(|id| world.crash(*id, true));
    restarted.iter().for_each(|id| world.crash(*id, false));
    restarted.iter().for_each(|id| world.start(*id));
}

/// Puts a plan on a LAN. Consecutive seeds take the outages in turn. The faults stay.
pub fn draw(_: &mut Rng, plan: &mut Plan) -> Vec<ScheduledFault> {
    plan.settings.links = LinkConditions::default();
    plan.settings.sync_us = (50, 500);
    plan.settings.drift_ppm = 0;
    plan.outage = Some(OUTAGES[plan.settings.seed as usize % OUTAGES.len()]);
    std::mem::take(&mut plan.faults)
}

impl Outage {
    /// Inflicts the outage on a new world, and reports a member that serves too late.
    pub fn check_time(self, world: &mut World) {
        // The fault meets any moment between two heartbeats.
        world.run_until(SETTLED_US + Rng::new(world.settings.seed).below(SETTLED_US / 10));
        let Some(leader) = world.leader() else {
            let text = world.describe();
            return world.monitor.report((0, 0), "a cluster forms", text);
        };
        let followers: Vec<u64> = world.ids().into_iter().filter(|id| *id != leader).collect();
        (self.inflict)(world, leader, &followers);

        let end_us = world.now_us() + self.limit_us;
        for id in world.ids() {
            if world.machines[&id].process.is_some() && !serves_by(world, id, end_us) {
                let text = format!(
                    "{}: m{id} served no write in {} us; {}",
                    self.name,
                    self.limit_us,
                    world.describe()
                );
                return world.monitor.report((0, 0), "a failover on a LAN is quick", text);
            }
        }
        world.heal();
    }
}

/// Sends one write to a member as soon as its store is open. Returns whether it succeeds by
/// `end_us`.
fn serves_by(world: &mut World, id: u64, end_us: u64) -> bool {
    let (sender, mut outcome) = oneshot::channel();
    let cluster = world.cluster.clone();
    world.cluster.spawner.spawn(WORLD, async move {
        let store = loop {
            match cluster.get(id) {
                Some(store) => break store,
                None => cluster.clock.sleep(STEP_US).await,
            }
        };
        // An error: the time is over.
        let _ =
            sender.send(store.propose(vec![put(1)], cluster.clock.instant(end_us)).await.is_ok());
    });

    while world.now_us() < end_us && !world.monitor.has_findings() {
        world.run_until(world.now_us() + STEP_US);
        match outcome.try_recv() {
            Err(TryRecvError::Empty) => {}
            ended => return ended == Ok(true),
        }
    }
    false
}
