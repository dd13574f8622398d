//! openraft's state machine. A [worker](crate::environment::threads::worker) applies the log, so
//! that neither a large entry nor a busy database delays the Raft core.

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use futures::{Stream, StreamExt};
use openraft::alias::SnapshotOf;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, RaftSnapshotBuilder};
use raft_state::Keyring;
use tokio::sync::{oneshot, watch};

use crate::environment::LoadedState;
use crate::environment::threads::worker::Worker;
use crate::raft::types::{Entry, LogId, Payload, SnapshotMeta, StoredMembership, TypeConfig};
use crate::storage::log::disk::LogDisk;
use crate::storage::state::applied::AppliedState;
use crate::storage::state::applier::{Applier, ApplyListeners, Published, StateFiles};
use crate::storage::state::checkpoint::{Checkpoint, Checkpoints};
use crate::storage::state::health::{Condition, StateHealth};
use crate::storage::state::reader::StateReader;
use crate::storage::state::replica::Replica;

/// Raft's thread checks whether an apply has finished at the next commit, or after this long. It is
/// not woken when the apply finishes, because callers get their outcomes from the apply thread.
///
/// The time is longer than one client's write on an SSD, so that the next commit comes first. A
/// timer that is due before the next status update would also cost a system call to set.
const CHECK_APPLY_AFTER: Duration = Duration::from_millis(10);

/// How many jobs may be queued while further committed entries wait. On a busy machine, a thread
/// that sleeps after each job would wait for a processor each time. Meanwhile openraft's applied
/// index is ahead of the state, but never at the commit index or at a membership change.
const JOBS_AHEAD: usize = 8;

enum Job {
    Raft {
        task: Task,
        done: oneshot::Sender<io::Result<()>>,
    },
    /// A step of a repair. Its failure stops nothing.
    Repair(Box<dyn FnOnce(&mut Applier) + Send>),
}

enum Task {
    Apply(Vec<Entry>),
    Install(Checkpoint),
}

/// openraft's handle of the thread that applies.
pub(crate) struct StateMachine {
    jobs: Worker<Job>,
    files: StateFiles,
    /// The position after the last job.
    position: watch::Receiver<SnapshotMeta>,
    committed: watch::Receiver<Option<u64>>,
    /// The results of the applies that are not known to have ended.
    unfinished: VecDeque<oneshot::Receiver<io::Result<()>>>,
}

/// The result of [`open`]: the state machine, and the handles to its state and its thread.
pub(crate) struct OpenedState {
    pub(crate) machine: StateMachine,
    pub(crate) reader: Arc<StateReader>,
    pub(crate) applied: watch::Receiver<AppliedState>,
    /// The thread that applies; `None` in a simulation.
    pub(crate) thread: Option<JoinHandle<()>>,
}

/// Starts the thread that applies to a loaded state. Blocks.
pub(crate) fn open(
    directory: &Path,
    loaded: LoadedState,
    checkpoints: Checkpoints,
    disk: &LogDisk,
    keyring: Arc<dyn Keyring>,
    listeners: ApplyListeners,
) -> io::Result<OpenedState> {
    let (storage, state, applied) = loaded;
    let health = StateHealth::new(listeners.metrics.clone());
    let reports = health.clone();
    storage.on_unreadable(Box::new(move |error| reports.report(error)));

    let replica = Replica::new(state, &applied)?;
    let snapshot = replica.state.snapshot();
    let (reader, watch_cache) =
        StateReader::new(snapshot, storage.clone(), health.clone(), keyring);
    let files = StateFiles { storage, checkpoints: Arc::new(checkpoints), health };
    let published = Published {
        watch_cache,
        lease_changes: reader.lease_changes.clone(),
        position: watch::Sender::new(replica.position.clone()),
        applied: watch::Sender::default(),
    };
    let position = published.position.subscribe();
    let applied = published.applied.subscribe();

    // After an error the applier is dropped, and later jobs are dropped unanswered.
    let mut applier = Some(Applier::new(directory, replica, files.clone(), published, listeners));
    let (jobs, thread) = Worker::start("apply", move |jobs| {
        if let Some(running) = &mut applier
            && !run_jobs(running, jobs)
        {
            applier = None;
        }
    })?;
    let machine = StateMachine {
        jobs,
        files,
        position,
        committed: disk.commits(),
        unfinished: VecDeque::new(),
    };
    Ok(OpenedState { machine, reader, applied, thread })
}

/// Runs the queued jobs. Returns false after an error: later jobs must not run.
///
/// All queued entries are applied as one batch. Separate batches would each publish a snapshot and
/// wake the callers, so a thread that is behind would stay behind.
fn run_jobs(applier: &mut Applier, jobs: Vec<Job>) -> bool {
    let mut all_entries = Vec::new();
    let mut checkpoint = None;
    let mut callers = Vec::new();
    for job in jobs {
        match job {
            Job::Repair(step) => step(applier),
            Job::Raft { task, done } => {
                match task {
                    Task::Apply(entries) => all_entries.extend(entries),
                    Task::Install(received) => checkpoint = Some(received),
                }
                callers.push(done);
            }
        }
    }

    let result = match checkpoint {
        None if callers.is_empty() => Ok(()),
        None => applier.apply(all_entries),
        Some(checkpoint) if callers.len() == 1 => applier.install(&checkpoint),
        // `install_snapshot` waits for all earlier jobs, and then for its own.
        Some(_) => unreachable!("an install waits for all applies, and they for it"),
    };

    // Sending fails if a caller has stopped. The state is applied all the same.
    let mut callers = callers.into_iter();
    if let Err(error) = result {
        // The first caller gets the error, and the others learn that the thread is gone.
        if let Some(first) = callers.next() {
            drop(first.send(Err(error)));
        }
        return false;
    }
    for done in callers {
        drop(done.send(Ok(())));
    }
    true
}

