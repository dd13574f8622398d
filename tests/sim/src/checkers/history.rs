//! The history of objects: every member lists each write of an object once, with its author. Reads
//! of the past are recorded as reads at an exact revision, and so are held to the same states as
//! what clients saw at the time.

use std::collections::BTreeMap;

use raft_state::object_history::Operation;
use raft_state::{Command, Event, Outcome};

use super::checker::{Checker, CommittedLog};
use crate::common::client_history::ClientHistory;

/// Compares the clients' lists of changes with the log, and with the acknowledged writes.
#[derive(Default)]
pub struct History;

impl Checker for History {
    fn end(&mut self, log: &CommittedLog, history: &ClientHistory, violations: &mut Vec<String>) {
        let attributed =
            history.writes.iter().filter_map(|write| match (&write.outcome, &write.command) {
                (Some(Outcome::Done { revision }), Command::Attributed(by, _)) => {
                    Some((*revision, &by.authors.first()?.user))
                }
                _ => None,
            });
        let users: BTreeMap<_, _> = attributed.collect();
        for list in &history.change_lists {
            let events =
                log.events.range(list.after + 1..list.until + 1).flat_map(|(_, events)| events);
            let objects = events.filter(|event| event.entry.spliced().is_some());
            let expected: Vec<_> = objects
                .map(|event| (event.revision, &event.entry.key[..], operation(event)))
                .collect();
            let found: Vec<_> = list
                .changes
                .iter()
                .map(|change| (change.revision, &change.key[..], change.operation))
                .collect();
            if found != expected {
                violations.push(format!(
                    "the history after revision {} has {found:?}, not {expected:?}",
                    list.after
                ));
            }
            for change in &list.changes {
                if let Some(user) =
                    users.get(&change.revision).filter(|user| ***user != change.user)
                {
                    violations.push(format!(
                        "{user} wrote revision {}, not {:?}",
                        change.revision, change.user
                    ));
                }
            }
        }
    }
}

fn operation(event: &Event) -> Operation {
    match event.previous {
        None => Operation::Create,
        Some(_) if event.deleted => Operation::Delete,
        Some(_) => Operation::Update,
    }
}
