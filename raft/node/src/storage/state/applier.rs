//! The applier: owns the state, applies entries to it, writes them to its files, and publishes
//! them. It runs on the thread that applies.
//!
//! If the files are damaged, it goes on in memory. A repair then installs other files of an earlier
//! position, and a second replica replays the log onto them until it has caught up.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use planted_bugs::planted;
use raft_log::{LastApplied, VerifiedCheckpoint};
use raft_state::{
    ApplyResult, ClusterSetting, CommandId, Event, OLDEST_LEVEL, Outcome, Revision,
    SequencedCommand, StateDelta, StateImage, WatchCache,
};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::environment::simulation::spawn_thread;
use crate::environment::state_storage::StateStorage;
use crate::environment::{AppliedEntry, Environment};
use crate::node::metrics::{Metrics, increment};
use crate::peer::certificates::revocations::Revocations;
use crate::raft::types::{Entry, LogId, SnapshotMeta, position};
use crate::storage::log::disk::LogDisk;
use crate::storage::state::applied::AppliedState;
use crate::storage::state::checkpoint::{Checkpoint, Checkpoints};
use crate::storage::state::hash_history::HashHistory;
use crate::storage::state::health::StateHealth;
use crate::storage::state::history_pruner::HistoryPruner;
use crate::storage::state::lowering::is_new;
use crate::storage::state::pending_proposals::PendingProposals;
use crate::storage::state::removed_ids::RemovedIds;
use crate::storage::state::replica::{AppliedCommands, IsSkipped, Replica};
use crate::storage::state::standing_file::StandingFile;

/// Entries are published together until their events have this size. Compressed entries can be 255
/// times smaller.
const UNPUBLISHED_BYTES_MAX: usize = 4 << 20;

/// A repair replays this much of the log between two batches of new entries: more than such a batch
/// usually has, and little enough that writes do not notice.
const REPLAY_BYTES: usize = 2 << 20;

/// The outcomes of proposals, each with the id of its first command.
type Completed = Vec<(CommandId, Vec<Outcome>)>;

/// Parts of the member that learn what is applied.
pub(crate) struct ApplyListeners {
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) pending: Arc<PendingProposals>,
    pub(crate) removed_ids: RemovedIds,
    pub(crate) revocations: Revocations,
    pub(crate) hash_history: Arc<HashHistory>,
    /// For tests: it sees every applied entry.
    pub(crate) environment: Option<Arc<dyn Environment>>,
    pub(crate) is_skipped: IsSkipped,
}

/// The files of the state.
#[derive(Clone)]
pub(crate) struct StateFiles {
    pub(crate) storage: Arc<dyn StateStorage>,
    pub(crate) checkpoints: Arc<Checkpoints>,
    pub(crate) health: StateHealth,
}

/// Where readers see what is applied.
pub(super) struct Published {
    pub(super) watch_cache: Arc<WatchCache>,
    pub(super) lease_changes: Arc<Notify>,
    pub(super) position: watch::Sender<SnapshotMeta>,
    pub(super) applied: watch::Sender<AppliedState>,
}

/// How far a repair has replayed the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replay {
    Unfinished,
    /// The files have every applied entry, and are in use.
    Complete,
    /// The files have another state than the memory. They stay out of use.
    Differs,
}

pub(crate) struct Applier {
    replica: Replica,
    /// The state in the files, while a repair replays the log onto them.
    repaired: Option<Replica>,
    files: StateFiles,
    standing: StandingFile,
    pruner: HistoryPruner,
    published: Published,
    listeners: ApplyListeners,
    /// The revision of a compaction that was applied, while the compacted versions are still on the
    /// disk.
    to_compact: Option<Revision>,
    /// Whether history was to be erased while the files were damaged.
    owes_erasure: bool,
    /// See [`AppliedState::last_new_command`].
    last_new_command: Option<u64>,
}

impl Applier {
    /// Takes a loaded state, and publishes it.
    pub(super) fn new(
        directory: &Path,
        replica: Replica,
        files: StateFiles,
        published: Published,
        listeners: ApplyListeners,
    ) -> Self {
        // The entries that are in the loaded state are not read again.
        let level =
            replica.state.snapshot().cluster_metadata().setting(ClusterSetting::FeatureLevel);
        let loaded = replica.position.last_log_id.map(|id| id.index);
        let last_new_command = if level > Some(OLDEST_LEVEL) { loaded } else { None };

        let mut applier = Self {
            last_new_command,
            replica,
            repaired: None,
            pruner: HistoryPruner::new(files.storage.clone(), files.health.clone()),
            files,
            standing: StandingFile::new(directory.to_owned()),
            published,
            listeners,
            to_compact: None,
            owes_erasure: false,
        };
        applier.publish_new_state();
        applier
    }

