//! A model world: machines, their network, and a queue of events in virtual time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::sync::{Arc, PoisonError};

use super::disk::Disk;
use super::machine::{Machine, Process, ProcessOptions};
use super::network::Network;
use super::raft::entry::{Config, MemberId};
use super::raft::message::{Body, Message};
use super::settings::Settings;
use super::store::Requests;
use crate::checkers::monitor::Monitor;
use crate::common::clock::Clock;
use crate::common::cluster::Cluster;
use crate::common::fault::{Fault, ScheduledFault};
use crate::common::rng::Rng;
use crate::common::tasks::Tasks;
use crate::common::trace::{Step, Trace};
use crate::kube::manager::{self, WorldRuntime};
use crate::simulation::SimulatedWorld;

/// A world that takes more steps has members that send messages without end.
const STEPS_MAX: usize = 1_000_000;

/// Something that happens at a time.
enum Event {
    Message(Message),
    /// A process has something to do: machine, start.
    Tick(MemberId, u64),
    /// A sync of a disk ends: machine, start, last write.
    Sync(MemberId, u64, u64),
    /// The state's files are compacted: machine, start, revision.
    Compact(MemberId, u64, u64),
    Flush,
    BeginFault(&'static Fault<World>, ScheduledFault),
    EndFault(&'static Fault<World>, ScheduledFault),
}

/// An event in the queue: by time, then in the order in which events were scheduled.
struct QueuedEvent {
    at_us: u64,
    order: u64,
    event: Event,
}

impl PartialEq for QueuedEvent {
    fn eq(&self, other: &Self) -> bool {
        (self.at_us, self.order) == (other.at_us, other.order)
    }
}
impl Eq for QueuedEvent {}
impl PartialOrd for QueuedEvent {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for QueuedEvent {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at_us, self.order).cmp(&(other.at_us, other.order))
    }
}

/// The world.
pub struct World {
    /// Its settings.
    pub settings: Settings,
    /// Its time.
    pub clock: Clock,
    /// Its network.
    pub network: Network,
    /// Its machines.
    pub machines: BTreeMap<MemberId, Machine>,
    /// Checks everything that happens.
    pub monitor: Monitor,
    /// The cluster as clients see it.
    pub cluster: Arc<Cluster>,
    /// Everything that happened.
    pub trace: Trace,
    /// A member that has granted a vote crashes at once and restarts.
    pub restarts_voters: bool,
    /// The id of the next machine.
    pub next_id: MemberId,
    /// Whether members run the manager.
    has_managers: bool,
    queue: BinaryHeap<Reverse<QueuedEvent>>,
    order: u64,
    tasks: Tasks,
    requests: Requests,
    ticks: BTreeMap<MemberId, u64>,
    rng: Rng,
}

impl World {
    /// A world in which all members have started.
    pub fn new(settings: Settings, has_managers: bool) -> Self {
        let rng = Rng::new(settings.seed).fork(10);
        let clock = Clock::new(settings.seed);
        let tasks = Tasks::new(rng.fork(1));
        let network = Network::new(rng.fork(2), settings.links);
        let monitor = Monitor::new();
        let cluster = Arc::new(Cluster::new(clock.clone(), tasks.spawner(), monitor.history()));
        let mut world = Self {
            settings,
            clock,
            network,
            machines: BTreeMap::new(),
            monitor,
            cluster,
            trace: Trace::default(),
            restarts_voters: false,
            next_id: settings.members + 1,
            has_managers,
            queue: BinaryHeap::new(),
            order: 0,
            tasks,
            requests: Requests::default(),
            ticks: BTreeMap::new(),
            rng,
        };
        let config = Config { voters: (1..=settings.members).collect(), ..Config::default() };
        for id in config.voters.clone() {
            world.add_machine(id, config.clone());
        }
        world.schedule(settings.flush_us, Event::Flush);
        world
    }

    /// Schedules a fault, which ends at `length_us` at the latest.
    pub fn schedule_fault(
        &mut self,
        kind: &'static Fault<Self>,
        fault: ScheduledFault,
        length_us: u64,
    ) {
        self.schedule(fault.at_us, Event::BeginFault(kind, fault));
        self.schedule(fault.end_us(length_us), Event::EndFault(kind, fault));
    }

    /// The time.
    pub fn now_us(&self) -> u64 {
        self.clock.now_us()
    }

    /// The ids of all machines.
    pub fn ids(&self) -> Vec<MemberId> {
        self.machines.keys().copied().collect()
    }

