//! Preconditions: an object command succeeds exactly when its expectation holds, by a model of keys
//! and revisions.

use std::collections::BTreeMap;
use std::collections::BTreeSet;

use bytes::Bytes;
use raft_state::{
    Action, Command, CommandId, Event, Expect, ObjectCommand, Outcome, Refusal, Revision,
};

use super::checker::{Checker, CommittedEntry, charges, without_authors};

/// The live keys and their revisions.
#[derive(Default)]
pub struct Refusals {
    live: BTreeMap<Bytes, Revision>,
    seen: BTreeSet<CommandId>,
    /// The quotas with charges that no event has shown yet.
    charged: BTreeSet<Bytes>,
}

impl Refusals {
    fn expected(&self, command: &ObjectCommand) -> Option<Refusal> {
        match (command.expect, self.live.get(&command.key).copied(), &command.action) {
            (Expect::Absent, Some(mod_revision), _) => Some(Refusal::Exists { mod_revision }),
            (Expect::At(_), None, _) | (_, None, Action::Delete) => Some(Refusal::NotFound),
            (Expect::At(at), Some(mod_revision), _) if at != mod_revision => {
                Some(Refusal::Conflict { mod_revision })
            }
            _ => None,
        }
    }
}

impl Checker for Refusals {
    fn committed(&mut self, entry: &CommittedEntry<'_>, violations: &mut Vec<String>) {
        let mut events = entry.applied.events.iter().peekable();
        for (stamped, outcome) in entry.commands.iter().zip(&entry.applied.outcomes) {
            if !self.seen.insert(stamped.id) {
                continue;
            }
            let (writes, charges) = (stamped.command.object_writes(), charges(&stamped.command));
            while writes.iter().any(|write| self.charged.contains(&write.key))
                && let Some(event) = events.next()
            {
                self.record(event);
            }
            let is_by_quota =
                matches!(outcome, Outcome::Refused(Refusal::Conflict { .. } | Refusal::NotFound));
            let is_by_precondition = matches!(
                (without_authors(&stamped.command), outcome),
                (Command::Conditional(..), Outcome::Refused(Refusal::PRECONDITION_FAILED))
            );
            // Its conditions, its request id and other objects can keep a transaction from being done.
            let is_undone_transaction =
                matches!(stamped.command.unattributed(), Command::Transaction(_))
                    && !matches!(outcome, Outcome::Txn { succeeded: true, .. });
            let is_excused = is_by_precondition || is_undone_transaction;
            if !writes.is_empty() && !is_excused && (charges.is_empty() || !is_by_quota) {
                self.check(writes, outcome, violations);
            }
            let revision = match outcome {
                Outcome::Done { revision } => *revision + writes.len().saturating_sub(1) as u64,
                Outcome::Txn { revision, .. } | Outcome::LeaseEnded { revision, .. } => *revision,
                _ => continue,
            };
            while let Some(event) = events.next_if(|event| event.revision <= revision) {
                self.record(event);
            }
            self.charged.extend(charges.iter().map(|charge| charge.key.clone()));
        }
        events.for_each(|event| self.record(event));
        while let Some(quota) = self.charged.pop_first() {
            violations.push(format!(
                "entry {} has charged {quota:?}, and has not written it",
                entry.index
            ));
        }
    }
}

impl Refusals {
    fn record(&mut self, event: &Event) {
        self.charged.remove(&event.entry.key[..]);
        match event.deleted {
            true => self.live.remove(&event.entry.key[..]),
            false => self.live.insert(event.entry.key_bytes(), event.revision),
        };
    }

    fn check(&self, writes: &[ObjectCommand], outcome: &Outcome, violations: &mut Vec<String>) {
        let expected = writes.iter().find_map(|write| self.expected(write));
        let stale = matches!(
            outcome,
            Outcome::Refused(Refusal::StaleEpoch { .. } | Refusal::OutcomeUnknown)
        );
        let fits = match (&expected, outcome) {
            (None, Outcome::Done { .. } | Outcome::Txn { .. }) => true,
            (Some(expected), Outcome::Refused(refusal)) => expected == refusal || stale,
            _ => stale,
        };
        if !fits {
            violations.push(format!(
                "{writes:?} came to {outcome:?}, expected was {expected:?} (none: done)"
            ));
        }
    }
}
