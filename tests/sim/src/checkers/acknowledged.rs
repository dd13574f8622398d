//! Acknowledged writes: each is in the log, at the revision that its client was told, above every
//! revision that any client knew of when the write was sent.

use raft_state::{Action, Command, ObjectCommand, Outcome, Payload, Revision};

use super::checker::{Checker, CommittedLog};
use crate::common::client_history::{ClientHistory, Write};

/// Compares the clients' writes with the log.
#[derive(Default)]
pub struct Acknowledged;

impl Checker for Acknowledged {
    fn end(&mut self, log: &CommittedLog, history: &ClientHistory, violations: &mut Vec<String>) {
        for write in &history.writes {
            match (&write.outcome, write.command.unattributed()) {
                (Some(Outcome::Done { revision }), Command::Object(command)) => {
                    check_object(log, write, command, *revision, violations);
                }
                (
                    Some(Outcome::Txn { revision, .. } | Outcome::LeaseEnded { revision, .. }),
                    command,
                ) if *revision < write.floor => {
                    violations.push(format!(
                        "{command:?} was done at {revision}, though {} was known",
                        write.floor
                    ));
                }
                (Some(Outcome::EpochOpened { epoch, revision }), _) if *revision < write.floor => {
                    violations.push(format!(
                        "epoch {epoch} opened at {revision}, though {} was known",
                        write.floor
                    ));
                }
                _ => {}
            }
        }
    }
}

fn check_object(
    log: &CommittedLog,
    write: &Write,
    command: &ObjectCommand,
    revision: Revision,
    violations: &mut Vec<String>,
) {
    let key = String::from_utf8_lossy(&command.key);
    if revision <= write.floor {
        violations.push(format!(
            "a write of {key} took revision {revision}, though {} was known",
            write.floor
        ));
    }
    let events = log.events.get(&revision).map_or(&[][..], Vec::as_slice);
    let kept = events.iter().any(|event| {
        let same = match &command.action {
            Action::Delete => event.deleted,
            Action::Put(Payload::Object { json, .. } | Payload::Opaque(json)) => {
                event.entry.same_as(json)
            }
            Action::Put(_) => true,
        };
        *event.entry.key == *command.key && same
    });
    if !kept {
        violations.push(format!(
            "a write of {key} was acknowledged at revision {revision}; there is {events:?}"
        ));
    }
}
