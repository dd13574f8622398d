//! The state machine: applies the commands of a log entry, and gives their outcomes, watch events
//! and the changes for the disk.

use std::sync::Arc;

use bytes::Bytes;
use planted_bugs::planted;

use crate::cluster_metadata::ClusterMetadataChange;
use crate::cluster_metadata::request_table::RequestTable;
use crate::command::{Action, Command, CommandId, Expect, ObjectCommand, SequencedCommand};
use crate::entry::{Entry, Siblings};
use crate::event::{CHANGE_OVERHEAD_BYTES, Event};
use crate::history::version_index::{IndexedVersion, is_indexed};
use crate::keyring::Keyring;
use crate::lease::Lease;
use crate::object_history::{Recorder, Rows, Unreadable};
use crate::outcome::{Outcome, Refusal};
use crate::payload::Payload;
use crate::retry_window::RetryWindow;
use crate::scalars::Scalars;
use crate::snapshot::Snapshot;
use crate::state_delta::bulk_deletion::{BulkDeletion, tombstone};
use crate::state_delta::{StateDelta, merge};
use crate::state_hash::digest_scalars;
use crate::store::memory_budget::{OVERHEAD_BYTES, entry_bytes};
use crate::version_record::{RevisionKey, VersionRecord};
use crate::{Epoch, Revision};

mod charges;
mod leases;
mod members;
pub(crate) mod premise;
mod requests;
mod txn;

/// Range deletions of one log entry make events and records of this size at once, as a full entry
/// of puts does. Further ones are [bulk deletions](BulkDeletion).
const DELETED_BYTES_MAX: usize = 1 << 20;

/// The result of applying one log entry.
#[derive(Debug, Default)]
pub struct ApplyResult {
    /// The outcome of each command, in order.
    pub outcomes: Vec<Outcome>,
    /// The watch events, in order of revision, without those of bulk deletions.
    pub events: Vec<Event>,
    /// The changes to write to disk.
    pub delta: StateDelta,
}

impl ApplyResult {
    /// Takes all events, in order. The delta must have been written, because it loses its bulk
    /// deletions.
    pub fn take_events(&mut self) -> impl Iterator<Item = Event> + use<> {
        let bulk = std::mem::take(&mut self.delta.bulk_deletions)
            .into_iter()
            .flat_map(BulkDeletion::into_events);
        merge(std::mem::take(&mut self.events).into_iter(), bulk, |event| {
            event.entry.revision_key()
        })
    }
}

/// The replicated state: keyspace, leases, cluster metadata and the retry window.
pub struct State {
    live: Snapshot,
    window: RetryWindow,
    requests: RequestTable,
    history: Recorder,
    siblings: Siblings,
    /// The sum of [`entry_bytes`] over the live entries.
    entry_bytes: u64,
    /// Empty between log entries.
    unwritten: charges::Unwritten,
    /// What the range deletions of the current log entry count towards [`DELETED_BYTES_MAX`].
    deleted_bytes: usize,
    responses: txn::ResponseBudget,
    keyring: Arc<dyn Keyring>,
}

impl State {
    /// An empty state at revision 1, as in a new etcd.
    pub fn new(keyring: Arc<dyn Keyring>) -> Self {
        let scalars = Scalars { revision: 1, ..Scalars::default() };
        let mut live = Snapshot::default();
        live.scalars = scalars;
        Self {
            live,
            window: RetryWindow::default(),
            requests: RequestTable::default(),
            history: Recorder::default(),
            siblings: Siblings::default(),
            entry_bytes: 0,
            unwritten: charges::Unwritten::default(),
            deleted_bytes: 0,
            responses: txn::ResponseBudget::default(),
            keyring,
        }
    }

    /// Loads a stored version. Records must come in ascending order: a later version of a key
    /// replaces the earlier.
    ///
    /// # Errors
    /// When the value cannot be decrypted.
    pub fn load_record(&mut self, at: RevisionKey, record: &VersionRecord) -> Result<(), Refusal> {
        if record.payload.is_none() {
            self.load_deletion(
                &record.key,
                IndexedVersion { at, create_revision: record.create_revision },
            );
            return Ok(());
        }
        let entry =
            Entry::from_record(at, record, &*self.keyring).ok_or(Refusal::NotDecryptable)?;
        let entry = self.siblings.share(entry);
        self.load_entries([entry]);
        Ok(())
    }

