//! openraft's state machine. A [worker](crate::environment::threads::worker) applies the log, so that neither a
//! large entry nor a busy database delays the Raft core.

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

use futures::{Stream, StreamExt};
use openraft::alias::SnapshotOf;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, RaftSnapshotBuilder};
use raft_log::{StateStore, codec};
use raft_state::{
    Action, ApplyResult, ClusterSetting, Command, CommandId, Event, Keyring, Outcome, Refusal,
    Revision, SequencedCommand, State, WatchCache,
};
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::Instant;

use crate::environment::simulation::spawn_thread;
use crate::environment::state_storage::StateStorage;
use crate::environment::threads::worker::Worker;
use crate::environment::{AppliedEntry, Environment};
use crate::node::metrics::{Metrics, increment};
use crate::peer::certificates::revocations::Revocations;
use crate::raft::types::{
    Commands, Entry, LogId, Payload, SnapshotMeta, StoredMembership, TypeConfig,
};
use crate::repair::fence::Fence;
use crate::storage::log::disk::LogDisk;
use crate::storage::log::payload;
use crate::storage::state::applied::{
    AppliedState, decode_applied, encode_applied, membership_hash,
};
use crate::storage::state::checkpoint::{Checkpoint, Checkpoints};
use crate::storage::state::hash_history::HashHistory;
use crate::storage::state::history_pruner::HistoryPruner;
use crate::storage::state::pending_proposals::PendingProposals;
use crate::storage::state::reader::StateReader;
use crate::storage::state::removed_ids::RemovedIds;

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

/// Entries are published together until their events have this size. Compressed entries can be 255
/// times smaller.
const UNPUBLISHED_BYTES_MAX: usize = 4 << 20;

/// The outcomes of proposals, each with the id of its first command.
type Completed = Vec<(CommandId, Vec<Outcome>)>;

struct Job {
    task: Task,
    done: oneshot::Sender<io::Result<()>>,
}

enum Task {
    Apply(Vec<Entry>),
    Install(Checkpoint),
}

/// openraft's handle of the thread that applies.
pub(crate) struct StateMachine {
    jobs: Worker<Job>,
    checkpoints: Arc<Checkpoints>,
    /// The position after the last job.
    position: watch::Receiver<SnapshotMeta>,
    committed: watch::Receiver<Option<u64>>,
    /// The results of the applies that are not known to have ended.
    unfinished: VecDeque<oneshot::Receiver<io::Result<()>>>,
}

/// The result of [`open`]: the state machine, and the handles to its state and its thread.
pub(crate) struct OpenedState {
    pub(crate) machine: StateMachine,
    pub(crate) storage: Arc<dyn StateStorage>,
    pub(crate) reader: Arc<StateReader>,
    pub(crate) applied: watch::Receiver<AppliedState>,
    /// The thread that applies; `None` in a simulation.
    pub(crate) thread: Option<JoinHandle<()>>,
}

/// Parts of the member that learn what is applied.
pub(crate) struct ApplyListeners {
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) pending: Arc<PendingProposals>,
    pub(crate) removed_ids: RemovedIds,
    pub(crate) revocations: Revocations,
    pub(crate) hash_history: Arc<HashHistory>,
    pub(crate) fence: Fence,
    /// For tests: it sees every applied entry.
    pub(crate) environment: Option<Arc<dyn Environment>>,
    /// For tests: whether to skip all commands of an entry that contains this one.
    pub(crate) is_skipped: Box<dyn Fn(&Command) -> bool + Send + Sync>,
}

/// Loads the state of a data directory. Blocks while all of it is read.
pub(crate) fn load(
    directory: &Path,
    keyring: Arc<dyn Keyring>,
) -> io::Result<(Arc<StateStore>, State, raft_log::LastApplied)> {
    let (storage, state, applied) = StateStore::open(&directory.join("state"), keyring)?;
    Ok((Arc::new(storage), state, applied))
}

