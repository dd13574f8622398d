//! Fencing: a transfer is applied only while its writer holds the lock.

use super::transfer_id;
use crate::checkers::checker::{Checker, CommittedEntry};
use crate::workloads::ledger::LOCK;

/// The lease of the lock's holder, by the log.
#[derive(Default)]
pub struct Fencing {
    holder: Option<i64>,
}

impl Checker for Fencing {
    fn committed(&mut self, entry: &CommittedEntry<'_>, violations: &mut Vec<String>) {
        for event in &entry.applied.events {
            if *event.entry.key == *LOCK.as_bytes() {
                self.holder = (!event.deleted).then_some(event.entry.lease);
            }
            if let Some(id) = transfer_id(event)
                && !self.holder.is_some_and(|lease| id.starts_with(&format!("{lease}-")))
            {
                violations.push(format!(
                    "transfer {id} took revision {} while the lock had the lease {:?}",
                    event.revision, self.holder
                ));
            }
        }
    }
}
