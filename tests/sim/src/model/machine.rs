//! A machine with its disk, and the member's process while it runs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use raft_state::store::{Member, StoreStatus};
use raft_state::{State, WatchCache};
use tests_solo::TestKeyring;
use tokio::sync::{oneshot, watch};

use super::disk::{Disk, StateFiles};
use super::raft::entry::{Config, Entry, MemberId, Payload};
use super::raft::message::Body;
use super::raft::storage::{Checkpoint, Write};
use super::raft::{Output, Raft, Timing};
use super::store::{ModelStore, Registry, Request, Requests};
use crate::checkers::monitor::Monitor;
use crate::common::clock::Clock;
use crate::common::log_id::LogId;
use crate::common::rng::Rng;
use crate::common::tasks::ProcessId;

/// The delay before a refused proposal or read is retried.
const RETRY_US: u64 = 10_000;
/// A proposal without an outcome is sent again after so long: longer than most elections.
const RESEND_US: u64 = 400_000;

/// A machine. Its disk outlives its processes.
pub struct Machine {
    /// Its member's id.
    pub id: MemberId,
    /// Its disk.
    pub disk: Disk,
    /// How often a process was started on it.
    pub starts: u64,
    /// The process, while it runs.
    pub process: Option<Process>,
    /// The process is paused until then.
    pub paused_until_us: u64,
    /// The error of its wall clock.
    pub skew_us: i64,
    /// How long a sync of the disk takes, shortest and longest.
    pub sync_us: (u64, u64),
    /// When the current sync ends, and the last write in it.
    pub sync_due_us: Option<(u64, u64)>,
}

/// What the world has to do for a process.
#[derive(Default)]
pub struct Effects {
    /// Messages to send.
    pub messages: Vec<(MemberId, Body)>,
    /// Compactions of the state's files, which run in the background: up to which revision.
    pub compactions: Vec<u64>,
}

struct PendingRead {
    done: oneshot::Sender<()>,
    /// The read index, once the leader has confirmed it.
    index: Option<u64>,
    sent_us: u64,
}

/// A running process.
pub struct Process {
    /// Its name.
    pub id: ProcessId,
    /// Its Raft state.
    pub raft: Raft,
    /// The store that callers use.
    pub store: Arc<ModelStore>,
    /// The files of its state.
    pub files: StateFiles,
    state: State,
    applied: LogId,
    watch_cache: Arc<WatchCache>,
    registry: Arc<Mutex<Registry>>,
    fresh: Vec<u64>,
    refused: BTreeSet<u64>,
    reads: BTreeMap<u64, PendingRead>,
    tickets: u64,
    /// The leader and term to which proposals were sent last.
    route: (Option<MemberId>, u64),
    retry_due_us: u64,
    /// The largest applied index that is on the disk.
    flushed: u64,
}

/// What a process gets from its world.
pub struct ProcessOptions {
    /// Takes the callers' requests.
    pub requests: Requests,
    /// The world's time.
    pub clock: Clock,
    /// Raft's timeouts.
    pub timing: Timing,
    /// The process' random numbers.
    pub rng: Rng,
}

impl Process {
    /// Starts from what is on the disk; `None` when the state does not load.
    pub fn start(machine: &mut Machine, options: ProcessOptions) -> Option<Self> {
        let ProcessOptions { requests, clock, timing, mut rng } = options;
        machine.starts += 1;
        let id = (machine.id, machine.starts);
        let (recovered, checkpoint) = machine.disk.recover();
        let keyring: Arc<TestKeyring> = Arc::new(TestKeyring);
        let state = checkpoint.state.load(keyring.clone())?;
        let applied = checkpoint.applied;
        let files = StateFiles::new(checkpoint, clock.clone());
        let watch_cache = WatchCache::new(state.snapshot(), Arc::new(files.clone()), keyring);
        let registry = Arc::new(Mutex::new(Registry::default()));
        let boot = rng.draw();
        let status = watch::Sender::new(StoreStatus { id: machine.id, ..StoreStatus::default() });
        let store = Arc::new(ModelStore {
            process: id,
            boot,
            watch_cache: watch_cache.clone(),
            files: files.clone(),
            registry: registry.clone(),
            status,
            requests,
            clock: clock.clone(),
        });
        let raft = Raft::new(machine.id, recovered, timing, clock.now_us(), rng);
        Some(Self {
            id,
            raft,
            store,
            files,
            state,
            applied,
            watch_cache,
            registry,
            fresh: Vec::new(),
            refused: BTreeSet::new(),
            reads: BTreeMap::new(),
            // An answer to an earlier process must not pass for one to this process.
            tickets: id.1 << 32,
            route: (None, 0),
            retry_due_us: u64::MAX,
            flushed: applied.index,
        })
    }

