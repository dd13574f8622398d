//! The state machine: applies the commands of a log entry, and gives their outcomes, watch events
//! and the changes for the disk.
//!
//! Applying is total and deterministic. Every command has an outcome, a refused one changes no key,
//! and equal logs give equal states. So nothing here reads a clock, and nothing may panic on a
//! command: the entry is committed, and would stop every master at every start.

use std::sync::Arc;

use bytes::Bytes;
use planted_bugs::planted;

use crate::cluster_metadata::request_table::RequestTable;
use crate::command::{Action, Command, CommandId, Expect, ObjectCommand, SequencedCommand};
use crate::entry::{Entry, Siblings};
use crate::event::{CHANGE_OVERHEAD_BYTES, Event};
use crate::keyring::Keyring;
use crate::object_history::Recorder;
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
pub(crate) mod image;
mod leases;
mod load;
mod members;
pub(crate) mod precondition;
mod requests;
mod transaction;
mod txn;

/// The range deletions of one log entry build events and records up to this size at once, as a full
/// entry of puts does. Further deletions become [bulk deletions](BulkDeletion).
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
    unwritten: charges::UnwrittenCharges,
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
            unwritten: charges::UnwrittenCharges::default(),
            deleted_bytes: 0,
            responses: txn::ResponseBudget::default(),
            keyring,
        }
    }

    /// A snapshot for readers.
    pub fn snapshot(&self) -> Snapshot {
        let mut snapshot = self.live.clone();
        snapshot.requests = self.requests.by_key.clone();
        snapshot.request_position = self.requests.position();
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
            let outcome = self.apply_at_most_once(sequenced, &mut applied);
            applied.outcomes.push(outcome);
            // Its member no longer waits for the commands below this mark, so none is sent again.
            if let Some(mark) = self.window.forget(sequenced.id.boot, sequenced.low_water) {
                applied.delta.forgotten.push((sequenced.id.boot, mark));
            }
        }

        self.write_charges(&mut applied);
        self.index_versions(&applied.delta);
        self.count_bytes(&applied);
        applied.delta.scalars = self.live.scalars;
        self.history.finish(self.live.scalars.revision, &mut applied.delta.history);
        debug_assert!(applied.events.is_sorted_by_key(|event| event.revision));
        applied
    }

    /// Applies a command, or repeats its outcome if the log has had it before. That happens: a
    /// leader commits it and dies, and its member sends it again to the next leader.
    fn apply_at_most_once(
        &mut self,
        sequenced: &SequencedCommand,
        applied: &mut ApplyResult,
    ) -> Outcome {
        let SequencedCommand { id, command, .. } = sequenced;
        if let Some(known) = self.window.outcome(*id)
            && !planted!(RetryAppliedTwice)
        {
            return known;
        }

        if self.unwritten.concerns(command) {
            self.write_charges(applied);
        }
        let first_event = applied.events.len();
        let outcome = self.apply_one(command, applied);

        let attribution = match command {
            Command::Attributed(attribution, _) => Some(attribution),
            _ => None,
        };
        let events = &applied.events[first_event..];
        self.history.record(attribution, events, &mut applied.delta.history);
        self.unwritten.attribute(attribution, command);
        self.track_quota_conflicts(command.object_writes(), &outcome);

        let kept = outcome.without_responses();
        self.window.remember(*id, kept.clone());
        applied.delta.remembered.push((id.boot, id.sequence, kept));
        outcome
    }

    /// Updates the size of the live entries by the changes of one log entry.
    fn count_bytes(&mut self, applied: &ApplyResult) {
        for event in &applied.events {
            let added = if event.deleted { 0 } else { entry_bytes(&event.entry) };
            let removed = event.previous.as_deref().map_or(0, entry_bytes);
            self.entry_bytes = (self.entry_bytes + added).saturating_sub(removed);
        }
        for entry in applied.delta.bulk_deletions.iter().flat_map(|bulk| &bulk.entries) {
            self.entry_bytes = self.entry_bytes.saturating_sub(entry_bytes(entry));
        }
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
            Command::Object(command) => self.apply_object(command, applied),
            Command::Objects(commands) => self.apply_objects(commands, applied),
            Command::Charged(command, charges) => self.apply_charged(command, charges, applied),
            Command::EtcdTxn(txn) => self.apply_txn(txn, applied),
            Command::Transaction(transaction) => self.apply_transaction(transaction, applied),
            // Stored logs may hold this refused command, and a replay must refuse it too.
            Command::LeaseGrant { id, .. } if *id < 0 => Err(Refusal::BadLease),
            Command::LeaseGrant { id, ttl_s } | Command::LeaseGrantSigned { id, ttl_s } => {
                self.grant_lease(*id, *ttl_s, applied)
            }
            Command::LeaseRevoke { id } => self.revoke_lease(*id, applied),
            Command::OpenLeaseEpoch { .. } => {
                self.live.scalars.lease_epoch += 1;
                Ok(Outcome::LeaseEpochOpened { epoch: self.live.scalars.lease_epoch })
            }
            Command::LeaseExpire { id, grant, epoch } => {
                self.expire_lease(*id, *grant, *epoch, applied)
            }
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
            Command::Conditional(precondition, command) if self.live.upholds(precondition) => {
                Ok(self.apply_one(command, applied))
            }
            Command::Conditional(..) => Err(Refusal::PRECONDITION_FAILED),
            Command::IdentifiedSince(id, since, ..)
                if self.requests.may_have_forgotten(id, *since) =>
            {
                Err(Refusal::OutcomeUnknown)
            }
            Command::Identified(id, note, command)
            | Command::IdentifiedSince(id, _, note, command) => {
                Ok(self.apply_identified(*id, note, command, applied))
            }
            Command::History(command) => {
                let revision = self.live.scalars.revision;
                self.history.apply(command, revision, &mut applied.delta.history);
                Ok(Outcome::Done { revision })
            }
        };
        outcome.unwrap_or_else(Outcome::Refused)
    }

    /// Writes or deletes one object, in a revision of its own.
    fn apply_object(
        &mut self,
        command: &ObjectCommand,
        applied: &mut ApplyResult,
    ) -> Result<Outcome, Refusal> {
        self.write_object(command, 0, applied)
    }

    /// As [`Self::apply_object`], in a transaction that takes `remaining` more revisions.
    fn write_object(
        &mut self,
        command: &ObjectCommand,
        remaining: u16,
        applied: &mut ApplyResult,
    ) -> Result<Outcome, Refusal> {
        self.check_epoch(command.epoch)?;
        let live = self.live.get(&command.key).cloned();
        command.expect.check(live.as_deref())?;

        let mut change = Change { remaining, ..Change::at(self.live.scalars.revision + 1) };
        match &command.action {
            Action::Put(payload) => {
                self.put(&mut change, command.key.clone(), payload.clone(), 0, live)?
            }
            Action::Delete => self.delete(&mut change, live.ok_or(Refusal::NotFound)?),
        }
        Ok(Outcome::Done { revision: self.commit(change, applied) })
    }

    /// Writes several objects, all or none. Returns the outcome of the first write.
    fn apply_objects(
        &mut self,
        commands: &[ObjectCommand],
        applied: &mut ApplyResult,
    ) -> Result<Outcome, Refusal> {
        let outcomes: Vec<_> = self.all_or_nothing(applied, |state, applied| {
            commands.iter().map(|command| state.apply_object(command, applied)).collect()
        })?;
        outcomes.into_iter().next().ok_or(Refusal::NotFound)
    }

    /// Undoes the writes of objects that `write` has committed, if it is refused.
    fn all_or_nothing<T>(
        &mut self,
        applied: &mut ApplyResult,
        write: impl FnOnce(&mut Self, &mut ApplyResult) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        // The clone is cheap, because it shares the tree.
        let live_before = self.live.clone();
        let events_before = applied.events.len();
        let records_before = applied.delta.records.len();

        let result = write(self, applied);
        if result.is_err() {
            self.live = live_before;
            applied.events.truncate(events_before);
            applied.delta.records.truncate(records_before);
        }
        result
    }

    /// Refuses the controllers of a deposed leader. Otherwise: a leader decides to create a pod and
    /// is paused, its successor creates one, and the first one's write arrives afterwards.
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
        // `from_record` also fails for a splice offset outside of the value.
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
        if change.len() > 0 {
            debug_assert_eq!(change.revision, self.live.scalars.revision + 1);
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
        // Several compactions of one entry reach the disk as one.
        let from = applied.delta.compacted.map_or(floor, |(from, _)| from);
        applied.delta.compacted = Some((from, requested));
        Ok(Outcome::Compacted { revision: requested })
    }
}

