//! Availability while faults last: a member that is ready serves, and so does each voter of a
//! connected majority of sound members.
//!
//! To serve is to be ready and answer a linearizable read. The probes write nothing, so that a
//! quiet store stays quiet.

use std::collections::{BTreeMap, BTreeSet};

use raft_state::store::ReadLevel;
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::injector::Injector;
use super::witnesses::are_linked;
use crate::common::tasks::{ProcessId, WORLD};
use crate::real::world::World;
use crate::simulation::SimulatedWorld;

/// How long a member may be ready without serving: about three times what it takes to notice a lost
/// quorum.
const READY_LIMIT_US: u64 = 10_000_000;
/// How long a majority may take: a slow start, a second of waiting for a silent witness, and
/// elections after their longest back-off.
const MAJORITY_LIMIT_US: u64 = 10_000_000;
/// The deadline of a probe: many round trips on the slowest link.
const PROBE_LIMIT_US: u64 = 1_000_000;
/// The pause between two probes of a member that serves. It keeps them cheaper than heartbeats.
const PROBE_PAUSE_US: u64 = 500_000;

/// The probes of one process.
#[derive(Default)]
struct Probes {
    /// When the pending one was sent, and whether it succeeds.
    pending: Option<(u64, oneshot::Receiver<bool>)>,
    /// When the last one that succeeded was sent.
    served_us: u64,
    ready_since_us: Option<u64>,
}

/// Probes all members, and reports those that should serve and do not.
#[derive(Default)]
pub(super) struct Availability {
    probes: BTreeMap<ProcessId, Probes>,
    /// The voters of the connected majority.
    majority: BTreeSet<ProcessId>,
    majority_since_us: u64,
}

impl Availability {
    /// Takes a sample.
    pub(super) fn observe(&mut self, injector: &mut Injector) {
        let majority = connected_majority(injector);
        let world = &mut injector.world;
        let now_us = world.now_us();
        if majority != self.majority {
            self.majority = majority;
            self.majority_since_us = now_us;
        }

        let running: Vec<ProcessId> = world
            .machines
            .values()
            .filter_map(|machine| Some(machine.process.as_ref()?.id))
            .collect();
        self.probes.retain(|process, _| running.contains(process));
        for process in running {
            let probes = self.probes.entry(process).or_default();
            probes.advance(world, process.0);
            let waited_us = |since_us: u64| now_us - since_us.max(probes.served_us);
            if probes.ready_since_us.is_some_and(|since_us| waited_us(since_us) > READY_LIMIT_US) {
                let text = format!(
                    "it is ready, and has answered no read for {READY_LIMIT_US} us; {}",
                    world.describe()
                );
                world.monitor.report(process, "ready implies serving", text);
            }
            if self.majority.contains(&process)
                && waited_us(self.majority_since_us) > MAJORITY_LIMIT_US
            {
                let machines: Vec<u64> = self.majority.iter().map(|(id, _)| *id).collect();
                let text = format!(
                    "it has not served in {MAJORITY_LIMIT_US} us among {machines:?}; {}",
                    world.describe()
                );
                world.monitor.report(process, "a connected majority serves", text);
            }
        }
    }

    /// Whether each member that should serve has done so since this time.
    pub(super) fn have_served_since(&self, since_us: u64) -> bool {
        self.probes.iter().all(|(process, probes)| {
            probes.served_us >= since_us
                || (probes.ready_since_us.is_none() && !self.majority.contains(process))
        })
    }
}

impl Probes {
    fn advance(&mut self, world: &World, id: u64) {
        let now_us = world.now_us();
        if let Some((sent_us, mut answer)) = self.pending.take() {
            match answer.try_recv() {
                Ok(true) => self.served_us = sent_us,
                Err(TryRecvError::Empty) => self.pending = Some((sent_us, answer)),
                Ok(false) | Err(TryRecvError::Closed) => {}
            }
        }

        let is_paused = world.machines[&id].paused_until_us > 0;
        let Some(store) =
            world.cluster.get(id).filter(|store| !is_paused && store.status().borrow().ready)
        else {
            self.ready_since_us = None;
            return;
        };
        self.ready_since_us.get_or_insert(now_us);
        if self.pending.is_none() && now_us >= self.served_us + PROBE_PAUSE_US {
            let (sender, answer) = oneshot::channel();
            let deadline = world.clock.instant(now_us + PROBE_LIMIT_US);
            world.cluster.spawner.spawn(WORLD, async move {
                // An error: the process has ended.
                let _ = sender.send(store.read(ReadLevel::Linearizable, deadline).await.is_ok());
            });
            self.pending = Some((now_us, answer));
        }
    }
}

/// The working voters on the side of a partition where they are a quorum. A side counts only if no
/// message enters or leaves it: with a bridge, another majority may have the leader.
fn connected_majority(injector: &Injector) -> BTreeSet<ProcessId> {
    let Injector { world, quorums, .. } = injector;
    let working = injector.working();
    let running = || {
        world
            .machines
            .values()
            .filter(|machine| machine.process.is_some())
            .map(|machine| machine.id)
    };
    for first in working.keys() {
        let (side, rest): (Vec<u64>, Vec<u64>) =
            running().partition(|id| are_linked(world, *first, *id));
        let is_closed = side.iter().all(|a| {
            side.iter().all(|b| are_linked(world, *a, *b))
                && rest.iter().all(|b| world.network.is_cut(*a, *b) && world.network.is_cut(*b, *a))
        });
        let members = side.iter().filter_map(|id| working.get(id).copied()).collect();
        if is_closed && quorums.is_quorum(world, &members) {
            let voters = side.iter().filter(|id| {
                working.get(id).is_some_and(|member| quorums.is_voter(world, *member))
            });
            return voters.map(|id| (*id, world.machines[id].starts)).collect();
        }
    }
    BTreeSet::new()
}
