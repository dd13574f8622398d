//! Epochs: a command that carries an epoch takes effect only while that epoch is the current one.

use std::collections::BTreeSet;

use raft_state::{Command, CommandId, Epoch, Outcome};

use super::checker::{Checker, CommittedEntry};

/// The current epoch, by the log.
#[derive(Default)]
pub struct Epochs {
    current: Epoch,
    seen: BTreeSet<CommandId>,
}

impl Checker for Epochs {
    fn committed(&mut self, entry: &CommittedEntry<'_>, violations: &mut Vec<String>) {
        for (stamped, outcome) in entry.commands.iter().zip(&entry.applied.outcomes) {
            if !self.seen.insert(stamped.id) {
                continue;
            }
            match (&stamped.command, outcome) {
                (Command::OpenEpoch { .. }, Outcome::EpochOpened { epoch, .. }) => {
                    if *epoch <= self.current {
                        violations
                            .push(format!("epoch {epoch} opened after epoch {}", self.current));
                    }
                    self.current = *epoch;
                }
                (command, Outcome::Done { revision }) => {
                    if let Some(epoch) = command
                        .object_writes()
                        .iter()
                        .filter_map(|write| write.epoch)
                        .find(|epoch| *epoch != self.current)
                    {
                        let current = self.current;
                        violations.push(format!(
                            "a command of epoch {epoch} took revision {revision} in epoch {current}"
                        ));
                    }
                }
                _ => {}
            }
        }
    }
}
