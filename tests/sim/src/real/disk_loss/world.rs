//! A real world that loses disks: runs the schedule and the checks, and does what a master's
//! supervisor and its operator do.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::availability::Availability;
use super::injector::{Injector, Wait};
use super::{damage, faults, member_changes};
use crate::checkers::monitor::Monitor;
use crate::common::cluster::Cluster;
use crate::common::fault::ScheduledFault;
use crate::common::rng::Rng;
use crate::common::trace::Trace;
use crate::real::environment::machine_at;
use crate::real::world::{STEP_US, World};
use crate::simulation::SimulatedWorld;

/// The interval between samples and between restarts: short against every limit that is checked.
const SAMPLE_US: u64 = 100_000;
/// The interval between copies of the disks: each phase of the schedule has some.
const COPY_US: u64 = 500_000;
/// Longer than a member waits for a silent witness. By then a cluster has done what it will do by
/// itself.
const SETTLE_US: u64 = 14_000_000;
/// How long the only founder may take to rejoin: as long as a whole cluster has to recover.
const REJOIN_LIMIT_US: u64 = 30_000_000;

/// The world.
pub struct DiskLossWorld {
    injector: Injector,
    availability: Availability,
    /// By the time of the schedule, the number of the fault, and whether it ends.
    queue: BTreeMap<(u64, usize, bool), ScheduledFault>,
    healed_us: u64,
}

impl DiskLossWorld {
    /// A new world with rows of [`faults::ALL`], which end at `length_us` at the latest.
    pub fn new(world: World, faults: &[ScheduledFault], length_us: u64) -> Self {
        let mut queue = BTreeMap::new();
        for (number, fault) in faults.iter().enumerate() {
            queue.insert((fault.at_us, number, false), *fault);
            queue.insert((fault.end_us(length_us), number, true), *fault);
        }
        Self {
            injector: Injector::new(world),
            availability: Availability::default(),
            queue,
            healed_us: 0,
        }
    }

    fn run_faults(&mut self) {
        let injector = &mut self.injector;
        while injector.wait.is_none()
            && let Some(due) =
                self.queue.first_entry().filter(|due| due.key().0 <= injector.schedule_us)
        {
            let ((.., ends), fault) = due.remove_entry();
            let kind = &faults::ALL[fault.kind];
            let mut rng = Rng::new(fault.seed);
            if ends {
                (kind.end)(injector, &mut rng);
            } else {
                injector.world.record(0, kind.name, fault.at_us, fault.length_us);
                (kind.begin)(injector, &mut rng, fault.length_us);
            }
        }
    }

    /// Starts the machines that no fault keeps down, and keeps the member lists as masters do.
    fn supervise(&mut self) {
        let injector = &mut self.injector;
        // The machine of a removed member is switched off, so it does not even refuse connections.
        for machine in injector.world.machines.values().filter(|machine| machine.is_removed) {
            injector.world.network.end(machine.id, true);
        }
        for id in injector.world.ids() {
            if injector
                .down_until_us
                .get(&id)
                .is_none_or(|until_us| *until_us <= injector.schedule_us)
            {
                injector.world.start(id);
            }
            let Some(status) = injector.world.status(id) else { continue };
            let list = &mut injector.machine(id).member_list;
            if list.is_empty()
                || (status.ready && status.members.iter().any(|member| member.id == status.id))
            {
                *list =
                    status.members.iter().map(|member| machine_at(&member.peer_address)).collect();
                list.remove(&id);
                injector.machine(id).list_position();
            }
        }
    }

    fn check_wait(&mut self) {
        let injector = &mut self.injector;
        let Some((wait, since_us)) = injector.wait else { return };
        let waited_us = injector.world.now_us() - since_us;
        let is_over = match wait {
            Wait::Service => {
                self.availability.have_served_since(since_us) || waited_us > REJOIN_LIMIT_US
            }
            Wait::Calm => injector.is_calm() || waited_us > SETTLE_US,
            Wait::Founder => injector.sound().contains_key(&1) || injector.machine(1).is_removed,
        };
        if is_over {
            injector.wait = None;
        } else if waited_us > REJOIN_LIMIT_US {
            let process = (1, injector.machine(1).starts);
            let text = format!("it has not rejoined; {}", injector.world.describe());
            injector.world.monitor.report(process, "a founder yields to its cluster", text);
        }
    }
}

impl SimulatedWorld for DiskLossWorld {
    const POLL_US: u64 = SAMPLE_US;

    /// `end_us` is a time of the schedule.
    fn run_until(&mut self, end_us: u64) {
        while (self.injector.schedule_us < end_us || self.injector.wait.is_some())
            && !self.monitor().has_findings()
        {
            if self.injector.wait.is_none() {
                self.injector.schedule_us += STEP_US;
            }
            self.run_faults();
            let now_us = self.injector.world.now_us() + STEP_US;
            self.injector.world.run_until(now_us);
            self.injector.quorums.observe(&mut self.injector.world);

            if now_us.is_multiple_of(SAMPLE_US) {
                self.supervise();
                self.injector.observe();
                damage::check_quorum(&mut self.injector);
                member_changes::check(&mut self.injector);
                self.availability.observe(&mut self.injector);
                self.check_wait();
            }
            if now_us.is_multiple_of(COPY_US) && !self.queue.is_empty() {
                self.injector.copy_disks();
            }
        }
    }

    fn heal(&mut self) {
        self.queue.clear();
        let injector = &mut self.injector;
        self.healed_us = injector.world.now_us();
        injector.schedule_us = self.healed_us;
        injector.down_until_us.clear();
        faults::make_room(injector);

        // All members that a founder knows may be gone. Then its operator gives it the current
        // addresses, if there are any.
        let sound: BTreeSet<u64> = injector.sound().into_keys().collect();
        let founders = injector.world.settings.members;
        for id in injector.world.ids() {
            let machine = injector.machine(id);
            let mut others = sound.iter().filter(|other| **other != id);
            let knows_one =
                others.any(|other| *other <= founders || machine.member_list.contains(other));
            if machine.is_first && machine.is_damaged && !knows_one && !sound.is_empty() {
                machine.member_list.extend(&sound);
                injector.world.crash(id, false);
            }
        }
        injector.world.heal();
    }

    fn maintain(&mut self) {
        for id in self.injector.world.ids() {
            damage::scrub_state(&self.injector.world, id);
        }
    }

    /// A cluster that has lost its majority, or every state, does not recover. It is watched for a while, because it
    /// must do no harm either.
    fn has_recovered(&self) -> bool {
        let world = &self.injector.world;
        let has_lost_majority = self.injector.has_lost_data
            && !self.injector.has_quorum_without(&[])
            && !self.injector.quorum_watch.has_quorum();
        if has_lost_majority || damage::is_beyond_repair(&self.injector) {
            return world.now_us() > self.healed_us + SETTLE_US;
        }
        world.has_recovered() && damage::is_repaired(world)
    }

    fn describe(&self) -> String {
        format!("{}; sound: {:?}", self.injector.world.describe(), self.injector.sound())
    }

    fn now_us(&self) -> u64 {
        self.injector.world.now_us()
    }

    fn monitor(&mut self) -> &mut Monitor {
        &mut self.injector.world.monitor
    }

    fn cluster(&self) -> &Arc<Cluster> {
        &self.injector.world.cluster
    }

    fn trace(&mut self) -> &mut Trace {
        &mut self.injector.world.trace
    }
}