    pub(super) fn apply(&mut self, entries: Vec<Entry>) -> io::Result<()> {
        let started = Instant::now();
        self.listeners.metrics.applied_entries.fetch_add(entries.len() as u64, Ordering::Relaxed);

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

        self.listeners.metrics.apply_us.record_elapsed(started);
        Ok(())
    }

    /// Shows the applied entries to readers, watchers and their proposers.
    fn publish(&mut self, events: impl Iterator<Item = Event>, completed: Completed) {
        let before = self.published.watch_cache.snapshot();
        let after = self.replica.state.snapshot();
        assert!(before.revision() <= after.revision(), "the revision falls");
        let has_same_leases = before.has_same_leases(&after);
        self.published.watch_cache.publish(after, events);
        if !has_same_leases {
            self.published.lease_changes.notify_one();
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
            self.listeners.pending.complete_applied(id, || outcomes);
        }
    }

    /// Applies and writes an entry, and adds the outcomes of this member's proposals to
    /// `completed`.
    fn apply_entry(&mut self, entry: Entry, completed: &mut Completed) -> io::Result<ApplyResult> {
        let id = entry.log_id;
        let boot = self.listeners.pending.boot_id();
        let AppliedCommands { commands, proposals, mut result } =
            self.replica.apply(entry, boot, &self.listeners.is_skipped)?;
        self.write(&result.delta)?;
        if commands.iter().any(|sequenced| is_new(&sequenced.command)) {
            self.last_new_command = Some(id.index);
        }

        self.listeners.hash_history.push(id.index, self.replica.hash());
        self.report(&id, Some((&commands, &result)));

        // Give each proposal the outcomes of its commands.
        let mut outcomes = std::mem::take(&mut result.outcomes).into_iter();
        let proposals =
            proposals.into_iter().map(|(id, count)| (id, outcomes.by_ref().take(count).collect()));
        completed.extend(proposals.filter(|(id, _)| id.boot == boot));
        Ok(result)
    }

    /// Writes the changes of the last entry, unless the files are behind. Damaged ones are neither
    /// compacted nor pruned: a repair may be reading them.
    fn write(&mut self, delta: &StateDelta) -> io::Result<()> {
        let StateFiles { storage, health, .. } = &self.files;
        if !health.is_behind() {
            match storage.write(delta, &self.replica.last_applied()) {
                Err(error) if error.is_damage() => {
                    health.set_behind(true);
                    health.report(format_args!("the state takes no more writes: {error}"));
                }
                written => written?,
            }
        }

        let erases = delta.history.erases();
        let prunes = erases || delta.history.coverage.is_some();
        if !prunes && delta.compacted.is_none() {
            return Ok(());
        }
        if health.is_damaged() || health.is_behind() {
            self.owes_erasure |= erases;
            return Ok(());
        }
        if let Some((_, to)) = delta.compacted {
            self.to_compact = Some(to);
        }
        if prunes {
            self.pruner.request(erases);
        }
        Ok(())
    }

    /// Deletes compacted versions from the disk, on a thread of its own. It also deletes expired
    /// history that a crash has left.
    fn compact(&self, to: Revision) {
        let StateFiles { storage, health, .. } = self.files.clone();
        let metrics = self.listeners.metrics.clone();
        let spawned = spawn_thread("compact", move || {
            let started = Instant::now();
            match storage.compact(to).and_then(|()| storage.prune_history(false)) {
                Ok(()) => metrics.compaction_us.record_elapsed(started),
                Err(error) => health.failed(&format!("compacting up to revision {to}"), &error),
            }
        });
        if let Err(error) = spawned {
            tracing::warn!("compacting up to revision {to}: {error}");
        }
    }

    /// Replaces the state with a snapshot from a peer.
    pub(super) fn install(&mut self, checkpoint: &Checkpoint) -> io::Result<()> {
        let started = Instant::now();
        let verified = checkpoint
            .take_verified()
            .ok_or_else(|| io::Error::other("the snapshot has not been verified"))?;
        let (state, applied) = self.files.storage.install(checkpoint.path(), verified)?;
        self.replica = Replica::new(state, &applied)?;
        self.repaired = None;
        self.files.checkpoints.discard();
        self.files.health.replaced();

        let snapshot = self.replica.state.snapshot();
        let revision = snapshot.revision();
        self.published.watch_cache.reset(snapshot);
        self.published.lease_changes.notify_one();
        self.publish_new_state();
        // The replaced entries may have had proposals that are pending here.
        self.listeners.pending.request_resend();

        increment(&self.listeners.metrics.snapshots_installed);
        self.listeners.metrics.snapshot_install_us.record_elapsed(started);
        tracing::info!(revision, "a snapshot is installed");
        Ok(())
    }