impl Expect {
    /// The compare of a compare-and-swap. Apply runs it in log order, because a master decides on a
    /// state that may be old: two clients read revision 5, and both write.
    ///
    /// # Errors
    /// When the key's live entry is not the expected one.
    pub fn check(self, live: Option<&Entry>) -> Result<(), Refusal> {
        let is_ignored = planted!(PreconditionIgnored) && planted_bugs::one_in(20);
        match (self, live.map(|entry| entry.mod_revision)) {
            (Expect::Absent, Some(mod_revision)) => Err(Refusal::Exists { mod_revision }),
            (Expect::At(_), None) => Err(Refusal::NotFound),
            (Expect::At(wanted), Some(mod_revision)) if wanted != mod_revision && !is_ignored => {
                Err(Refusal::Conflict { mod_revision })
            }
            (Expect::Absent, None) | (Expect::At(_), Some(_)) | (Expect::Any, _) => Ok(()),
        }
    }
}

/// The writes of one command so far.
struct Change {
    revision: Revision,
    /// The revisions that its transaction takes after this one. If there are any, it has one write.
    remaining: u16,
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
            remaining: 0,
            events: Vec::new(),
            records: Vec::new(),
            bulk_deletions: Vec::new(),
            bulk_keys: 0,
        }
    }

    fn len(&self) -> usize {
        self.records.len() + self.bulk_keys
    }

    /// The storage key of the next write.
    fn next_key(&self) -> RevisionKey {
        if self.remaining > 0 {
            return RevisionKey::before_end(self.revision, self.remaining);
        }
        let sub = u32::try_from(self.len()).expect("a command of bounded size");
        RevisionKey { revision: self.revision, sub }
    }
}
