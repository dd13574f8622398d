//! Adopted pods: a ReplicaSet counts each pod that it adopts once, and deletes none that it needs.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::checkers::checker::{Checker, CommittedEntry};
use crate::kube::objects::{self, PODS};
use crate::workloads::deployments::{ADOPTER, ADOPTER_SIZE};

/// The ReplicaSet's pods, and whether each is alive.
#[derive(Default)]
pub struct ReplicaSet {
    pods: BTreeMap<Bytes, bool>,
}

impl Checker for ReplicaSet {
    fn committed(&mut self, entry: &CommittedEntry<'_>, violations: &mut Vec<String>) {
        for event in &entry.applied.events {
            let Some(pod) =
                objects::object(event, PODS).filter(|pod| pod.metadata.labels.app == ADOPTER)
            else {
                continue;
            };
            let before = self.pods.values().filter(|alive| **alive).count();
            match event.deleted {
                true => drop(self.pods.remove(&event.entry.key[..])),
                false => drop(self.pods.insert(event.entry.key_bytes(), pod.is_alive())),
            }
            let now = self.pods.values().filter(|alive| **alive).count();
            if now < before && now < ADOPTER_SIZE {
                let (name, revision) = (&pod.metadata.name, event.revision);
                violations
                    .push(format!("{name} was deleted at revision {revision}, and {now} of {ADOPTER_SIZE} are left"));
            }
        }
    }
}
