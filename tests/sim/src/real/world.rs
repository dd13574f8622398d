//! A real world: machines and their network, in steps of a millisecond of virtual time.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use raft_node::{AdminError, Node, NodeConfig, PeerTls, StartError};
use raft_state::store::{Member, MemberKind, StoreStatus};
use tempfile::TempDir;
use tests_solo::TestKeyring;
use tokio::sync::watch;

use super::crash_point::{CrashPoint, CrashPoints};
use super::disk::Disk;
use super::environment::{StateChange, StateChanges, address};
use super::machine::{AMPLE_BYTES, Machine, Process};
use super::network::Network;
use super::settings::Settings;
use super::state_files::{Checkpoints, StateFiles};
use super::store::RealStore;
use crate::checkers::monitor::Monitor;
use crate::common::clock::Clock;
use crate::common::cluster::Cluster;
use crate::common::fault::{Fault, ScheduledFault};
use crate::common::rng::Rng;
use crate::common::tasks::Tasks;
use crate::common::trace::{Step, Trace};
use crate::kube::manager::{self, TokioRuntime};
use crate::simulation::SimulatedWorld;

/// The world's step: the shortest time that tokio's timers tell apart.
pub(super) const STEP_US: u64 = 1_000;
/// A process that is paused for longer loses its connections: it answers no keep-alive pings.
const KEEP_ALIVE_US: u64 = 1_000_000;
/// How long the only founder waits for a call before it founds a cluster, as a master without a
/// member list does.
const FOUNDING_DELAY: Duration = Duration::from_secs(3);
/// The cluster's id.
const CLUSTER: &str = "simulated";

/// When faults begin and end, in order: time, number of the fault, whether it ends.
type FaultQueue = BTreeMap<(u64, usize, bool), (&'static Fault<World>, ScheduledFault)>;

/// The world.
pub struct World {
    /// Its settings.
    pub settings: Settings,
    /// Its time.
    pub clock: Clock,
    /// Its network.
    pub network: Arc<Network>,
    /// Checks everything that happens.
    pub monitor: Monitor,
    /// The cluster as clients see it.
    pub cluster: Arc<Cluster>,
    /// Everything that happened.
    pub trace: Trace,
    /// The machine whose process was killed last in a snapshot install.
    pub killed_in_install: Option<u64>,
    /// Whether members run the manager.
    has_managers: bool,
    pub(super) machines: BTreeMap<u64, Machine>,
    tasks: Tasks,
    changes: StateChanges,
    checkpoints: Arc<Checkpoints>,
    directory: TempDir,
    rng: Rng,
    next_machine: u64,
    flush_at_us: u64,
    faults: FaultQueue,
}

/// A temporary directory, in memory where that is possible.
fn temporary_directory() -> std::io::Result<TempDir> {
    let memory = std::path::Path::new("/dev/shm");
    if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() }
}

impl World {
    /// A world in which all members have started.
    ///
    /// # Panics
    /// When no temporary directory can be created.
    pub fn new(settings: Settings, has_managers: bool) -> Self {
        let rng = Rng::new(settings.seed).fork(11);
        let clock = Clock::new(settings.seed);
        raft_node::environment::simulate(Some(rng.fork(4).draw()));
        let tasks = Tasks::new(rng.fork(1));
        let network = Network::new(rng.fork(2), settings.links);
        let monitor = Monitor::new();
        let cluster = Arc::new(Cluster::new(clock.clone(), tasks.spawner(), monitor.history()));
        let mut world = Self {
            settings,
            clock,
            network,
            monitor,
            cluster,
            trace: Trace::default(),
            killed_in_install: None,
            has_managers,
            machines: BTreeMap::new(),
            tasks,
            changes: StateChanges::default(),
            checkpoints: Arc::default(),
            directory: temporary_directory().expect("a directory"),
            rng,
            next_machine: settings.members + 1,
            flush_at_us: settings.flush_us,
            faults: FaultQueue::new(),
        };
        for id in 1..=settings.members {
            world.add_machine(id, true);
        }
        world
    }

