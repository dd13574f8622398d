//! Replicas: at equal log indexes all members have equal states, whether they applied the log,
//! loaded their disk or installed a snapshot.

use std::collections::BTreeMap;

use raft_state::{ApplyResult, Event, Outcome, Snapshot};
use xxhash_rust::xxh3::Xxh3;

use super::checker::Checker;
use crate::common::log_id::LogId;
use crate::common::tasks::ProcessId;

/// What identifies a state.
#[derive(Clone, Debug, PartialEq, Eq)]
struct StateSummary {
    id: LogId,
    revision: u64,
    epoch: u64,
    compacted: u64,
    hash: u128,
}

/// The results of applying an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
struct EntryResult {
    outcomes: Vec<Outcome>,
    events: u64,
}

/// The first state and result seen at each log index, and the process that had it.
#[derive(Default)]
pub struct Replicas {
    states: BTreeMap<u64, (ProcessId, StateSummary)>,
    results: BTreeMap<u64, (ProcessId, EntryResult)>,
}

fn digest(events: &[Event]) -> u64 {
    let mut hasher = Xxh3::new();
    for event in events {
        hasher.update(&event.revision.to_le_bytes());
        hasher.update(&event.entry.key);
        hasher.update(&event.entry.value());
        hasher.update(&[u8::from(event.deleted)]);
        hasher.update(
            &event.previous.as_ref().map_or(0, |previous| previous.mod_revision).to_le_bytes(),
        );
    }
    hasher.digest()
}

impl Checker for Replicas {
    fn replica(
        &mut self,
        process: ProcessId,
        at: LogId,
        applied: Option<&ApplyResult>,
        after: &Snapshot,
        violations: &mut Vec<String>,
    ) {
        let summary = StateSummary {
            id: at,
            revision: after.revision(),
            epoch: after.epoch(),
            compacted: after.compacted(),
            hash: after.hash(),
        };
        let (first, known) =
            self.states.entry(at.index).or_insert_with(|| (process, summary.clone()));
        if *known != summary {
            violations.push(format!(
                "at index {} m{} has {known:?}, m{} has {summary:?}",
                at.index, first.0, process.0
            ));
        }
        let Some(applied) = applied else { return };
        let result =
            EntryResult { outcomes: applied.outcomes.clone(), events: digest(&applied.events) };
        let (first, known) =
            self.results.entry(at.index).or_insert_with(|| (process, result.clone()));
        if *known != result {
            violations.push(format!(
                "entry {} came to {known:?} at m{}, to {result:?} at m{}",
                at.index, first.0, process.0
            ));
        }
    }
}
