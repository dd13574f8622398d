//! Topology domains: the values of a node label, numbered, so that counts by domain are arrays.

use std::collections::HashMap;

use super::{NodeIndex, NodeInfo};

/// The domains of one topology key.
pub struct Domains {
    by_node: Vec<Option<u32>>,
    pub count: usize,
}

impl Domains {
    pub(super) fn new(key: &str, nodes: &[NodeInfo]) -> Self {
        let mut numbers = HashMap::new();
        let mut number = |value| {
            let next = numbers.len() as u32;
            *numbers.entry(value).or_insert(next)
        };
        let by_node = nodes.iter().map(|info| info.node.label(key).map(&mut number)).collect();
        Self { by_node, count: numbers.len() }
    }

    /// The domain of a node; `None` when it lacks the label.
    pub fn of(&self, node: NodeIndex) -> Option<usize> {
        self.by_node[node].map(|domain| domain as usize)
    }
}