    /// As [`State::load_record`], with the entries of versions that are no deletions.
    pub fn load_entries(&mut self, entries: impl IntoIterator<Item = Arc<Entry>>) {
        let index = self.live.version_index.clone();
        self.live.put_all(entries.into_iter().inspect(|entry| {
            if is_indexed(entry.version, entry.value_len()) {
                let version = IndexedVersion {
                    at: entry.revision_key(),
                    create_revision: entry.create_revision,
                };
                index.insert(&entry.key, version);
            }
        }));
    }

    /// As [`State::load_record`], with the key of a deletion.
    pub fn load_deletion(&mut self, key: &[u8], deletion: IndexedVersion) {
        self.live.version_index.insert(key, deletion);
        self.live.remove(key);
    }

    /// Loads a lease.
    pub fn load_lease(&mut self, id: i64, lease: Lease) {
        self.live.set_lease(id, Some(lease));
    }

    /// Loads one part of the cluster metadata.
    pub fn load_cluster_metadata(&mut self, change: &ClusterMetadataChange) {
        if !self.requests.load(change) {
            self.live.cluster_metadata.apply(change);
            self.live.version_index.set_memory(self.live.cluster_metadata.buffer_memory_bytes());
        }
    }

    /// Loads an outcome of the retry window.
    pub fn load_outcome(&mut self, boot: u64, sequence: u64, outcome: Outcome) {
        if planted!(WindowNotInSnapshot) {
            return;
        }
        self.window.remember(CommandId { boot, sequence }, outcome);
    }

    /// Loads a low-water mark of the retry window.
    pub fn load_low_water(&mut self, boot: u64, low_water: u64) {
        self.window.forget(boot, low_water);
    }

    /// Ends loading with the stored scalars. False when the loaded entries and leases do not have
    /// the stored hash.
    #[must_use]
    pub fn finish_load(&mut self, scalars: Scalars) -> bool {
        let sound = self.live.scalars.hash == scalars.hash;
        self.live.scalars = scalars;
        while self.live.version_index.prune_some(scalars.compacted) {}
        self.entry_bytes = self.live.range(b"", None).map(|entry| entry_bytes(entry)).sum();
        if planted!(RevisionResetAfterRestore) {
            self.live.scalars.revision =
                self.live.range(b"", None).map(|entry| entry.mod_revision).max().unwrap_or(1);
        }
        sound
    }

    /// Loads what the history of objects keeps in memory, after [`State::finish_load`].
    ///
    /// # Errors
    /// When the rows cannot be read.
    pub fn load_history(&mut self, rows: &mut dyn Rows) -> Result<(), Unreadable> {
        self.history = Recorder::load(rows, self.live.scalars.revision)?;
        Ok(())
    }

    /// Drops the oldest changes of the history without a command. The next entry's delta has the
    /// new floor.
    pub fn expire_history(&mut self, through: Revision, time_ms: i64) {
        self.history.expire(through, time_ms);
    }

    /// A snapshot for readers.
    pub fn snapshot(&self) -> Snapshot {
        let mut snapshot = self.live.clone();
        snapshot.requests = self.requests.by_key.clone();
        snapshot
    }

    /// The hash over the whole state, see [`crate::state_hash`]: equal on all replicas at equal log
    /// indexes.
    pub fn state_hash(&self) -> u128 {
        let scalars = digest_scalars(&self.live.scalars);
        scalars
            .wrapping_add(self.window.sum())
            .wrapping_add(self.requests.sum)
            .wrapping_add(self.live.expected_scrub_hash())
    }

    /// What the live entries and leases count towards the [memory
    /// budget](crate::store::memory_budget).
    pub fn size_bytes(&self) -> u64 {
        self.entry_bytes + self.live.leases().len() as u64 * OVERHEAD_BYTES
    }

    /// The keys for encrypted values.
    pub fn keyring(&self) -> &Arc<dyn Keyring> {
        &self.keyring
    }