    /// Schedules a fault, which ends at `length_us` at the latest.
    pub fn schedule_fault(
        &mut self,
        kind: &'static Fault<Self>,
        fault: ScheduledFault,
        length_us: u64,
    ) {
        let number = self.faults.len() / 2;
        self.faults.insert((fault.at_us, number, false), (kind, fault));
        self.faults.insert((fault.end_us(length_us), number, true), (kind, fault));
    }

    /// The time.
    pub fn now_us(&self) -> u64 {
        self.clock.now_us()
    }

    pub(super) fn record(&mut self, machine: u64, what: &'static str, a: u64, b: u64) {
        self.trace.add(Step { at_us: self.now_us(), machine, what, a, b });
    }

    fn add_machine(&mut self, id: u64, is_first: bool) {
        let drift = self.settings.drift_ppm;
        let rate_ppm = 1_000_000 - drift + self.rng.between(0, 2 * drift);
        let directory = self.directory.path().join(format!("m{id}"));
        std::fs::create_dir(&directory).expect("a directory");
        let disk = Arc::new(Mutex::new(Disk::new(self.rng.fork(id * 7919), self.settings.sync_us)));
        let crash_points =
            Arc::new(CrashPoints::new(id, self.network.clone(), disk.clone(), directory.clone()));
        let machine = Machine {
            id,
            disk,
            files: Arc::new(StateFiles::new(
                self.checkpoints.clone(),
                self.clock.clone(),
                crash_points.clone(),
            )),
            crash_points,
            directory,
            is_first,
            starts: 0,
            process: None,
            paused_until_us: 0,
            paused_since_us: 0,
            rate_ppm,
            is_removed: false,
            is_witness: false,
            is_damaged: false,
            is_forked: false,
            member_list: BTreeSet::new(),
            listed: None,
            start_step: Duration::ZERO,
            faults: Arc::default(),
        };
        machine.set_free_bytes(AMPLE_BYTES);
        self.machines.insert(id, machine);
        self.start(id);
    }

    /// Adds a machine whose member asks to join the cluster.
    pub fn join(&mut self) {
        let id = self.next_machine;
        self.next_machine += 1;
        self.record(id, "joins", 0, 0);
        self.add_machine(id, false);
    }

    /// The machines whose members were not removed.
    pub fn ids(&self) -> Vec<u64> {
        self.machines
            .values()
            .filter(|machine| !machine.is_removed)
            .map(|machine| machine.id)
            .collect()
    }

    fn config(&self, machine: &Machine) -> NodeConfig {
        let member = |id: u64| Member {
            id,
            name: format!("m{id}"),
            peer_address: address(id),
            api_address: format!("m{id}:6443"),
            etcd_url: String::new(),
            voter: true,
            kind: MemberKind::Master,
        };
        let first: Vec<Member> = (1..=self.settings.members).map(member).collect();
        let id = machine.id;
        // A machine that joins knows the addresses of all current members. The last one that is left
        // still has an address in its settings.
        let mut others: Vec<u64> = self.ids().into_iter().filter(|other| *other != id).collect();
        if others.is_empty() {
            others.push(1);
        }
        let peers = others.into_iter().map(address).collect();
        let member_list = raft_node::MemberList {
            peers: machine.member_list.iter().copied().map(address).collect(),
            stored: machine.listed_position(),
            forbids_founding: false,
        };
        let mut timing = self.settings.timing;
        if self.settings.members == 1 && machine.is_first && machine.starts > 1 {
            timing.founding_delay = FOUNDING_DELAY;
        }
        NodeConfig {
            id: if machine.is_first { id } else { 0 },
            name: format!("m{id}"),
            cluster_id: CLUSTER.to_owned(),
            kind: MemberKind::Master,
            peer_address: address(id),
            api_address: format!("m{id}:6443"),
            etcd_url: String::new(),
            data_dir: machine.directory.clone(),
            peer_listen: ([127, 0, 0, 1], 2380).into(),
            peers: if machine.is_first { Vec::new() } else { peers },
            initial_members: if machine.is_first { first } else { Vec::new() },
            tls: watch::channel(PeerTls::default()).1,
            keyring: Arc::new(TestKeyring),
            timing,
            compaction: self.settings.compaction,
            limits: self.settings.limits,
            member_list,
            autopilot: self.settings.autopilot,
            scrub: self.settings.scrub,
            level: raft_node::FEATURE_LEVEL,
        }
    }