    fn record(&mut self, machine: MemberId, what: &'static str, a: u64, b: u64) {
        self.trace.add(Step { at_us: self.now_us(), machine, what, a, b });
    }

    fn schedule(&mut self, at_us: u64, event: Event) {
        self.order += 1;
        self.queue.push(Reverse(QueuedEvent { at_us, order: self.order, event }));
    }

    /// Adds a machine with an empty disk, and starts a process on it.
    pub fn add_machine(&mut self, id: MemberId, config: Config) {
        let machine = Machine {
            id,
            disk: Disk::new(config),
            starts: 0,
            process: None,
            paused_until_us: 0,
            skew_us: 0,
            sync_us: self.settings.sync_us,
            sync_due_us: None,
        };
        self.machines.insert(id, machine);
        self.start(id);
    }

    /// Removes a machine for good.
    pub fn remove_machine(&mut self, id: MemberId) {
        self.crash(id, false);
        self.machines.remove(&id);
        self.record(id, "removed", 0, 0);
    }

    /// Starts a process on a machine that has none.
    pub fn start(&mut self, id: MemberId) {
        let Some(machine) = self.machines.get_mut(&id).filter(|machine| machine.process.is_none())
        else {
            return;
        };
        let options = ProcessOptions {
            requests: self.requests.clone(),
            clock: self.clock.clone(),
            timing: self.settings.timing,
            rng: self.rng.fork(id * 1000 + machine.starts),
        };
        let Some(process) = Process::start(machine, options) else {
            let process = (id, machine.starts);
            self.monitor.report(
                process,
                "replicas agree",
                "the state on a member's disk does not load".to_owned(),
            );
            return;
        };
        self.monitor.loaded(process.id, process.applied(), &process.state().snapshot());
        self.cluster.add(id, process.store.clone());
        if self.has_managers {
            let runtime = WorldRuntime {
                process: process.id,
                cluster: self.cluster.clone(),
                has_clock_jumped: false.into(),
            };
            manager::start(process.store.clone(), process.store.boot, Arc::new(runtime));
        }
        let starts = machine.starts;
        machine.process = Some(process);
        self.record(id, "start", starts, 0);
        self.drive(id);
    }

    /// The power of a machine fails.
    pub fn crash(&mut self, id: MemberId, torn: bool) {
        let Some(machine) = self.machines.get_mut(&id) else { return };
        let Some(process) = machine.process.take() else { return };
        machine.disk.crash(&mut self.rng, torn);
        machine.paused_until_us = 0;
        machine.sync_due_us = None;
        self.cluster.remove(id);
        process.store.close();
        self.tasks.end(process.id);
        self.record(id, "crash", u64::from(torn), 0);
    }

    /// Pauses a process until a time.
    pub fn pause(&mut self, id: MemberId, until_us: u64) {
        if let Some(machine) = self.machines.get_mut(&id) {
            machine.paused_until_us = until_us;
        }
        let starts = self.machines.get(&id).map_or(0, |machine| machine.starts);
        self.schedule(until_us, Event::Tick(id, starts));
        self.record(id, "pause", until_us, 0);
    }

    /// The leader with the highest term.
    pub fn leader(&self) -> Option<MemberId> {
        let leads = |machine: &&Machine| {
            machine.process.as_ref().is_some_and(|process| process.raft.is_leader())
        };
        let mut leaders: Vec<&Machine> = self.machines.values().filter(leads).collect();
        leaders.sort_by_key(|machine| machine.process.as_ref().map(|process| process.raft.term()));
        leaders.last().map(|machine| machine.id)
    }

    /// Lets a process do what there is to do.
    pub fn drive(&mut self, id: MemberId) {
        let now_us = self.now_us();
        let Some(machine) = self.machines.get_mut(&id) else { return };
        if machine.paused_until_us > now_us {
            return;
        }
        let Some(process) = &mut machine.process else { return };
        let effects = process.drive(now_us, &mut machine.disk, &mut self.monitor);
        if process.raft.is_leader() {
            self.monitor.leads(id, process.raft.term());
        }
        let (starts, due_us) = (machine.starts, process.next_due_us().max(now_us + 1));
        let sync = match (machine.sync_due_us, machine.disk.unsynced()) {
            (None, Some(number)) => {
                let at_us = now_us + self.rng.between(machine.sync_us.0, machine.sync_us.1);
                machine.sync_due_us = Some((at_us, number));
                Some((at_us, number))
            }
            _ => None,
        };
        if let Some((at_us, number)) = sync {
            self.schedule(at_us, Event::Sync(id, starts, number));
        }
        for to in effects.compactions {
            let at_us = now_us + self.rng.between(0, 50_000);
            self.schedule(at_us, Event::Compact(id, starts, to));
        }
        let voted = effects
            .messages
            .iter()
            .any(|(_, body)| matches!(body, Body::Voted { granted: true, .. }));
        for (to, body) in effects.messages {
            self.send(id, to, body);
        }
        if voted && self.restarts_voters {
            self.crash(id, self.settings.torn_writes);
            return self.start(id);
        }
        if self.ticks.get(&id).is_none_or(|at| *at <= now_us || *at > due_us) {
            self.ticks.insert(id, due_us);
            self.schedule(due_us, Event::Tick(id, starts));
        }
    }