    /// Applies the commands of one log entry. Every command has an outcome.
    pub fn apply(&mut self, commands: &[SequencedCommand]) -> ApplyResult {
        self.apply_for(commands, &|_| true)
    }

    /// As [`State::apply`]. Only the transactions of awaited commands read their ranges and have
    /// responses.
    pub fn apply_for(
        &mut self,
        commands: &[SequencedCommand],
        is_awaited: &dyn Fn(CommandId) -> bool,
    ) -> ApplyResult {
        let mut applied = ApplyResult::default();
        self.deleted_bytes = 0;
        self.responses = txn::ResponseBudget::default();
        for sequenced in commands {
            self.responses.is_skipping = !is_awaited(sequenced.id);
            let outcome = match self.window.outcome(sequenced.id) {
                Some(known) if !planted!(RetryAppliedTwice) => known,
                _ => {
                    if self.unwritten.concerns(&sequenced.command) {
                        self.write_charges(&mut applied);
                    }
                    let first_event = applied.events.len();
                    let outcome = self.apply_one(&sequenced.command, &mut applied);
                    let attribution = match &sequenced.command {
                        Command::Attributed(attribution, _) => Some(attribution),
                        _ => None,
                    };
                    self.history.record(
                        attribution,
                        &applied.events[first_event..],
                        &mut applied.delta.history,
                    );
                    self.unwritten.attribute(attribution, &sequenced.command);
                    self.note_contention(sequenced.command.object_writes(), &outcome);
                    let kept = outcome.without_responses();
                    self.window.remember(sequenced.id, kept.clone());
                    applied.delta.remembered.push((sequenced.id.boot, sequenced.id.sequence, kept));
                    outcome
                }
            };
            if let Some(mark) = self.window.forget(sequenced.id.boot, sequenced.low_water) {
                applied.delta.forgotten.push((sequenced.id.boot, mark));
            }
            applied.outcomes.push(outcome);
        }
        self.write_charges(&mut applied);
        self.index_versions(&applied.delta);
        for event in &applied.events {
            let added = if event.deleted { 0 } else { entry_bytes(&event.entry) };
            let removed = event.previous.as_deref().map_or(0, entry_bytes);
            self.entry_bytes = (self.entry_bytes + added).saturating_sub(removed);
        }
        for entry in applied.delta.bulk_deletions.iter().flat_map(|bulk| &bulk.entries) {
            self.entry_bytes = self.entry_bytes.saturating_sub(entry_bytes(entry));
        }
        applied.delta.scalars = self.live.scalars;
        self.history.finish(self.live.scalars.revision, &mut applied.delta.history);
        applied
    }

    fn index_versions(&self, delta: &StateDelta) {
        let index = &self.live.version_index;
        if !delta.cluster_metadata.is_empty() {
            index.set_memory(self.live.cluster_metadata.buffer_memory_bytes());
        }
        if delta.bulk_deletions.is_empty() {
            // This copies no record.
            delta.records.iter().for_each(|(at, record)| index.record(*at, record));
        } else {
            delta.all_records().for_each(|(at, record)| index.record(at, &record));
        }
        index.prune_some(self.live.scalars.compacted);
    }