    /// Starts a process on a machine that has none.
    pub fn start(&mut self, id: u64) {
        let now_us = self.now_us();
        let Some(machine) = self.machines.get_mut(&id) else { return };
        if machine.process.is_some() || machine.is_removed {
            return;
        }
        machine.starts += 1;
        let starts = machine.starts;
        self.network.start((id, starts));
        let machine = &self.machines[&id];
        let config = self.config(machine);
        let process =
            Process::start(machine, config, self.network.clone(), self.changes.clone(), now_us);
        if let Some(machine) = self.machines.get_mut(&id) {
            machine.process = Some(process);
        }
        self.record(id, "start", starts, 0);
    }

    /// Kills a process, or cuts the power of its machine.
    pub fn crash(&mut self, id: u64, power: bool) {
        let Some(machine) = self.machines.get_mut(&id) else { return };
        let Some(process) = machine.process.take() else { return };
        machine.paused_until_us = 0;
        self.cluster.remove(id);
        self.network.end(id, power);
        if let Some(node) = &process.node {
            // It awaits nothing where threads are simulated.
            process.runtime.block_on(node.kill());
        }
        drop(process);
        machine.crash_points.restore();
        {
            let mut disk = machine.disk.lock().unwrap_or_else(PoisonError::into_inner);
            match power {
                true => disk.lose_power(&mut self.rng, self.settings.torn_writes),
                false => disk.sync_all(),
            }
        }
        machine.files.crash();
        self.record(id, "crash", u64::from(power), 0);
        self.check_changes();
    }

    /// Pauses a process.
    pub fn pause(&mut self, id: u64, length_us: u64) {
        let now_us = self.now_us();
        if let Some(machine) = self.machines.get_mut(&id) {
            machine.paused_since_us = now_us;
            machine.paused_until_us = now_us + length_us;
        }
        self.record(id, "pause", length_us, 0);
    }

    /// Kills the process of a machine when it reaches this point of a snapshot install, and starts
    /// it again.
    pub fn kill_at(&mut self, id: u64, point: CrashPoint) {
        if let Some(machine) = self.machines.get(&id) {
            machine.crash_points.arm(Some(point));
        }
        self.record(id, "is to die", point as u64, 0);
    }

    /// Changes the disk of a machine.
    pub fn with_disk(&mut self, id: u64, work: impl FnOnce(&mut Disk)) {
        if let Some(machine) = self.machines.get(&id) {
            work(&mut machine.disk.lock().unwrap_or_else(PoisonError::into_inner));
        }
    }

    /// The status of a machine's member.
    pub fn status(&self, id: u64) -> Option<StoreStatus> {
        let node = self.machines.get(&id)?.process.as_ref()?.node.as_ref()?;
        Some(raft_state::store::Store::status(&**node).borrow().clone())
    }

    /// The machine whose member leads with the highest term.
    pub fn leader(&self) -> Option<u64> {
        let statuses = self.machines.keys().filter_map(|id| Some((*id, self.status(*id)?)));
        statuses
            .filter(|(_, status)| status.leads)
            .max_by_key(|(_, status)| status.term)
            .map(|(id, _)| id)
    }

    /// Runs an administrative command on a random member.
    pub fn administer<F>(
        &mut self,
        rng: &mut Rng,
        command: impl FnOnce(Arc<Node>) -> F + Send + 'static,
    ) where
        F: Future<Output = Result<(), AdminError>> + Send,
    {
        if let Some(id) = rng.pick(&self.ids()).copied() {
            self.administer_at(id, command);
        }
    }

    /// Runs an administrative command on the member of a machine, if it runs.
    pub fn administer_at<F>(
        &mut self,
        id: u64,
        command: impl FnOnce(Arc<Node>) -> F + Send + 'static,
    ) where
        F: Future<Output = Result<(), AdminError>> + Send,
    {
        let process = self.machines.get(&id).and_then(|machine| machine.process.as_ref());
        let Some((process, node)) =
            process.and_then(|process| Some((process, process.node.clone()?)))
        else {
            return;
        };
        process.runtime.spawn(async move {
            // Members may refuse it.
            let _ = command(node).await;
        });
        self.record(id, "order", 0, 0);
    }

