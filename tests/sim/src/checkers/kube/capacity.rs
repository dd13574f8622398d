//! Node capacity: no node is bound more pods, or more requested CPU, than it has.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::checkers::checker::{Checker, CommittedEntry};
use crate::kube::objects::{self, NODES, PODS, millicores};

/// The nodes' allocatable resources, and the pods bound to them.
#[derive(Default)]
pub struct Capacity {
    /// Allocatable millicores and pods.
    nodes: BTreeMap<String, (u64, u64)>,
    /// The pod's node, and the millicores that the pod requests.
    pods: BTreeMap<Bytes, (String, u64)>,
}

impl Checker for Capacity {
    fn committed(&mut self, entry: &CommittedEntry<'_>, violations: &mut Vec<String>) {
        for event in &entry.applied.events {
            if let Some(node) = objects::object(event, NODES) {
                let has = &node.status["allocatable"];
                let pods = has["pods"].as_str().and_then(|pods| pods.parse().ok()).unwrap_or(0);
                self.nodes.insert(node.metadata.name.clone(), (millicores(&has["cpu"]), pods));
            }
            let Some(pod) = objects::object(event, PODS) else { continue };
            if event.deleted || pod.is_finished() || pod.node().is_empty() {
                self.pods.remove(&event.entry.key[..]);
                continue;
            }
            let containers = pod.spec["containers"].as_array().into_iter().flatten();
            let cores = containers.map(|c| millicores(&c["resources"]["requests"]["cpu"])).sum();
            self.pods.insert(event.entry.key_bytes(), (pod.node().to_owned(), cores));
            violations.extend(
                self.overfilled(pod.node())
                    .map(|how| format!("at revision {}: {how}", event.revision)),
            );
        }
    }
}

impl Capacity {
    fn overfilled(&self, node: &str) -> Option<String> {
        let Some((cores, pods)) = self.nodes.get(node) else {
            return Some(format!("there is no node {node:?}"));
        };
        let bound = || self.pods.values().filter(|(on, _)| on == node);
        let (asked, count) = (bound().map(|(_, cores)| cores).sum::<u64>(), bound().count() as u64);
        (asked > *cores || count > *pods).then(|| {
            format!("{node} has {cores}m and {pods} places, bound to it are {count} pods that ask for {asked}m")
        })
    }
}
