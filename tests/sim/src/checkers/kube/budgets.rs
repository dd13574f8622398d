//! Disruption budgets: no eviction of an available pod leaves fewer than `minAvailable`.

use std::collections::BTreeSet;

use crate::checkers::checker::{Checker, CommittedEntry};
use crate::workloads::evictions::{AVAILABLE_MIN, SCENARIO};
use crate::workloads::scenario::PODS;

/// The names of the available pods.
#[derive(Default)]
pub struct Budgets(BTreeSet<String>);

impl Checker for Budgets {
    fn committed(&mut self, entry: &CommittedEntry<'_>, violations: &mut Vec<String>) {
        for event in &entry.applied.events {
            let Some(pod) = SCENARIO.object(PODS, event) else { continue };
            let (name, is_evicted) = (&pod.metadata.name, event.deleted || !pod.is_alive());
            if pod.is_available() && !is_evicted {
                self.0.insert(name.clone());
            } else if self.0.remove(name) && is_evicted && self.0.len() < AVAILABLE_MIN {
                violations.push(format!(
                    "at revision {}: {name} was evicted, and {:?} are left",
                    event.revision, self.0
                ));
            }
        }
    }
}
