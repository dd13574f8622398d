//! StatefulSets: an ordinal has at most one pod, and that pod mounts the ordinal's claim.

use std::collections::BTreeMap;

use crate::checkers::checker::{Checker, CommittedEntry};
use crate::kube::objects;
use crate::workloads::scenario::PODS;
use crate::workloads::stateful_sets::SCENARIO;

/// The UID of each ordinal's pod.
#[derive(Default)]
pub struct Ordinals(BTreeMap<String, String>);

impl Checker for Ordinals {
    fn committed(&mut self, entry: &CommittedEntry<'_>, violations: &mut Vec<String>) {
        for event in &entry.applied.events {
            let Some(pod) = SCENARIO.object(PODS, event) else { continue };
            let objects::Meta { name, uid, labels, .. } = pod.metadata;
            let claim = &pod.spec["volumes"][0]["persistentVolumeClaim"]["claimName"];
            if *claim != format!("data-db-{}", labels.ordinal).as_str() {
                violations.push(format!("at revision {}: {name} mounts {claim}", event.revision));
            }
            if event.deleted {
                self.0.remove(&labels.ordinal);
            } else if self.0.insert(labels.ordinal, uid.clone()).is_some_and(|other| other != uid) {
                violations.push(format!(
                    "at revision {}: {name} is the second pod of its ordinal",
                    event.revision
                ));
            }
        }
    }
}