/// The files of the state, the state, and its applied position.
pub(crate) type Loaded = (Arc<dyn StateStorage>, State, raft_log::LastApplied);

/// Starts the thread that applies to a loaded state. Blocks.
pub(crate) fn open(
    directory: &Path,
    loaded: Loaded,
    disk: &LogDisk,
    keyring: Arc<dyn Keyring>,
    listeners: ApplyListeners,
) -> io::Result<OpenedState> {
    let ApplyListeners {
        metrics,
        pending,
        removed_ids,
        revocations,
        hash_history,
        fence,
        environment,
        is_skipped,
    } = listeners;
    let (storage, state, applied) = loaded;
    let read_fence = fence.clone();
    storage.on_unreadable(Box::new(move |error| read_fence.unreadable(error)));

    let position = decode_applied(&applied)?;
    let checkpoints = Checkpoints::open(
        &directory.join("snapshots"),
        storage.clone(),
        disk.purged(),
        metrics.clone(),
    )?;
    let checkpoints = Arc::new(checkpoints);
    let snapshot = state.snapshot();
    let (reader, watch_cache) = StateReader::new(snapshot, storage.clone(), keyring);
    let (position_sender, position_receiver) = watch::channel(position.clone());
    let (applied_sender, applied) = watch::channel(AppliedState::default());
    let pruner = HistoryPruner::new(storage.clone(), fence.clone());

    let applier = Applier {
        state,
        storage: storage.clone(),
        watch_cache,
        checkpoints: checkpoints.clone(),
        metrics,
        pending,
        removed_ids,
        revocations,
        hash_history,
        fence,
        environment,
        is_skipped,
        membership_hash: membership_hash(&position.last_membership),
        position: position_sender,
        to_compact: None,
        lease_changes: reader.lease_changes.clone(),
        pruner,
        applied: applied_sender,
    };
    applier.publish_members();
    applier.publish_position();
    applier.reset_hash_history();
    applier.report_state();

    // After an error the applier is dropped, and later jobs are dropped unanswered.
    let mut applier = Some(applier);
    let (jobs, thread) = Worker::start("apply", move |jobs| {
        if let Some(running) = &mut applier
            && !running.run_jobs(jobs)
        {
            applier = None;
        }
    })?;
    let machine = StateMachine {
        jobs,
        checkpoints,
        position: position_receiver,
        committed: disk.commits(),
        unfinished: VecDeque::new(),
    };
    Ok(OpenedState { machine, storage, reader, applied, thread })
}

/// Owns the state and applies entries to it.
struct Applier {
    state: State,
    storage: Arc<dyn StateStorage>,
    watch_cache: Arc<WatchCache>,
    checkpoints: Arc<Checkpoints>,
    metrics: Arc<Metrics>,
    pending: Arc<PendingProposals>,
    removed_ids: RemovedIds,
    revocations: Revocations,
    hash_history: Arc<HashHistory>,
    fence: Fence,
    environment: Option<Arc<dyn Environment>>,
    is_skipped: Box<dyn Fn(&Command) -> bool + Send + Sync>,
    position: watch::Sender<SnapshotMeta>,
    /// The revision of a compaction that was applied, while the compacted versions are still on the
    /// disk.
    to_compact: Option<Revision>,
    lease_changes: Arc<Notify>,
    pruner: HistoryPruner,
    /// What the membership adds to the hash over the whole state.
    membership_hash: u128,
    applied: watch::Sender<AppliedState>,
}

