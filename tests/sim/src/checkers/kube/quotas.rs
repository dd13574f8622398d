//! Quotas: a namespace never has more pods than its quota allows.

use std::collections::BTreeSet;

use crate::checkers::checker::{Checker, CommittedEntry};
use crate::workloads::quotas::{PODS_MAX, SCENARIO};
use crate::workloads::scenario::PODS;

/// The names of the pods.
#[derive(Default)]
pub struct Quotas(BTreeSet<String>);

impl Checker for Quotas {
    fn committed(&mut self, entry: &CommittedEntry<'_>, violations: &mut Vec<String>) {
        for event in &entry.applied.events {
            let Some(pod) = SCENARIO.object(PODS, event) else { continue };
            if event.deleted {
                self.0.remove(&pod.metadata.name);
            } else if self.0.insert(pod.metadata.name) && self.0.len() > PODS_MAX {
                violations.push(format!(
                    "at revision {}: {:?} exceed a quota of {PODS_MAX}",
                    event.revision, self.0
                ));
            }
        }
    }
}
