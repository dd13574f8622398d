//! What a checker is, and what it sees.

use std::collections::BTreeMap;

use raft_state::{ApplyResult, Charge, Command, Event, Revision, SequencedCommand, Snapshot};

use crate::common::client_history::ClientHistory;
use crate::common::log_id::LogId;
use crate::common::tasks::ProcessId;

/// Checks one property. Every method adds a sentence to `violations` for each way in which the
/// property fails.
pub trait Checker: Send {
    /// A member applied an entry, or loaded a whole state (then there is no `applied`).
    fn replica(
        &mut self,
        _process: ProcessId,
        _at: LogId,
        _applied: Option<&ApplyResult>,
        _after: &Snapshot,
        _violations: &mut Vec<String>,
    ) {
    }

    /// An entry was applied for the first time in the world.
    fn committed(&mut self, _entry: &CommittedEntry<'_>, _violations: &mut Vec<String>) {}

    /// The world has ended.
    fn end(
        &mut self,
        _log: &CommittedLog,
        _history: &ClientHistory,
        _violations: &mut Vec<String>,
    ) {
    }
}

/// An entry as the first member applied it: what all members must agree on.
pub struct CommittedEntry<'a> {
    /// When it was applied, microseconds.
    pub at_us: u64,
    /// Its log index.
    pub index: u64,
    /// Its commands.
    pub commands: &'a [SequencedCommand],
    /// Their outcomes and events.
    pub applied: &'a ApplyResult,
    /// The state after it.
    pub snapshot: &'a Snapshot,
}

/// A command without its authors, but with its precondition.
pub fn without_authors(command: &Command) -> &Command {
    match command {
        Command::Attributed(_, command) => command,
        other => other,
    }
}

/// The charges of a command. Their quotas are written later in its entry.
pub fn charges(command: &Command) -> &[Charge] {
    match command.unattributed() {
        Command::Charged(_, charges) => charges,
        _ => &[],
    }
}

/// All that was committed in a world.
#[derive(Default)]
pub struct CommittedLog {
    /// Every event by revision, as it was first published.
    pub events: BTreeMap<Revision, Vec<Event>>,
    /// The highest revision.
    pub revision: Revision,
    /// The highest compaction floor.
    pub floor: Revision,
    /// The last log index applied.
    pub index: u64,
}