    /// The state in memory with its position, and whether the files have all of its entries.
    pub(crate) fn image(&self) -> (StateImage, LastApplied, bool) {
        (self.replica.state.image(), self.replica.last_applied(), !self.files.health.is_behind())
    }

    /// Replaces the files with a checkpoint from which the log leads to the state in memory.
    /// [`Applier::replay`] must follow.
    pub(crate) fn begin_repair(
        &mut self,
        path: &Path,
        base: VerifiedCheckpoint,
        log: &LogDisk,
    ) -> io::Result<()> {
        let entries = base.applied().index;
        if !(position(*log.purged().borrow()).entries..=self.replica.entries()).contains(&entries) {
            return Err(io::Error::other(format!("the log does not lead on from entry {entries}")));
        }

        let health = &self.files.health;
        let was_behind = health.is_behind();
        health.set_behind(true);
        let installed = self.files.storage.install(path, base);
        let (state, applied) = installed.inspect_err(|_| health.set_behind(was_behind))?;
        self.files.checkpoints.discard();
        self.repaired = Some(Replica::new(state, &applied)?);
        Ok(())
    }

    /// Replays a piece of the log onto the files of a repair. After an error they stay behind.
    pub(crate) fn replay(&mut self, log: &LogDisk) -> io::Result<Replay> {
        // A snapshot from the leader has ended the repair.
        let Some(mut repaired) = self.repaired.take() else { return Ok(Replay::Complete) };
        if planted!(RepairSkipsLog) {
            self.files.health.replaced();
            return Ok(Replay::Complete);
        }

        let end = self.replica.entries();
        if repaired.entries() < end {
            let entries = log.read(repaired.entries(), end, REPLAY_BYTES)?;
            if entries.first().is_none_or(|first| first.log_id.index != repaired.entries()) {
                return Err(io::Error::other(format!(
                    "the log lacks entry {}",
                    repaired.entries()
                )));
            }
            for entry in entries {
                // No process has the boot id 0.
                let Ok(applied) = repaired.apply(entry, 0, &self.listeners.is_skipped) else {
                    // For example, the key of an old Secret is gone.
                    return Ok(Replay::Differs);
                };
                let delta = applied.result.delta;
                self.files.storage.write(&delta, &repaired.last_applied())?;
                self.owes_erasure |= delta.history.erases();
            }
        }
        if repaired.entries() < end {
            self.repaired = Some(repaired);
            return Ok(Replay::Unfinished);
        }
        if repaired.hash() != self.replica.hash() {
            return Ok(Replay::Differs);
        }

        self.replica.state.adopt_history_of(repaired.state);
        self.files.health.replaced();
        self.compact(self.replica.state.snapshot().compacted());
        self.pruner.request(std::mem::take(&mut self.owes_erasure));
        Ok(Replay::Complete)
    }

    /// Publishes a state that was loaded or installed.
    fn publish_new_state(&mut self) {
        let position = &self.replica.position;
        if let Some(last) = position.last_log_id {
            self.listeners.hash_history.reset(last.index, self.replica.hash());
            self.report(&last, None);
        }
        // Some of these members may have been removed earlier.
        let members = position.last_membership.membership().nodes();
        self.listeners.revocations.learn(members.map(|(id, address)| (*id, &*address.name)));
        self.standing.forget();
        self.publish_position();
    }

    /// Reports to the simulator.
    fn report(&self, id: &LogId, entry: Option<(&[SequencedCommand], &ApplyResult)>) {
        if let Some(environment) = &self.listeners.environment {
            let leader = (id.leader_id.term, id.leader_id.node_id);
            environment.applied(AppliedEntry {
                // openraft counts from 0, and the environment from 1.
                index: id.index + 1,
                leader,
                entry,
                after: &self.replica.state.snapshot(),
            });
        }
    }

    fn publish_position(&mut self) {
        let Replica { state, position, .. } = &self.replica;
        let snapshot = state.snapshot();
        let metadata = snapshot.cluster_metadata();
        self.standing.update(&self.replica, metadata);
        self.listeners.removed_ids.set(metadata.retired());
        self.listeners.revocations.set(metadata);

        self.published.position.send_modify(|published| {
            published.last_log_id = position.last_log_id;
            if published.last_membership.log_id() != position.last_membership.log_id() {
                published.last_membership = position.last_membership.clone();
            }
        });
        self.published.applied.send_replace(AppliedState {
            index: position.last_log_id.map_or(0, |id| id.index),
            revision: snapshot.revision(),
            epoch: snapshot.epoch(),
            size_bytes: state.size_bytes(),
            feature_level: metadata.setting(ClusterSetting::FeatureLevel),
            last_new_command: self.last_new_command,
            voter_memory_bytes: metadata.setting(ClusterSetting::VoterMemory),
            buffer_memory_bytes: metadata.buffer_memory_bytes(),
            hash: self.replica.hash(),
        });
    }
}