/// Runs the steps of a repair on the thread that applies, between its batches.
pub(crate) struct ApplierHandle(Worker<Job>);

impl ApplierHandle {
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        step: impl FnOnce(&mut Applier) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let (done, result) = oneshot::channel();
        self.0.submit(Job::Repair(Box::new(move |applier| drop(done.send(step(applier))))));
        result.await.map_err(|_| thread_is_gone())?
    }
}

impl StateMachine {
    pub(crate) fn files(&self) -> StateFiles {
        self.files.clone()
    }

    pub(crate) fn applier(&self) -> ApplierHandle {
        ApplierHandle(self.jobs.clone())
    }

    /// The membership that is applied.
    pub(crate) fn membership(&self) -> StoredMembership {
        self.position.borrow().last_membership.clone()
    }

    /// The last entry that is applied; `None` when there is none.
    pub(crate) fn applied(&self) -> Option<LogId> {
        self.position.borrow().last_log_id
    }

    /// Waits until at most `left` applies are unfinished.
    async fn wait_for_applies(&mut self, left: usize) -> io::Result<()> {
        while self.unfinished.len() > left
            && let Some(applied) = self.unfinished.pop_front()
        {
            applied.await.map_err(|_| thread_is_gone())??;
        }
        Ok(())
    }
}

fn thread_is_gone() -> io::Error {
    io::Error::other("the thread that applies the log is gone")
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = Checkpoint;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let position = self.position.borrow().clone();
        Ok((position.last_log_id, position.last_membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut batch = Vec::new();
        let mut responders = Vec::new();
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            batch.push(entry);
            responders.extend(responder);
        }

        let last = batch.last().map(|entry| entry.log_id.index);
        let (done, applied) = oneshot::channel();
        let has_only_commands =
            batch.iter().all(|entry| matches!(entry.payload, Payload::Normal(_)));
        self.jobs.submit(Job::Raft { task: Task::Apply(batch), done });
        self.unfinished.push_back(applied);

        // A new leader and a change of members wait for openraft's applied index.
        if has_only_commands {
            // The commit index is unknown while the log is replayed at startup.
            let next_commit =
                self.committed.wait_for(|committed| committed.is_none() || *committed > last);
            drop(tokio::time::timeout(CHECK_APPLY_AFTER, next_commit).await);
        }
        let may_go_on = has_only_commands && *self.committed.borrow() > last;
        self.wait_for_applies(if may_go_on { JOBS_AHEAD } else { 0 }).await?;

        responders.into_iter().for_each(|responder| responder.send(()));
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        // The snapshot must contain all that openraft counts as applied. After an error the next
        // apply stops Raft.
        if let Err(error) = self.wait_for_applies(0).await {
            tracing::error!("applying the log: {error}");
        }
        SnapshotBuilder(self.files.clone())
    }

    async fn install_snapshot(
        &mut self,
        _meta: &SnapshotMeta,
        snapshot: Checkpoint,
    ) -> Result<(), io::Error> {
        self.wait_for_applies(0).await?;
        let (done, installed) = oneshot::channel();
        self.jobs.submit(Job::Raft { task: Task::Install(snapshot), done });
        installed.await.map_err(|_| thread_is_gone())?
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<TypeConfig, Checkpoint>>, io::Error> {
        around_damage(&self.files, || self.files.checkpoints.current()).await
    }
}

/// Makes checkpoints for openraft.
pub(crate) struct SnapshotBuilder(StateFiles);

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = Checkpoint;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<TypeConfig, Checkpoint>, io::Error> {
        let StateFiles { checkpoints, health, .. } = &self.0;
        loop {
            // A snapshot of files that are behind would lack entries that openraft has applied.
            drop(health.subscribe().wait_for(|now| !now.is_behind || !now.has_repairer).await);
            let generation = health.readable_generation();
            let built = around_damage(&self.0, || checkpoints.build()).await;
            if health.readable_generation() == generation {
                return built;
            }
            checkpoints.discard();
        }
    }
}

/// Makes a checkpoint. openraft stops after an error, so after damage this waits for the repair, and
/// tries again.
async fn around_damage<T, F: Future<Output = io::Result<T>>>(
    files: &StateFiles,
    make: impl Fn() -> F,
) -> io::Result<T> {
    let mut condition = files.health.subscribe();
    loop {
        let Condition { generation, has_repairer, .. } = *condition.borrow();
        match make().await {
            Err(error) if has_repairer && raft_log::Error::is_damage_in(&error) => {
                files.health.report(format_args!("making a snapshot: {error}"));
                drop(condition.wait_for(|now| now.generation > generation).await);
            }
            made => return made,
        }
    }
}
