//! The recorder: the part of apply that turns events into changes of the history.

use planted_bugs::planted;

use super::rows::{self, Rows, Unreadable};
use super::{
    Change, ClockStep, Coverage, HistoryDelta, NamespaceIndex, Operation, Progress, Replaced,
    chain, has_heartbeats,
};
use crate::Revision;
use crate::command::{Attribution, HistoryCommand};
use crate::entry::Entry;
use crate::event::Event;

/// The history's time ignores steps back that are smaller than this: masters' clocks differ, and
/// proposals overtake each other. A larger step is a clock that was wrong, and must not stay in all
/// later changes.
const SKEW_MAX_MS: i64 = 60_000;

/// What a change counts for beside its texts: its numbers, and its share of the indexes.
const OVERHEAD_BYTES: usize = 128;

/// The index by namespace is written after changes of this size. A reader of a namespace's latest
/// changes looks at all of them.
const UNINDEXED_BYTES_MAX: u64 = 1 << 20;

/// All that history keeps in memory.
#[derive(Debug, Default)]
pub(crate) struct Recorder {
    coverage: Coverage,
    progress: Progress,
    /// Whether the coverage differs from the stored one.
    is_changed: bool,
    /// The rows that the stored index by namespace lacks.
    unindexed: NamespaceIndex,
    /// The value of [`Progress::bytes`] at which those rows are written.
    index_due_bytes: u64,
}

impl Recorder {
    /// Loads the recorder of a state at this revision.
    pub(crate) fn load(table: &mut dyn Rows, revision: Revision) -> Result<Self, Unreadable> {
        let (coverage, progress) = rows::marks(table)?;
        let mut recorder = Self { coverage, progress, ..Self::default() };

        let mut next = rows::first_unindexed(table)?;
        while let Some(change) = rows::change_from(table, next)? {
            recorder.unindexed.add(&change);
            next = change.revision + 1;
        }

        // The state is ahead of the history if an older build has applied entries to it.
        if recorder.coverage.is_on && progress.revision != revision {
            recorder.raise_floor(revision, None);
            recorder.coverage.has_gap = true;
        }
        Ok(recorder)
    }

    /// The coverage and the progress, as a change of an empty history.
    pub(crate) fn marks(&self) -> HistoryDelta {
        let coverage = Some(self.coverage.clone());
        HistoryDelta { coverage, progress: Some(self.progress), ..HistoryDelta::default() }
    }

    /// Records the events of one command.
    pub(crate) fn record(
        &mut self,
        attribution: Option<&Attribution>,
        events: &[Event],
        delta: &mut HistoryDelta,
    ) {
        if !self.coverage.is_on {
            return;
        }
        for (position, event) in events.iter().enumerate() {
            let is_object = event.entry.spliced().is_some();
            let is_heartbeat =
                attribution.is_some_and(|by| by.is_heartbeat) && has_heartbeats(&event.entry.key);
            if !is_object || is_heartbeat || self.coverage.floor_of(&event.entry.key).is_none() {
                continue;
            }
            if planted!(HistoryMissesWrite)
                && event.revision.is_multiple_of(20)
                && event.previous.is_none()
            {
                continue;
            }

            if let Some(attribution) = attribution {
                self.advance_time(attribution.time_ms, event.revision, delta);
            }
            let author = attribution.and_then(|by| by.authors.get(position).or(by.authors.last()));
            let (user, client) = author
                .map(|author| (author.user.clone(), author.client.clone()))
                .unwrap_or_default();
            let previous = event.previous.as_deref();
            let texts = event.entry.key.len() + user.len() + client.len();
            let change = Change {
                revision: event.revision,
                time_ms: self.progress.time_ms,
                bytes_before: self.progress.bytes,
                key: event.entry.key_bytes(),
                operation: match (previous, event.deleted) {
                    (None, _) => Operation::Create,
                    (Some(_), false) => Operation::Update,
                    (Some(_), true) => Operation::Delete,
                },
                user,
                client,
                previous: previous.map(Entry::revision_key),
            };

            let kept = if planted!(HistoryKeepsNewVersion) {
                previous.map(|_| &*event.entry)
            } else {
                previous
            };
            let written = (!event.deleted).then_some(&*event.entry);
            let replaced = kept.map_or(Replaced::Nothing, |kept| chain::keep(kept, written));

            let version_bytes = match &replaced {
                Replaced::Delta(delta) => delta.len(),
                Replaced::Whole(_) | Replaced::Nothing => {
                    previous.map_or(0, |entry| entry.value_len())
                }
            };
            self.progress.bytes += (OVERHEAD_BYTES + texts + version_bytes) as u64;
            self.unindexed.add(&change);
            delta.changes.push((change, replaced));
        }
    }