    /// The last entry that is applied.
    pub fn applied(&self) -> LogId {
        self.applied
    }

    /// The state.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Takes a caller's request.
    pub fn take_request(&mut self, now_us: u64, request: Request) {
        match request {
            Request::Propose(first) => self.fresh.push(first),
            Request::Read(done) => {
                self.tickets += 1;
                let ticket = self.tickets;
                self.reads.insert(ticket, PendingRead { done, index: None, sent_us: now_us });
                self.raft.read(now_us, ticket);
            }
        }
    }

    /// When [`Process::drive`] has to be called next.
    pub fn next_due_us(&self) -> u64 {
        self.raft.next_due_us().min(self.retry_due_us)
    }

    /// Does all there is to do after time has passed or a message has arrived.
    pub fn drive(&mut self, now_us: u64, disk: &mut Disk, monitor: &mut Monitor) -> Effects {
        let mut effects = Effects::default();
        self.raft.tick(now_us);
        self.send_proposals(now_us, &mut effects);
        loop {
            let outputs = self.raft.take();
            if outputs.is_empty() {
                break;
            }
            for output in outputs {
                self.carry_out(now_us, output, disk, monitor, &mut effects);
            }
        }
        self.apply(monitor, &mut effects);
        self.finish_reads();
        self.publish_status();
        effects
    }

    fn carry_out(
        &mut self,
        now_us: u64,
        output: Output,
        disk: &mut Disk,
        monitor: &mut Monitor,
        effects: &mut Effects,
    ) {
        match output {
            Output::Send(to, Body::Snapshot { term, round, .. }) => {
                // The checkpoint itself says which entry it was made at.
                let mut checkpoint = self.files.with(|checkpoint| checkpoint.clone());
                let claimed = checkpoint.applied;
                if planted_bugs::planted!(SnapshotIndexFromMemory) {
                    checkpoint = disk.recover().1;
                }
                let checkpoint = Box::new(checkpoint);
                effects.messages.push((to, Body::Snapshot { term, checkpoint, claimed, round }));
            }
            Output::Send(to, body) => effects.messages.push((to, body)),
            Output::Write(number, write) => disk.write(number, write),
            Output::Install(checkpoint) => self.install(&checkpoint, monitor),
            Output::Readable(ticket, index) => {
                if let Some(read) = self.reads.get_mut(&ticket) {
                    match index {
                        Some(index) => read.index = read.index.or(Some(index)),
                        None => self.retry_due_us = self.retry_due_us.min(now_us + RETRY_US),
                    }
                }
            }
            Output::Refused(first) => {
                self.refused.insert(first);
                self.retry_due_us = self.retry_due_us.min(now_us + RETRY_US);
            }
        }
    }

    /// Sends proposals to the leader until they have an outcome, as raft/node does.
    fn send_proposals(&mut self, now_us: u64, effects: &mut Effects) {
        let route = (self.raft.leader(), self.raft.term());
        let mut due = std::mem::take(&mut self.fresh);
        let registry = self.registry.lock().unwrap_or_else(PoisonError::into_inner);
        if route != self.route {
            self.route = route;
            self.refused.clear();
            due = registry.waiting_since(now_us);
            self.retry_due_us = now_us + RESEND_US;
            for read in self.reads.values_mut() {
                read.sent_us = 0;
            }
        } else if now_us >= self.retry_due_us {
            due.extend(std::mem::take(&mut self.refused));
            due.extend(registry.waiting_since(now_us.saturating_sub(RESEND_US)));
            due.sort_unstable();
            due.dedup();
            self.retry_due_us = now_us + RESEND_US;
        }
        let proposals: Vec<_> = due.iter().filter_map(|first| registry.proposal(*first)).collect();
        drop(registry);
        if !proposals.is_empty() || !self.reads.is_empty() {
            self.retry_due_us = self.retry_due_us.min(now_us + RESEND_US);
        }
        match route.0 {
            Some(leader) if leader == self.id.0 => {
                let taken = proposals.is_empty() || self.raft.propose(now_us, proposals);
                self.refused.extend(due.into_iter().filter(|_| !taken));
            }
            Some(leader) => {
                effects.messages.extend(
                    proposals.into_iter().map(|proposal| (leader, Body::Forward { proposal })),
                );
            }
            // Sent as soon as there is a leader.
            None => {}
        }
        self.resend_reads(now_us);
    }

