//! The [`Store`] of a member in a model world.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use planted_bugs::planted;
use raft_state::object_history::HistoryTable;
use raft_state::store::{
    BoxFuture, Cursor, Interruption, LeaseTime, ProposeError, ReadError, ReadLevel, Store,
    StoreStatus, WatchError,
};
use raft_state::{Command, CommandId, Outcome, Revision, SequencedCommand, Snapshot, WatchCache};
use tokio::sync::{oneshot, watch};

use super::disk::StateFiles;
use super::raft::entry::Proposal;
use crate::common::clock::Clock;
use crate::common::tasks::ProcessId;

/// A caller's request to a process.
pub enum Request {
    /// A proposal was registered: the sequence number of its first command.
    Propose(u64),
    /// A linearizable read: answered once the member has applied enough.
    Read(oneshot::Sender<()>),
}

/// The requests of all callers of a world, in order. The world delivers them after each step.
pub type Requests = Arc<Mutex<Vec<(ProcessId, Request)>>>;

struct PendingProposal {
    proposal: Arc<Proposal>,
    registered_us: u64,
    done: oneshot::Sender<Vec<Outcome>>,
}

/// The proposals of one process that wait for their outcomes.
#[derive(Default)]
pub struct Registry {
    next: u64,
    closed: bool,
    waiting: BTreeMap<u64, PendingProposal>,
}

impl Registry {
    /// A proposal, while its caller waits.
    pub fn proposal(&self, first: u64) -> Option<Arc<Proposal>> {
        self.waiting.get(&first).map(|waiting| waiting.proposal.clone())
    }

    /// All proposals that wait since this time or longer.
    pub fn waiting_since(&self, at_us: u64) -> Vec<u64> {
        self.waiting
            .iter()
            .filter(|(_, w)| w.registered_us <= at_us)
            .map(|(first, _)| *first)
            .collect()
    }

    /// Returns outcomes to the caller.
    pub fn complete(&mut self, first: u64, outcomes: Vec<Outcome>) {
        if let Some(waiting) = self.waiting.remove(&first) {
            // The caller may have given up.
            let _ = waiting.done.send(outcomes);
        }
    }

    fn register(
        &mut self,
        boot: u64,
        commands: Vec<Command>,
        now_us: u64,
    ) -> (u64, oneshot::Receiver<Vec<Outcome>>) {
        let first = self.next + 1;
        self.next += commands.len() as u64;
        let low_water = self.waiting.first_key_value().map_or(first, |(lowest, _)| *lowest) - 1;
        let commands = commands
            .into_iter()
            .zip(first..)
            .map(|(command, sequence)| SequencedCommand {
                id: CommandId { boot, sequence },
                low_water,
                command,
            })
            .collect();
        let (done, outcomes) = oneshot::channel();
        let proposal = Arc::new(Proposal { boot, first, commands });
        if self.closed {
            return (first, outcomes);
        }
        self.waiting.insert(first, PendingProposal { proposal, registered_us: now_us, done });
        (first, outcomes)
    }
}

/// The store of one process.
pub struct ModelStore {
    /// The process.
    pub process: ProcessId,
    /// The process' boot id.
    pub boot: u64,
    /// Publishes the state and its events.
    pub watch_cache: Arc<WatchCache>,
    /// The files of its state.
    pub files: StateFiles,
    /// Its proposals that wait for outcomes.
    pub registry: Arc<Mutex<Registry>>,
    /// The member's status.
    pub status: watch::Sender<StoreStatus>,
    /// Takes the callers' requests.
    pub requests: Requests,
    /// The world's time.
    pub clock: Clock,
}

/// Removes a proposal when its caller gives up.
struct Registration<'a>(&'a Mutex<Registry>, u64);

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).waiting.remove(&self.1);
    }
}

impl ModelStore {
    fn ask(&self, request: Request) {
        self.requests.lock().unwrap_or_else(PoisonError::into_inner).push((self.process, request));
    }

    /// The process is gone: all waiting callers get an error.
    pub fn close(&self) {
        {
            let mut registry = self.registry.lock().unwrap_or_else(PoisonError::into_inner);
            registry.closed = true;
            registry.waiting.clear();
        }
        self.watch_cache.stop("the process ended".to_owned());
    }

