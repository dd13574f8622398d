//! Bindings: a bound pod stays on its node until it is deleted.

use std::collections::BTreeMap;

use crate::checkers::checker::{Checker, CommittedEntry};
use crate::kube::objects::{self, PODS};

/// The node of each pod, by the pod's uid.
#[derive(Default)]
pub struct Bindings {
    bound: BTreeMap<String, String>,
}

impl Checker for Bindings {
    fn committed(&mut self, entry: &CommittedEntry<'_>, violations: &mut Vec<String>) {
        for event in &entry.applied.events {
            let Some(pod) = objects::object(event, PODS) else { continue };
            let before = self.bound.get(&pod.metadata.uid);
            if let Some(before) = before.filter(|before| *before != pod.node()) {
                let (name, node, revision) = (&pod.metadata.name, pod.node(), event.revision);
                violations.push(format!(
                    "{name} was bound to {before:?}, and at revision {revision} to {node:?}"
                ));
            }
            if !pod.node().is_empty() {
                self.bound.insert(pod.metadata.uid.clone(), pod.node().to_owned());
            }
        }
    }
}
