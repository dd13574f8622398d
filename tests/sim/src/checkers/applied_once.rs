//! Exactly once: a command takes effect once, however often it is in the log.

use std::collections::BTreeMap;

use raft_state::{Command, CommandId, Outcome};

use super::checker::{Checker, CommittedEntry, charges};

/// The first outcome of each command id.
#[derive(Default)]
pub struct AppliedOnce {
    seen: BTreeMap<CommandId, Outcome>,
}

impl Checker for AppliedOnce {
    fn committed(&mut self, entry: &CommittedEntry<'_>, violations: &mut Vec<String>) {
        let (mut effects, mut possible) = (0, 0);
        for (stamped, outcome) in entry.commands.iter().zip(&entry.applied.outcomes) {
            let first = self.seen.get(&stamped.id);
            let unknown = *outcome == Outcome::Refused(raft_state::Refusal::OutcomeUnknown);
            match first {
                None => {
                    effects += usize::from(
                        matches!(outcome, Outcome::Done { .. })
                            && !matches!(stamped.command, Command::History(_)),
                    ) * stamped.command.object_writes().len().max(1);
                    possible += usize::from(matches!(outcome, Outcome::Done { .. }))
                        * charges(&stamped.command).len();
                    possible += usize::from(matches!(
                        outcome,
                        Outcome::Txn { .. } | Outcome::LeaseEnded { .. }
                    ));
                    if matches!(outcome, Outcome::Txn { succeeded: true, .. }) {
                        effects += stamped.command.object_writes().len();
                    }
                    self.seen.insert(stamped.id, outcome.clone());
                }
                Some(first) if first == outcome || unknown => {}
                Some(first) => violations
                    .push(format!("{:?} came to {first:?}, then to {outcome:?}", stamped.id)),
            }
        }
        let mut revisions: Vec<u64> =
            entry.applied.events.iter().map(|event| event.revision).collect();
        revisions.dedup();
        if revisions.len() < effects || revisions.len() > effects + possible {
            let (index, taken) = (entry.index, revisions.len());
            violations.push(format!(
                "entry {index} has {effects} to {} new commands with an effect, {taken} revisions",
                effects + possible
            ));
        }
    }
}