    fn apply_one(&mut self, command: &Command, applied: &mut ApplyResult) -> Outcome {
        let outcome = match command {
            Command::Object(command) => self.object(command, applied),
            Command::Objects(commands) => self.objects(commands, applied),
            Command::Charged(command, charges) => self.charged(command, charges, applied),
            Command::EtcdTxn(txn) => self.txn(txn, applied),
            // Builds of level 2 refuse negative ids in this command, and replicas must agree.
            Command::LeaseGrant { id, .. } if *id < 0 => Err(Refusal::BadLease),
            Command::LeaseGrant { id, ttl_s } | Command::LeaseGrantSigned { id, ttl_s } => {
                self.grant(*id, *ttl_s, applied)
            }
            Command::LeaseRevoke { id } => self.revoke(*id, applied),
            Command::OpenLeaseEpoch { .. } => {
                self.live.scalars.lease_epoch += 1;
                Ok(Outcome::LeaseEpochOpened { epoch: self.live.scalars.lease_epoch })
            }
            Command::LeaseExpire { id, grant, epoch } => self.expire(*id, *grant, *epoch, applied),
            Command::OpenEpoch { .. } => {
                self.live.scalars.epoch += 1;
                Ok(Outcome::EpochOpened {
                    epoch: self.live.scalars.epoch,
                    revision: self.live.scalars.revision,
                })
            }
            Command::AllocateMemberId => Ok(self.allocate_member_id(applied)),
            Command::JoinToken { id, token } => Ok(self.set_token(id, token.as_ref(), applied)),
            Command::ClaimJoinToken { id, unused, claimed } => {
                self.claim_token(id, unused, claimed, applied)
            }
            Command::BumpRevision { by } => Ok(self.bump_revision(*by, applied)),
            Command::Compact { revision } => self.compact(*revision, applied),
            Command::Attributed(_, command) => Ok(self.apply_one(command, applied)),
            Command::Premised(premise, command) if self.live.upholds(premise) => {
                Ok(self.apply_one(command, applied))
            }
            Command::Premised(..) => Err(Refusal::FALSE_PREMISE),
            Command::Identified(id, note, command) => {
                Ok(self.identified(*id, note, command, applied))
            }
            Command::History(command) => {
                let revision = self.live.scalars.revision;
                self.history.apply(command, revision, &mut applied.delta.history);
                Ok(Outcome::Done { revision })
            }
        };
        outcome.unwrap_or_else(Outcome::Refused)
    }

    fn object(
        &mut self,
        command: &ObjectCommand,
        applied: &mut ApplyResult,
    ) -> Result<Outcome, Refusal> {
        self.check_epoch(command.epoch)?;
        let live = self.live.get(&command.key).cloned();
        let lax = planted!(PreconditionIgnored) && planted_bugs::one_in(20);
        let mod_revision = live.as_ref().map(|entry| entry.mod_revision);
        match (command.expect, mod_revision) {
            (Expect::Absent, Some(mod_revision)) => return Err(Refusal::Exists { mod_revision }),
            (Expect::At(_), None) => return Err(Refusal::NotFound),
            (Expect::At(wanted), Some(mod_revision)) if wanted != mod_revision && !lax => {
                return Err(Refusal::Conflict { mod_revision });
            }
            _ => {}
        }
        let mut change = Change::at(self.live.scalars.revision + 1);
        match &command.action {
            Action::Put(payload) => {
                self.put(&mut change, command.key.clone(), payload.clone(), 0, live)?
            }
            Action::Delete => self.delete(&mut change, live.ok_or(Refusal::NotFound)?),
        }
        Ok(Outcome::Done { revision: self.commit(change, applied) })
    }

    fn objects(
        &mut self,
        commands: &[ObjectCommand],
        applied: &mut ApplyResult,
    ) -> Result<Outcome, Refusal> {
        let (before, events, records) =
            (self.live.clone(), applied.events.len(), applied.delta.records.len());
        let outcomes: Result<Vec<_>, _> =
            commands.iter().map(|command| self.object(command, applied)).collect();
        if outcomes.is_err() {
            self.live = before;
            applied.events.truncate(events);
            applied.delta.records.truncate(records);
        }
        outcomes?.into_iter().next().ok_or(Refusal::NotFound)
    }

    fn check_epoch(&self, epoch: Option<Epoch>) -> Result<(), Refusal> {
        let current = self.live.scalars.epoch;
        match epoch {
            Some(epoch) if epoch != current && !planted!(NoEpochFence) => {
                Err(Refusal::StaleEpoch { current })
            }
            _ => Ok(()),
        }
    }

