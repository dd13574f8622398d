//! Receipts: a transfer is applied at most once, however often it is sent, and each answer says
//! whether it was, and at which revision.

use std::collections::BTreeMap;

use raft_state::Revision;

use super::transfer_id;
use crate::checkers::checker::{Checker, CommittedEntry, CommittedLog};
use crate::common::client_history::{ClientHistory, TransferAnswer};

/// The revision of each transfer's receipt, which is the end of its transaction.
#[derive(Default)]
pub struct Receipts {
    applied: BTreeMap<String, Revision>,
}

impl Checker for Receipts {
    fn committed(&mut self, entry: &CommittedEntry<'_>, violations: &mut Vec<String>) {
        for event in &entry.applied.events {
            if let Some(id) = transfer_id(event)
                && let Some(first) = self.applied.insert(id.clone(), event.revision)
            {
                violations.push(format!(
                    "transfer {id} was applied at {first}, and at {}",
                    event.revision
                ));
            }
        }
    }

    fn end(&mut self, _log: &CommittedLog, history: &ClientHistory, violations: &mut Vec<String>) {
        for (id, answer) in &history.transfers {
            let applied = self.applied.get(id).copied();
            let expected = applied.map_or(TransferAnswer::Unmet, TransferAnswer::Applied);
            if *answer != expected {
                violations.push(format!("transfer {id} was answered {answer:?}, not {expected:?}"));
            }
        }
    }
}