    fn resend_reads(&mut self, now_us: u64) {
        self.reads.retain(|_, read| !read.done.is_closed());
        let stale = now_us.saturating_sub(RESEND_US / 4);
        let again: Vec<u64> = self
            .reads
            .iter()
            .filter(|(_, r)| r.index.is_none() && r.sent_us <= stale)
            .map(|(t, _)| *t)
            .collect();
        if self.raft.leader().is_some() {
            for ticket in again {
                if let Some(read) = self.reads.get_mut(&ticket) {
                    read.sent_us = now_us;
                }
                self.raft.read(now_us, ticket);
            }
        }
    }

    fn apply(&mut self, monitor: &mut Monitor, effects: &mut Effects) {
        while let Some(entry) = self.raft.committed_after(self.applied.index) {
            let config = match &entry.payload {
                Payload::Config(config) => Some(config),
                _ => None,
            };
            let proposals = match &entry.payload {
                Payload::Proposals(proposals) => proposals.as_slice(),
                _ => &[],
            };
            let commands: Vec<_> =
                proposals.iter().flat_map(|p| p.commands.iter().cloned()).collect();
            let mut applied = self.state.apply(&commands);
            self.applied = entry.id;
            self.files.with(|checkpoint| checkpoint.write(&applied.delta, entry.id, config));
            if let Some((_, to)) = applied.delta.compacted {
                effects.compactions.push(to);
            }
            monitor.applied(self.id, entry.id, &commands, &applied, &self.state.snapshot());
            self.watch_cache.publish(self.state.snapshot(), applied.take_events());
            self.complete(&entry, applied.outcomes);
        }
    }

    fn complete(&self, entry: &Entry, outcomes: Vec<raft_state::Outcome>) {
        let Payload::Proposals(proposals) = &entry.payload else { return };
        let mut outcomes = outcomes.into_iter();
        let mut registry = self.registry.lock().unwrap_or_else(PoisonError::into_inner);
        for proposal in proposals {
            let own: Vec<_> = outcomes.by_ref().take(proposal.commands.len()).collect();
            if proposal.boot == self.store.boot {
                registry.complete(proposal.first, own);
            }
        }
    }

    fn install(&mut self, checkpoint: &Checkpoint, monitor: &mut Monitor) {
        let Some(state) = checkpoint.state.load(Arc::new(TestKeyring)) else {
            monitor.report(
                self.id,
                "snapshot",
                "a snapshot does not load: its hash differs".to_owned(),
            );
            return;
        };
        self.state = state;
        self.applied = checkpoint.applied;
        self.files.with(|own| *own = checkpoint.clone());
        monitor.loaded(self.id, self.applied, &self.state.snapshot());
        self.watch_cache.reset(self.state.snapshot());
    }

    fn finish_reads(&mut self) {
        let applied = self.applied.index;
        let ready: Vec<u64> = self
            .reads
            .iter()
            .filter(|(_, r)| r.index.is_some_and(|index| index <= applied))
            .map(|(t, _)| *t)
            .collect();
        for ticket in ready {
            if let Some(read) = self.reads.remove(&ticket) {
                // The reader may have given up.
                let _ = read.done.send(());
            }
        }
    }

    /// Flushes the state, and purges the log below the flush before but for `keep` entries.
    pub fn flush(&mut self, disk: &mut Disk, keep: u64) {
        let checkpoint = self.files.with(|checkpoint| checkpoint.clone());
        let flushed = checkpoint.applied.index;
        if flushed > self.flushed {
            // Numbered as the last write of the log: it is synced together with that.
            disk.write(disk.unsynced().unwrap_or(0), Write::Flush(checkpoint));
        }
        // An earlier flush is synced for certain.
        self.raft.purge(self.flushed.saturating_sub(keep));
        self.flushed = flushed;
    }

    /// Updates the store's status.
    fn publish_status(&self) {
        let snapshot = self.state.snapshot();
        let config = self.raft.config();
        let leads = self.raft.is_leader() && self.raft.has_quorum();
        let ready = self.raft.leader().is_some();
        self.store.status.send_if_modified(|status| {
            let next = (self.raft.leader(), self.raft.term(), leads, ready, snapshot.epoch());
            let same =
                next == (status.leader, status.term, status.leads, status.ready, status.epoch);
            if same && status.members.len() == config.all().count() {
                return false;
            }
            (status.leader, status.term, status.leads, status.ready, status.epoch) = next;
            status.revision = snapshot.revision();
            status.applied_index = self.applied.index;
            status.members = members(config);
            true
        });
    }
}

fn members(config: &Config) -> Vec<Member> {
    let member = |id: MemberId| Member {
        id,
        name: format!("m{id}"),
        peer_address: format!("10.0.0.{id}:2380"),
        api_address: format!("10.0.0.{id}:6443"),
        etcd_url: String::new(),
        voter: config.voters.contains(&id),
        kind: raft_state::store::MemberKind::Master,
    };
    config.all().map(member).collect()
}