    fn run_clients(&mut self) {
        while self.tasks.poll_one(|_| Some(0)) {}
    }

    fn run_faults(&mut self, now_us: u64) {
        while let Some(due) = self.faults.first_entry().filter(|due| due.key().0 <= now_us) {
            let ((.., ends), (kind, fault)) = due.remove_entry();
            let mut rng = Rng::new(fault.seed);
            if ends {
                (kind.end)(self, &mut rng);
            } else {
                self.record(0, kind.name, fault.at_us, fault.length_us);
                (kind.begin)(self, &mut rng, fault.length_us);
            }
        }
    }

    fn flush_files(&mut self, now_us: u64) {
        if now_us >= self.flush_at_us {
            self.flush_at_us = now_us + self.settings.flush_us;
            for machine in self.machines.values().filter(|machine| machine.process.is_some()) {
                machine.files.flush_buffers();
            }
        }
    }

    fn run_machine(&mut self, id: u64, now_us: u64) {
        let Some(machine) = self.machines.get_mut(&id) else { return };
        let Some(process) = &mut machine.process else { return };
        if machine.paused_until_us > now_us {
            if now_us - machine.paused_since_us == KEEP_ALIVE_US {
                self.network.break_paused(id);
            }
            return;
        }
        if machine.paused_until_us > 0 {
            machine.paused_until_us = 0;
            process.skip(now_us);
        }
        process.run(now_us, machine.rate_ppm);
        if machine.crash_points.was_killed() {
            self.killed_in_install = Some(id);
            // From here snapshots are as rare as in production: the next one would mend what the
            // kill has left.
            self.settings.limits.snapshot_log_bytes =
                raft_node::Limits::default().snapshot_log_bytes;
            let power = self.rng.permille(500);
            self.crash(id, power);
            self.start(id);
            return;
        }
        if let Some((stored, written)) = machine.files.gap() {
            let text = format!("entry {written} was written to a state at index {stored}");
            self.monitor.report(process.id, "the stored state skips no entry", text);
        }
        let was_discarded = std::mem::take(
            &mut machine.disk.lock().unwrap_or_else(PoisonError::into_inner).was_discarded,
        );
        if was_discarded {
            machine.is_forked = false;
            if !machine.is_damaged {
                self.monitor.report(
                    process.id,
                    "sound data is kept",
                    "it has discarded its log".to_owned(),
                );
            }
        }
        match process.take_start_result() {
            Some(Ok(node)) => {
                let handle = process.runtime.handle().clone();
                process.node = Some(node.clone());
                if self.has_managers {
                    let (store, boot) = (node.clone(), node.boot_id());
                    handle
                        .spawn(async move { manager::start(store, boot, Arc::new(TokioRuntime)) });
                }
                if !machine.is_forked {
                    self.cluster
                        .add(id, Arc::new(RealStore { node, handle, clock: self.clock.clone() }));
                }
                self.record(id, "serves", 0, 0);
            }
            Some(Err(_)) if machine.is_damaged => self.crash(id, false),
            Some(Err(error)) => self.report_failed_start(id, &error),
            None => self.check_process(id),
        }
    }

    fn report_failed_start(&mut self, id: u64, error: &StartError) {
        let starts = self.machines.get(&id).map_or(0, |machine| machine.starts);
        self.monitor.report((id, starts), "members start", error.to_string());
    }

    /// Removes a process that has exited by itself, and one whose member was removed.
    fn check_process(&mut self, id: u64) {
        let Some(machine) = self.machines.get(&id) else { return };
        let Some(process) = &machine.process else { return };
        let process_id = process.id;
        if let Some(why) = process.exit_reason() {
            let is_rightly_fenced =
                machine.is_fenced() && (machine.is_damaged || !machine.has_log());
            self.crash(id, false);
            if !is_rightly_fenced {
                self.monitor.report(process_id, "members live on", why);
            }
        } else if !machine.is_witness && self.status(id).is_some_and(|status| status.removed) {
            self.record(id, "removed", 0, 0);
            self.crash(id, false);
            if let Some(machine) = self.machines.get_mut(&id) {
                machine.is_removed = true;
            }
        }
    }