    async fn propose_now(
        &self,
        commands: Vec<Command>,
        deadline: Instant,
    ) -> Result<Vec<Outcome>, ProposeError> {
        let now_us = self.clock.now_us();
        let (first, outcomes) = self
            .registry
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .register(self.boot, commands, now_us);
        let _registration = Registration(&self.registry, first);
        self.ask(Request::Propose(first));
        tokio::select! {
            biased;
            outcomes = outcomes => {
                let ended = || Interruption::Stopping("the process ended".to_owned());
                outcomes.map_err(|_| ProposeError::OutcomeUnknown(ended()))
            }
            () = self.clock.sleep_until(self.clock.us_of(deadline)) => {
                Err(ProposeError::OutcomeUnknown(Interruption::DeadlineExceeded))
            }
        }
    }

    async fn read_index(&self, deadline: Instant) -> Result<(), ReadError> {
        let (done, confirmed) = oneshot::channel();
        self.ask(Request::Read(done));
        tokio::select! {
            biased;
            confirmed = confirmed => confirmed.map_err(|_| ReadError::Stopping("the process ended".to_owned())),
            () = self.clock.sleep_until(self.clock.us_of(deadline)) => Err(self.deadline_exceeded()),
        }
    }

    async fn wait_for(&self, revision: Revision, deadline: Instant) -> Result<(), ReadError> {
        let mut reached = self.watch_cache.revision();
        tokio::select! {
            biased;
            reached = reached.wait_for(|reached| *reached >= revision) => {
                reached.map(drop).map_err(|_| ReadError::Stopping("the process ended".to_owned()))
            }
            () = self.clock.sleep_until(self.clock.us_of(deadline)) => Err(self.deadline_exceeded()),
        }
    }

    fn deadline_exceeded(&self) -> ReadError {
        ReadError::DeadlineExceeded { current: self.watch_cache.snapshot().revision() }
    }
}

impl Store for ModelStore {
    fn propose(
        &self,
        commands: Vec<Command>,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Outcome>, ProposeError>> {
        Box::pin(self.propose_now(commands, deadline))
    }

    fn read(
        &self,
        level: ReadLevel,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Snapshot, ReadError>> {
        Box::pin(async move {
            match level {
                ReadLevel::Linearizable => {
                    if !planted!(StaleFollowerRead) {
                        self.read_index(deadline).await?;
                    }
                    Ok(self.watch_cache.snapshot())
                }
                ReadLevel::AtLeast(revision) => {
                    self.wait_for(revision, deadline).await?;
                    Ok(self.watch_cache.snapshot())
                }
                ReadLevel::Exact(revision) => {
                    self.wait_for(revision, deadline).await?;
                    self.watch_cache.at(revision).await
                }
            }
        })
    }

    fn snapshot(&self) -> Snapshot {
        self.watch_cache.snapshot()
    }

    fn watch(&self, prefix: &[u8], after: Revision) -> Result<Box<dyn Cursor>, WatchError> {
        self.watch_cache.watch(prefix, after)
    }

    fn watch_from(&self, prefix: &[u8], first: Revision) -> Result<Box<dyn Cursor>, WatchError> {
        self.watch_cache.watch_from(prefix, first)
    }

    fn lease_keep_alive(
        &self,
        ids: Vec<i64>,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Option<LeaseTime>>, ReadError>> {
        self.lease_times(ids, deadline)
    }

    /// Unsupported: model worlds have no lease keeper.
    fn lease_times(
        &self,
        _ids: Vec<i64>,
        _deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Option<LeaseTime>>, ReadError>> {
        Box::pin(std::future::ready(Err(ReadError::Stopping(
            "this world has no lease keeper".to_owned(),
        ))))
    }

    fn status(&self) -> watch::Receiver<StoreStatus> {
        self.status.subscribe()
    }

    fn history_table(&self) -> Option<Arc<dyn HistoryTable>> {
        Some(Arc::new(self.files.clone()))
    }
}
