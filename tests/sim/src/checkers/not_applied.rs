//! Refused writes: a write that a client was told was not applied is not applied later either, for
//! the client may have sent it again.

use std::collections::BTreeSet;

use bytes::Bytes;
use raft_state::{Action, Command, Payload};

use super::checker::{Checker, CommittedLog, without_authors};
use crate::common::client_history::{ClientHistory, Write};

/// Looks for refused writes in the log.
#[derive(Default)]
pub struct NotApplied;

impl Checker for NotApplied {
    fn end(&mut self, log: &CommittedLog, history: &ClientHistory, violations: &mut Vec<String>) {
        // Clients write no value twice.
        let refused: BTreeSet<&Bytes> =
            history.writes.iter().filter(|write| write.not_applied).filter_map(value).collect();
        if refused.is_empty() {
            return;
        }
        for event in log.events.values().flatten().filter(|event| !event.deleted) {
            if let Some(value) = refused.iter().find(|value| event.entry.same_as(value)) {
                let key = String::from_utf8_lossy(&event.entry.key);
                let value = String::from_utf8_lossy(value);
                violations.push(format!(
                    "{key} became {value} at {}, though its writer was told otherwise",
                    event.revision
                ));
            }
        }
    }
}

fn value(write: &Write) -> Option<&Bytes> {
    match without_authors(&write.command) {
        Command::Object(command) => match &command.action {
            Action::Put(Payload::Object { json, .. }) => Some(json),
            _ => None,
        },
        _ => None,
    }
}
