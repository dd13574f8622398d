//! The selectors of an aggregated ClusterRole.

use api_json::Value;

use super::Selector;
use crate::path::items;

/// The rules that a ClusterRole gathers from those that it selects, each once; `None` when it has no `aggregationRule`.
pub fn aggregated_rules<'a>(role: &Value, roles: impl Iterator<Item = &'a Value> + Clone) -> Option<Vec<Value>> {
    let mut rules = Vec::new();
    for selector in items(role.get("aggregationRule")?, "clusterRoleSelectors").iter().map(Selector::from_object) {
        let others = roles.clone().filter(|other| other["metadata"]["name"] != role["metadata"]["name"]);
        let selected = others.filter(|other| selector.matches_json(&other["metadata"]["labels"]));
        for rule in selected.flat_map(|other| items(other, "rules")) {
            if !rules.contains(rule) {
                rules.push(rule.clone());
            }
        }
    }
    Some(rules)
}
