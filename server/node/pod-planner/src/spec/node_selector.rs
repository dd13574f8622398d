//! Node selectors, which a node checks itself for the pods and volumes that were given to it without the scheduler.

use api_kinds::selector::Selector;
use api_types::core::{Node, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm};
use api_types::{ListOf, View};

/// Whether one of a selector's terms matches a node. An absent selector matches every node, an empty term none.
pub fn matches(selector: &NodeSelector, node: &Node) -> bool {
    let read = |list: &ListOf<NodeSelectorRequirement>| {
        Selector(list.iter().map(|requirement| Selector::expression(requirement.json())).collect())
    };
    let holds = |term: &NodeSelectorTerm| {
        let (labels, fields) = (read(term.match_expressions()), read(term.match_fields()));
        !(labels.is_empty() && fields.is_empty())
            && labels.matches_json(node.metadata().labels().json())
            && fields.matches(|key| (key == "metadata.name").then(|| node.metadata().name()))
    };
    !selector.is_present() || selector.node_selector_terms().iter().any(holds)
}