impl Applier {
    /// Runs the queued jobs. Returns false after an error: later jobs must not run.
    ///
    /// All queued entries are applied as one batch. Separate batches would each publish a snapshot
    /// and wake the callers, so a thread that is behind would stay behind.
    fn run_jobs(&mut self, jobs: Vec<Job>) -> bool {
        let mut all_entries = Vec::new();
        let mut checkpoint = None;
        let mut callers = Vec::new();
        for Job { task, done } in jobs {
            match task {
                Task::Apply(entries) => all_entries.extend(entries),
                Task::Install(received) => checkpoint = Some(received),
            }
            callers.push(done);
        }

        let result = match checkpoint {
            None => self.apply(all_entries),
            Some(checkpoint) if callers.len() == 1 => self.install(checkpoint),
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

    fn apply(&mut self, entries: Vec<Entry>) -> io::Result<()> {
        let started = Instant::now();
        self.metrics.applied_entries.fetch_add(entries.len() as u64, Ordering::Relaxed);

        let mut completed = Vec::with_capacity(entries.len());
        let mut events = Vec::new();
        let mut unpublished_bytes = 0;
        let mut entries = entries.into_iter().peekable();
        while let Some(entry) = entries.next() {
            let mut applied = self.apply_entry(entry, &mut completed)?;
            unpublished_bytes += applied.events.iter().map(Event::size_bytes).sum::<usize>();

            // Publish as seldom as memory allows: after each snapshot that readers hold, the next
            // writes copy the parts of the maps that they change.
            let may_wait = entries.peek().is_some()
                && unpublished_bytes < UNPUBLISHED_BYTES_MAX
                && applied.delta.bulk_deletions.is_empty();
            if may_wait {
                events.append(&mut applied.events);
            } else {
                let all_events = events.drain(..).chain(applied.take_events());
                self.publish(all_events, std::mem::take(&mut completed));
                unpublished_bytes = 0;
            }
        }

        self.metrics.apply_us.record_elapsed(started);
        Ok(())
    }

    /// Shows the applied entries to readers, watchers and their proposers.
    fn publish(&mut self, events: impl Iterator<Item = Event>, completed: Completed) {
        let before = self.watch_cache.snapshot();
        let after = self.state.snapshot();
        assert!(before.revision() <= after.revision(), "the revision falls");
        let has_same_leases = before.has_same_leases(&after);
        self.watch_cache.publish(after, events);
        if !has_same_leases {
            self.lease_changes.notify_one();
        }

        // Compact only after the snapshot with the new compaction floor is published: readers that
        // miss what this deletes must see the floor.
        if let Some(to) = self.to_compact.take() {
            self.compact(to);
        }

        // The position is published before callers get their outcomes, because what they wrote must
        // be visible to them.
        self.publish_position();
        for (id, outcomes) in completed {
            self.pending.complete_applied(id, || outcomes);
        }
    }

    /// Applies and writes an entry, and adds the outcomes of this member's proposals to
    /// `completed`.
    fn apply_entry(&mut self, entry: Entry, completed: &mut Completed) -> io::Result<ApplyResult> {
        let next = self.position.borrow().last_log_id.map_or(0, |last| last.index + 1);
        assert_eq!(entry.log_id.index, next, "entries are applied once each, in their order");

        // Decode the entry.
        let mut proposals = Vec::new();
        let mut membership = None;
        match entry.payload {
            Payload::Blank => {}
            Payload::Membership(changed) => {
                membership = Some(StoredMembership::new(Some(entry.log_id), changed))
            }
            Payload::Normal(commands) => proposals = decode_proposals(commands)?,
        }
        let first_ids_and_counts: Vec<(CommandId, usize)> = proposals
            .iter()
            .filter_map(|proposal| Some((proposal.first()?.id, proposal.len())))
            .collect();
        let mut commands: Vec<SequencedCommand> = proposals.into_iter().flatten().collect();
        if commands.iter().any(|stamped| (self.is_skipped)(&stamped.command)) {
            commands.clear();
        }

        // Apply it in memory.
        let boot = self.pending.boot_id();
        let mut applied = self.state.apply_for(&commands, &|id| id.boot == boot);
        self.check_decrypted(&commands, &applied.outcomes)?;
        if let Some(membership) = &membership {
            let before = member_ids(&self.position.borrow().last_membership);
            self.state.membership_changed(&before, &member_ids(membership), &mut applied);
            self.membership_hash = membership_hash(membership);
        }
        self.position.send_modify(|position| {
            position.last_log_id = Some(entry.log_id);
            if let Some(membership) = membership {
                position.last_membership = membership;
            }
        });

        // Write it to the disk.
        let applied_position =
            encode_applied(&entry.log_id, &self.position.borrow().last_membership);
        self.storage.write(&applied.delta, &applied_position)?;
        if let Some((_, to)) = applied.delta.compacted {
            self.to_compact = Some(to);
        }
        let history = &applied.delta.history;
        if history.coverage.is_some() || history.erases() {
            self.pruner.request(history.erases());
        }

        self.hash_history.push(entry.log_id.index, self.hash());
        self.report(&entry.log_id, Some((&commands, &applied)));

        // Give each proposal the outcomes of its commands.
        let mut outcomes = std::mem::take(&mut applied.outcomes).into_iter();
        let proposals = first_ids_and_counts
            .into_iter()
            .map(|(id, count)| (id, outcomes.by_ref().take(count).collect()));
        completed.extend(proposals.filter(|(id, _)| id.boot == boot));
        Ok(applied)
    }

    /// Fails if a write was refused because this member lacks its key. Members with the key have
    /// applied it, so this member must neither store nor publish the entry. It applies the entry
    /// again when it starts with the right key.
    fn check_decrypted(
        &self,
        commands: &[SequencedCommand],
        outcomes: &[Outcome],
    ) -> Result<(), raft_log::Error> {
        let all = commands.iter().zip(outcomes);
        let refused =
            all.filter(|(_, outcome)| matches!(outcome, Outcome::Refused(Refusal::NotDecryptable)));
        for write in refused.flat_map(|(sequenced, _)| sequenced.command.object_writes()) {
            // A malformed value has the same refusal, on every member.
            if let Action::Put(raft_state::Payload::Sealed { key_id, nonce, ciphertext, .. }) =
                &write.action
                && self.state.keyring().open(&write.key, *key_id, nonce, ciphertext).is_none()
            {
                return Err(raft_log::Error::WrongKey {
                    revision: self.state.snapshot().revision() + 1,
                });
            }
        }
        Ok(())
    }

    /// Deletes compacted versions from the disk, on a thread of its own. It also deletes expired
    /// history that a crash has left.
    fn compact(&self, to: Revision) {
        let storage = self.storage.clone();
        let metrics = self.metrics.clone();
        let fence = self.fence.clone();
        let spawned = spawn_thread("compact", move || {
            let started = Instant::now();
            match storage.compact(to).and_then(|()| storage.prune_history(false)) {
                Ok(()) => metrics.compaction_us.record_elapsed(started),
                Err(error) if error.is_damage() => fence.unreadable(&error),
                Err(error) => tracing::warn!("deleting history up to revision {to}: {error}"),
            }
        });
        if let Err(error) = spawned {
            tracing::warn!("deleting history up to revision {to}: {error}");
        }
    }

    /// Replaces the state with a snapshot from a peer.
    fn install(&mut self, checkpoint: Checkpoint) -> io::Result<()> {
        let started = Instant::now();
        let verified = checkpoint
            .take_verified()
            .ok_or_else(|| io::Error::other("the snapshot has not been verified"))?;
        let (state, applied) = self.storage.install(checkpoint.path(), verified)?;
        let position = decode_applied(&applied)?;
        self.membership_hash = membership_hash(&position.last_membership);
        self.position.send_replace(position);
        self.state = state;
        self.checkpoints.discard();

        self.watch_cache.reset(self.state.snapshot());
        self.lease_changes.notify_one();
        self.reset_hash_history();
        self.report_state();
        self.publish_members();
        self.publish_position();
        // The replaced entries may have had proposals that are pending here.
        self.pending.request_resend();

        increment(&self.metrics.snapshots_installed);
        self.metrics.snapshot_install_us.record_elapsed(started);
        tracing::info!(revision = self.state.snapshot().revision(), "a snapshot is installed");
        Ok(())
    }

    /// The hash over the whole state, by which members compare theirs.
    fn hash(&self) -> u128 {
        self.state.state_hash().wrapping_add(self.membership_hash)
    }

    /// Starts the hash history over with a state that was loaded or installed.
    fn reset_hash_history(&self) {
        if let Some(last) = self.position.borrow().last_log_id {
            self.hash_history.reset(last.index, self.hash());
        }
    }

    /// Reports a state that was loaded or installed to the simulator.
    fn report_state(&self) {
        if let Some(last) = self.position.borrow().last_log_id {
            self.report(&last, None);
        }
    }

    fn report(&self, id: &LogId, entry: Option<(&[SequencedCommand], &ApplyResult)>) {
        if let Some(environment) = &self.environment {
            let leader = (id.leader_id.term, id.leader_id.node_id);
            environment.applied(AppliedEntry {
                // openraft counts from 0, and the environment from 1.
                index: id.index + 1,
                leader,
                entry,
                after: &self.state.snapshot(),
            });
        }
    }

    /// Tells the revocations who the members of a loaded or installed state are: some may have been
    /// removed earlier.
    fn publish_members(&self) {
        let position = self.position.borrow();
        let members = position.last_membership.membership().nodes();
        self.revocations.learn(members.map(|(id, address)| (*id, &*address.name)));
    }

    fn publish_position(&self) {
        let snapshot = self.state.snapshot();
        let metadata = snapshot.cluster_metadata();
        self.removed_ids.set(metadata.retired());
        self.revocations.set(metadata);

        let index = self.position.borrow().last_log_id.map_or(0, |id| id.index);
        self.applied.send_replace(AppliedState {
            index,
            revision: snapshot.revision(),
            epoch: snapshot.epoch(),
            size_bytes: self.state.size_bytes(),
            feature_level: metadata.setting(ClusterSetting::FeatureLevel),
            voter_memory_bytes: metadata.setting(ClusterSetting::VoterMemory),
            buffer_memory_bytes: metadata.buffer_memory_bytes(),
            hash: self.hash(),
        });
    }
}

fn decode_proposals(commands: Commands) -> io::Result<Vec<Vec<SequencedCommand>>> {
    let parts = payload::split(commands.0).ok_or_else(|| {
        io::Error::new(io::ErrorKind::InvalidData, "an entry is not a list of proposals")
    })?;
    let mut proposals = Vec::new();
    for part in parts {
        proposals.push(codec::decode("a proposal", &part)?);
    }
    Ok(proposals)
}

fn member_ids(stored: &StoredMembership) -> Vec<u64> {
    stored.membership().nodes().map(|(id, _)| *id).collect()
}

impl StateMachine {
    pub(crate) fn checkpoints(&self) -> Arc<Checkpoints> {
        self.checkpoints.clone()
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
        self.jobs.submit(Job { task: Task::Apply(batch), done });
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
        SnapshotBuilder { checkpoints: self.checkpoints.clone() }
    }

    async fn install_snapshot(
        &mut self,
        _meta: &SnapshotMeta,
        snapshot: Checkpoint,
    ) -> Result<(), io::Error> {
        self.wait_for_applies(0).await?;
        let (done, installed) = oneshot::channel();
        self.jobs.submit(Job { task: Task::Install(snapshot), done });
        installed.await.map_err(|_| thread_is_gone())?
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<TypeConfig, Checkpoint>>, io::Error> {
        self.checkpoints.current().await
    }
}

/// Makes checkpoints for openraft.
pub(crate) struct SnapshotBuilder {
    checkpoints: Arc<Checkpoints>,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = Checkpoint;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<TypeConfig, Checkpoint>, io::Error> {
        self.checkpoints.build().await
    }
}
