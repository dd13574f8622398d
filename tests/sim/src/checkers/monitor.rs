//! The monitor of a world: it sees everything that members apply and that clients are answered, and
//! runs the checkers on it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use raft_state::{ApplyResult, SequencedCommand, Snapshot};

use super::checker::{Checker, CommittedEntry, CommittedLog};
use crate::common::client_history::ClientHistory;
use crate::common::log_id::LogId;
use crate::common::tasks::ProcessId;

/// A property that does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The property's name.
    pub property: &'static str,
    /// When it was noticed, microseconds.
    pub at_us: u64,
    /// How it fails.
    pub text: String,
}

/// Runs the checkers, and collects their findings.
pub struct Monitor {
    /// The time.
    pub now_us: u64,
    log: CommittedLog,
    history: Arc<Mutex<ClientHistory>>,
    checkers: Vec<(&'static str, Box<dyn Checker>)>,
    findings: Vec<Finding>,
    leaders: BTreeMap<u64, u64>,
    hash: u64,
}

impl Monitor {
    /// A monitor with all checkers, for a world that begins.
    pub fn new() -> Self {
        Self {
            now_us: 0,
            log: CommittedLog { revision: 1, ..CommittedLog::default() },
            history: Arc::default(),
            checkers: super::ALL
                .iter()
                .map(|property| (property.name, (property.make)()))
                .collect(),
            findings: Vec::new(),
            leaders: BTreeMap::new(),
            hash: 0,
        }
    }

    /// The history in which clients record their calls.
    pub fn history(&self) -> Arc<Mutex<ClientHistory>> {
        self.history.clone()
    }

    /// All findings so far.
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// Whether there is a finding: then the world need not go on.
    pub fn has_findings(&self) -> bool {
        !self.findings.is_empty()
    }

    /// A hash over all states that were committed.
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// All that was committed so far.
    pub fn log(&self) -> &CommittedLog {
        &self.log
    }

    /// Adds a finding that no checker makes.
    pub fn report(&mut self, process: ProcessId, property: &'static str, text: String) {
        let text = format!("m{} (start {}): {text}", process.0, process.1);
        self.findings.push(Finding { property, at_us: self.now_us, text });
    }

    fn run_checkers(&mut self, mut check: impl FnMut(&mut dyn Checker, &mut Vec<String>)) {
        let mut texts = Vec::new();
        for (property, checker) in &mut self.checkers {
            check(&mut **checker, &mut texts);
            if !texts.is_empty() {
                let at_us = self.now_us;
                self.findings.extend(texts.drain(..).map(|text| Finding { property, at_us, text }));
            }
        }
    }

    /// A member leads in a term.
    pub fn leads(&mut self, id: u64, term: u64) {
        let first = *self.leaders.entry(term).or_insert(id);
        if first != id {
            self.report(
                (id, 0),
                "a term has one leader",
                format!("m{first} leads term {term} too"),
            );
        }
    }

    /// A member applied an entry.
    pub fn applied(
        &mut self,
        process: ProcessId,
        at: LogId,
        commands: &[SequencedCommand],
        applied: &ApplyResult,
        after: &Snapshot,
    ) {
        self.run_checkers(|checker, violations| {
            checker.replica(process, at, Some(applied), after, violations)
        });
        if at.index != self.log.index + 1 {
            return;
        }
        self.log.index = at.index;
        let entry = CommittedEntry {
            at_us: self.now_us,
            index: at.index,
            commands,
            applied,
            snapshot: after,
        };
        self.run_checkers(|checker, violations| checker.committed(&entry, violations));
        for event in &applied.events {
            let (revision, at_us, deleted) = (event.revision, self.now_us, event.deleted);
            tracing::debug!(target: "committed", revision, at_us, deleted, "{}", String::from_utf8_lossy(&event.entry.value()));
            self.log.events.entry(event.revision).or_default().push(event.clone());
        }
        self.log.revision = after.revision();
        self.log.floor = after.compacted();
        let hash = u64::try_from(after.hash() & u128::from(u64::MAX)).unwrap_or(0);
        self.hash = (self.hash.rotate_left(7) ^ hash ^ after.revision())
            .wrapping_mul(0x2545_f491_4f6c_dd1d);
    }

    /// A member loaded a whole state: from a snapshot, or from its disk at a start.
    pub fn loaded(&mut self, process: ProcessId, at: LogId, snapshot: &Snapshot) {
        self.run_checkers(|checker, violations| {
            checker.replica(process, at, None, snapshot, violations)
        });
    }

    /// The world has ended: the clients' history is checked.
    pub fn end(&mut self) {
        let history = self.history.clone();
        let history = history.lock().unwrap_or_else(PoisonError::into_inner);
        let log = std::mem::take(&mut self.log);
        self.run_checkers(|checker, violations| checker.end(&log, &history, violations));
        self.log = log;
    }
}

impl Default for Monitor {
    fn default() -> Self {
        Self::new()
    }
}
