//! What the controllers read of Nodes, and of conditions.

use api_json::Value;
use api_kinds::path::{items, text};

use crate::provider::{Node, NodeAddress};

pub fn describe(node: &Value) -> Node {
    let address = |it| NodeAddress { r#type: text(it, "type").to_owned(), address: text(it, "address").to_owned() };
    Node {
        name: text(&node["metadata"], "name").to_owned(),
        provider_id: text(&node["spec"], "providerID").to_owned(),
        addresses: items(&node["status"], "addresses").iter().map(address).collect(),
    }
}

pub fn has_condition(object: &Value, kind: &str, status: &str) -> bool {
    items(&object["status"], "conditions").iter().any(|it| it["type"] == kind && it["status"] == status)
}

pub fn conditions_except(object: &Value, kind: &str) -> Vec<Value> {
    items(&object["status"], "conditions").iter().filter(|condition| condition["type"] != kind).cloned().collect()
}

pub fn is_ready(node: &Value) -> bool {
    has_condition(node, "Ready", "True")
}