    /// Writes a key whose live version is `previous`. A refusal changes nothing.
    fn put(
        &mut self,
        change: &mut Change,
        key: Bytes,
        payload: Payload,
        lease: i64,
        previous: Option<Arc<Entry>>,
    ) -> Result<(), Refusal> {
        let at = change.next_key();
        let record = VersionRecord {
            key,
            payload: Some(payload),
            create_revision: previous.as_ref().map_or(at.revision, |p| p.create_revision),
            version: previous.as_ref().map_or(1, |p| p.version + 1),
            lease,
            previous: previous.as_ref().map(|p| p.revision_key()),
        };
        // This covers a splice offset outside of the value too.
        let mut entry =
            Entry::from_record(at, &record, &*self.keyring).ok_or(Refusal::NotDecryptable)?;
        if let Some(previous) = &previous {
            // Indexes and views keep the key of the first version.
            entry.key = previous.key.clone();
        }
        let entry = self.siblings.share_and_weigh(entry);
        self.live.put(entry.clone());
        change.events.push(Event { revision: at.revision, entry, previous, deleted: false });
        change.records.push((at, record));
        Ok(())
    }

    fn delete(&mut self, change: &mut Change, live: Arc<Entry>) {
        let at = change.next_key();
        self.live.remove(&live.key);
        change.records.push((at, tombstone(&live)));
        change.events.push(Event::deletion(live, at));
    }

    /// Deletes live entries, which are in key order.
    fn delete_all(&mut self, change: &mut Change, entries: Vec<Arc<Entry>>) {
        let bytes =
            entries.iter().map(|entry| entry.key.len() + entry.value_len() + CHANGE_OVERHEAD_BYTES);
        self.deleted_bytes += bytes.sum::<usize>();
        // The history of objects needs their events. Beside Kubernetes, no range or lease has an
        // object.
        let has_objects = || entries.iter().any(|entry| entry.spliced().is_some());
        if entries.is_empty() || self.deleted_bytes <= DELETED_BYTES_MAX || has_objects() {
            entries.into_iter().for_each(|entry| self.delete(change, entry));
            return;
        }

        entries.iter().for_each(|entry| self.live.remove(&entry.key));
        let first = change.next_key();
        change.bulk_keys += entries.len();
        change.bulk_deletions.push(BulkDeletion { first, entries });
    }

    /// Commits a change and returns the store's revision. A change without records takes no
    /// revision.
    fn commit(&mut self, change: Change, applied: &mut ApplyResult) -> Revision {
        if change.next_key().sub > 0 {
            self.live.scalars.revision = change.revision;
            applied.events.extend(change.events);
            applied.delta.records.extend(change.records);
            applied.delta.bulk_deletions.extend(change.bulk_deletions);
        }
        self.live.scalars.revision
    }

    /// Undoes the writes of a command that is refused half-way.
    fn roll_back(&mut self, change: Change) {
        let revision = self.live.scalars.revision;
        for event in change.events.iter().rev() {
            self.live.undo(event);
        }
        // One revision changes a key once, so the order does not matter.
        self.live.put_all(change.bulk_deletions.into_iter().flat_map(|bulk| bulk.entries));
        self.live.scalars.revision = revision;
    }

    fn compact(
        &mut self,
        requested: Revision,
        applied: &mut ApplyResult,
    ) -> Result<Outcome, Refusal> {
        let off = planted!(CompactionAtDifferentPoints) && planted_bugs::one_in(3);
        let requested = requested.saturating_sub(Revision::from(off));
        let Scalars { compacted: floor, revision: current, .. } = self.live.scalars;
        if requested <= floor || requested > current {
            return Err(Refusal::BadCompaction { requested, floor, current });
        }
        self.live.scalars.compacted = requested;
        let from = applied.delta.compacted.map_or(floor, |(from, _)| from);
        applied.delta.compacted = Some((from, requested));
        Ok(Outcome::Compacted { revision: requested })
    }
}

/// The writes of one command so far.
struct Change {
    revision: Revision,
    events: Vec<Event>,
    records: Vec<(RevisionKey, VersionRecord)>,
    bulk_deletions: Vec<BulkDeletion>,
    /// The number of keys in `bulk_deletions`.
    bulk_keys: usize,
}

impl Change {
    fn at(revision: Revision) -> Self {
        Self {
            revision,
            events: Vec::new(),
            records: Vec::new(),
            bulk_deletions: Vec::new(),
            bulk_keys: 0,
        }
    }

    /// The storage key of the next write.
    fn next_key(&self) -> RevisionKey {
        let sub =
            u32::try_from(self.records.len() + self.bulk_keys).expect("a command of bounded size");
        RevisionKey { revision: self.revision, sub }
    }
}