    fn send(&mut self, from: MemberId, to: MemberId, body: Body) {
        for at_us in self.network.arrivals(self.now_us(), from, to) {
            self.schedule(at_us, Event::Message(Message { from, to, body: body.clone() }));
        }
    }

    fn run_tasks(&mut self) {
        loop {
            self.deliver_requests();
            let (machines, now_us) = (&self.machines, self.clock.now_us());
            let skew = |id: MemberId| match machines.get(&id) {
                Some(machine) if machine.paused_until_us > now_us => None,
                Some(machine) => Some(machine.skew_us),
                None => Some(0),
            };
            if !self.tasks.poll_one(skew) {
                return;
            }
        }
    }

    fn deliver_requests(&mut self) {
        let requests =
            std::mem::take(&mut *self.requests.lock().unwrap_or_else(PoisonError::into_inner));
        let now_us = self.now_us();
        let mut asked = Vec::new();
        for (id, request) in requests {
            let Some(machine) = self.machines.get_mut(&id.0) else { continue };
            let Some(process) = machine.process.as_mut().filter(|process| process.id == id) else {
                continue;
            };
            process.take_request(now_us, request);
            asked.push(id.0);
        }
        asked.sort_unstable();
        asked.dedup();
        for id in asked {
            self.drive(id);
        }
    }

    fn handle(&mut self, event: Event) {
        let now_us = self.now_us();
        match event {
            Event::Message(message) => self.deliver(message),
            Event::Tick(id, starts) => {
                if self.machines.get(&id).is_some_and(|machine| machine.starts == starts) {
                    self.drive(id);
                }
            }
            Event::Sync(id, starts, number) => {
                let Some(machine) = self.machines.get_mut(&id).filter(|m| m.starts == starts)
                else {
                    return;
                };
                if machine.paused_until_us > now_us {
                    let at_us = machine.paused_until_us;
                    return self.schedule(at_us, Event::Sync(id, starts, number));
                }
                let Some(process) = &mut machine.process else { return };
                machine.sync_due_us = None;
                machine.disk.sync(number);
                process.raft.synced(number);
                self.drive(id);
            }
            Event::Compact(id, starts, to) => {
                let machine = self.machines.get(&id).filter(|machine| machine.starts == starts);
                if let Some(process) = machine.and_then(|machine| machine.process.as_ref()) {
                    process.files.with(|checkpoint| checkpoint.state.compact(to));
                }
            }
            Event::Flush => {
                self.flush_all();
                self.schedule(now_us + self.settings.flush_us, Event::Flush);
            }
            Event::BeginFault(kind, fault) => {
                self.record(0, kind.name, fault.at_us, fault.length_us);
                (kind.begin)(self, &mut Rng::new(fault.seed), fault.length_us);
            }
            Event::EndFault(kind, fault) => (kind.end)(self, &mut Rng::new(fault.seed)),
        }
    }

    fn flush_all(&mut self) {
        for id in self.ids() {
            let Some(machine) = self.machines.get_mut(&id) else { continue };
            if let Some(process) = &mut machine.process
                && machine.paused_until_us <= self.clock.now_us()
            {
                process.flush(&mut machine.disk, self.settings.keep_entries);
                self.drive(id);
            }
        }
    }

    fn deliver(&mut self, message: Message) {
        let Message { from, to, body } = message;
        if !self.network.delivers(from, to) {
            return;
        }
        let (what, a, b) = body.summary();
        self.record(to, what, a, b);
        let now_us = self.now_us();
        let Some(machine) = self.machines.get_mut(&to) else { return };
        if machine.paused_until_us > now_us {
            let at_us = machine.paused_until_us;
            return self.schedule(at_us, Event::Message(Message { from, to, body }));
        }
        let Some(process) = &mut machine.process else { return };
        process.raft.step(now_us, from, body);
        self.drive(to);
    }