    /// Applies a command at the store's revision.
    pub(crate) fn apply(
        &mut self,
        command: &HistoryCommand,
        revision: Revision,
        delta: &mut HistoryDelta,
    ) {
        match command {
            HistoryCommand::Keep { time_ms, excluded } => {
                self.advance_time(*time_ms, revision + 1, delta);
                if !self.coverage.is_on {
                    self.coverage = Coverage { is_on: true, ..Coverage::default() };
                    self.raise_floor(revision, Some(self.progress.time_ms));
                }

                let before = std::mem::replace(&mut self.coverage.excluded, excluded.clone());
                let resumed = before.into_iter().filter(|prefix| !excluded.contains(prefix));
                self.coverage.resumed.extend(resumed.map(|prefix| (prefix, revision)));
                self.is_changed = true;
            }
            HistoryCommand::Stop => {
                self.coverage = Coverage::default();
                self.raise_floor(revision, None);
            }
            HistoryCommand::Prune { through, time_ms }
                if (self.coverage.floor..=revision).contains(through) =>
            {
                self.raise_floor(*through, Some(*time_ms));
                self.coverage.has_gap = false;
            }
            HistoryCommand::Prune { .. } => {}
            HistoryCommand::Purge { key, revisions } => {
                let kept = revisions
                    .iter()
                    .copied()
                    .filter(|at| *at > self.coverage.floor && *at <= revision);
                delta.purged.push((key.clone(), kept.collect()));
            }
        }
    }

    /// Ends a log entry.
    pub(crate) fn finish(&mut self, revision: Revision, delta: &mut HistoryDelta) {
        if self.is_changed || (self.coverage.is_on && self.progress.revision != revision) {
            self.progress.revision = revision;
            delta.progress = Some(self.progress);
            if self.progress.bytes >= self.index_due_bytes {
                delta.by_namespace = std::mem::take(&mut self.unindexed);
                delta.indexed = Some(revision);
                self.index_due_bytes = self.progress.bytes.saturating_add(UNINDEXED_BYTES_MAX);
            }
        }
        if std::mem::take(&mut self.is_changed) {
            delta.coverage = Some(self.coverage.clone());
        }
    }

    fn raise_floor(&mut self, floor: Revision, time_ms: Option<i64>) {
        self.coverage.floor = floor;
        self.coverage.floor_time_ms = time_ms;
        self.coverage.resumed.retain(|(_, revision)| *revision > floor);
        self.is_changed = true;
    }

    /// Sets the time of the changes from a revision on.
    fn advance_time(&mut self, time_ms: i64, revision: Revision, delta: &mut HistoryDelta) {
        let step_back_ms = self.progress.time_ms.saturating_sub(time_ms);
        if !(0..SKEW_MAX_MS).contains(&step_back_ms) {
            if time_ms < self.progress.time_ms {
                delta.clock_steps.push(ClockStep {
                    revision,
                    from_ms: self.progress.time_ms,
                    to_ms: time_ms,
                });
            }
            self.progress.time_ms = time_ms;
        }
        if self.coverage.floor_time_ms.is_none() {
            self.raise_floor(self.coverage.floor, Some(self.progress.time_ms));
        }
    }
}