    /// Shows the monitor all state changes since the last call.
    fn check_changes(&mut self) {
        let changes =
            std::mem::take(&mut *self.changes.lock().unwrap_or_else(PoisonError::into_inner));
        for StateChange { process, at, entry, after } in changes {
            if self.machines[&process.0].is_forked {
                continue;
            }
            let hash = u64::try_from(after.hash() & u128::from(u64::MAX)).unwrap_or(0);
            self.record(
                process.0,
                if entry.is_some() { "applies" } else { "takes in" },
                at.index,
                hash,
            );
            match entry {
                Some((commands, applied)) => {
                    self.monitor.applied(process, at, &commands, &applied, &after)
                }
                None => self.monitor.loaded(process, at, &after),
            }
        }
    }
}

impl SimulatedWorld for World {
    const POLL_US: u64 = 50_000;

    fn run_until(&mut self, end_us: u64) {
        while self.now_us() < end_us && !self.monitor.has_findings() {
            let now_us = self.now_us() + STEP_US;
            self.clock.advance(now_us);
            self.monitor.now_us = now_us;
            self.run_faults(now_us);
            self.flush_files(now_us);
            for (machine, what, stream, size) in self.network.advance(now_us) {
                self.record(machine, what, stream, size);
            }
            self.run_clients();
            let mut ids: Vec<u64> = self.machines.keys().copied().collect();
            while !ids.is_empty() {
                let id = ids.swap_remove(self.rng.index(ids.len()));
                self.run_machine(id, now_us);
            }
            self.check_changes();
            self.run_clients();
        }
    }

    fn heal(&mut self) {
        self.faults.clear();
        self.network.restore();
        self.network.set_links(self.settings.links);
        let sync_us = self.settings.sync_us;
        for id in self.ids() {
            self.with_disk(id, |disk| (disk.sync_us, disk.hangs) = (sync_us, false));
            if let Some(machine) = self.machines.get(&id) {
                machine.crash_points.arm(None);
            }
            if let Some(machine) = self.machines.get_mut(&id)
                && machine.paused_until_us > 0
            {
                machine.paused_until_us = self.clock.now_us();
            }
            // All members whose addresses a joining machine knows may be gone: a restart gives it
            // the current ones.
            let is_joining = |machine: &Machine| {
                machine.process.as_ref().is_some_and(|process| process.node.is_none())
            };
            if self
                .machines
                .get(&id)
                .is_some_and(|machine| !machine.is_first && is_joining(machine))
            {
                self.crash(id, false);
            }
            self.start(id);
        }
        self.record(0, "heal", 0, 0);
    }

    fn has_recovered(&self) -> bool {
        let mut states = Vec::new();
        for id in self.ids() {
            let Some(status) = self.status(id).filter(|status| status.ready) else { return false };
            states.push((status.applied_index, status.revision, status.leader));
        }
        states.windows(2).all(|pair| pair[0] == pair[1])
    }

    fn describe(&self) -> String {
        let one = |id: &u64| match self.status(*id) {
            Some(s) => format!(
                "m{id} (id {}): leader {:?}, term {}, applied {}, ready {}",
                s.id, s.leader, s.term, s.applied_index, s.ready
            ),
            None => format!("m{id} has not started"),
        };
        self.machines.keys().map(one).collect::<Vec<_>>().join("; ")
    }

    fn now_us(&self) -> u64 {
        self.clock.now_us()
    }

    fn monitor(&mut self) -> &mut Monitor {
        &mut self.monitor
    }

    fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    fn trace(&mut self) -> &mut Trace {
        &mut self.trace
    }
}

impl Drop for World {
    fn drop(&mut self) {
        for id in self.machines.keys().copied().collect::<Vec<_>>() {
            self.crash(id, false);
        }
        raft_node::environment::simulate(None);
    }
}