    /// Removes machines that were members and that the committed configuration does not name. A
    /// machine that has not been a member yet is kept: the current leader may lack the entry that
    /// adds it, which a later leader may have.
    pub fn remove_retired(&mut self) {
        let Some(process) = self.leader().and_then(|id| self.machines.get(&id)?.process.as_ref())
        else {
            return;
        };
        if process.applied().index != process.raft.commit() || !process.raft.has_quorum() {
            return;
        }
        let committed = process.files.with(|checkpoint| checkpoint.config.clone());
        let current = process.raft.config().clone();
        if committed != current {
            return;
        }
        let was_member = |machine: &Machine| {
            let process = machine.process.as_ref();
            process.is_some_and(|process| {
                process.files.with(|checkpoint| checkpoint.config.all().any(|id| id == machine.id))
            })
        };
        let is_member = |id: MemberId| current.all().any(|other| other == id);
        let retired: Vec<MemberId> = self
            .machines
            .values()
            .filter(|m| !is_member(m.id) && was_member(m))
            .map(|m| m.id)
            .collect();
        for id in retired {
            self.remove_machine(id);
        }
    }

    /// Lets clients call members only. A machine that knows of its own removal keeps running, and
    /// every call to it times out.
    fn direct_clients_to_members(&self) {
        let Some(leader) = self.leader().and_then(|id| self.machines.get(&id)?.process.as_ref())
        else {
            return;
        };
        for (id, machine) in &self.machines {
            match &machine.process {
                Some(process) if leader.raft.config().all().any(|member| member == *id) => {
                    self.cluster.add(*id, process.store.clone())
                }
                _ => self.cluster.remove(*id),
            }
        }
    }

    fn describe_machine(&self, id: MemberId) -> String {
        match self.machines.get(&id).and_then(|machine| machine.process.as_ref()) {
            Some(process) => {
                format!("m{id}: term {}, applied {}", process.raft.term(), process.applied().index)
            }
            None => format!("m{id} is down"),
        }
    }
}

impl SimulatedWorld for World {
    const POLL_US: u64 = 100_000;

    fn run_until(&mut self, end_us: u64) {
        loop {
            self.run_tasks();
            if self.trace.steps().len() > STEPS_MAX {
                self.monitor.report(
                    (0, 0),
                    "the cluster recovers",
                    "the members send messages without end".to_owned(),
                );
            }
            if self.monitor.has_findings() {
                return;
            }
            let queued = self.queue.peek().map(|Reverse(queued)| queued.at_us);
            let next =
                [queued, self.clock.next_wake_us()].into_iter().flatten().min().unwrap_or(u64::MAX);
            if next > end_us {
                self.clock.advance(end_us);
                return;
            }
            self.clock.advance(next.max(self.now_us()));
            self.monitor.now_us = self.now_us();
            if queued == Some(next)
                && let Some(Reverse(queued)) = self.queue.pop()
            {
                self.handle(queued.event);
            }
        }
    }

    fn heal(&mut self) {
        self.restarts_voters = false;
        self.network.restore();
        self.network.links = self.settings.links;
        for id in self.ids() {
            if let Some(machine) = self.machines.get_mut(&id) {
                machine.paused_until_us = 0;
                machine.skew_us = 0;
                machine.sync_us = self.settings.sync_us;
            }
            self.start(id);
            self.drive(id);
        }
        self.record(0, "heal", 0, 0);
    }

    fn maintain(&mut self) {
        self.remove_retired();
        self.direct_clients_to_members();
    }

    fn has_recovered(&self) -> bool {
        let Some(leader) = self.leader().and_then(|id| self.machines.get(&id)?.process.as_ref())
        else {
            return false;
        };
        let applied = leader.applied();
        let members: Vec<MemberId> = leader.raft.config().all().collect();
        members.iter().all(|id| {
            self.machines.get(id).and_then(|machine| machine.process.as_ref()).is_some_and(
                |process| process.applied() == applied && process.raft.commit() == applied.index,
            )
        })
    }

    fn describe(&self) -> String {
        let all: Vec<String> = self.ids().into_iter().map(|id| self.describe_machine(id)).collect();
        format!("the leader is {:?}; {}", self.leader(), all.join("; "))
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
