//! The requests that a webhook or a policy is for: rules, selectors and match conditions.

use std::collections::BTreeSet;

use api_json::{Value, json};

use crate::findings::Findings;
use crate::path::{self, each_mut};
use crate::validation::Field;
use crate::{names, selector};

/// Webhooks have the first list of rules, `MatchResources` the other two.
const RULE_LISTS: [&str; 3] = ["rules", "resourceRules", "excludeResourceRules"];
const SELECTORS: [&str; 2] = ["namespaceSelector", "objectSelector"];
/// Kubernetes' limit.
const CONDITIONS_MAX: usize = 64;

/// Defaults of a webhook, or of `MatchResources`.
pub(super) fn default(matcher: &mut Value) {
    path::default(matcher, "matchPolicy", || "Equivalent".into());
    for name in SELECTORS {
        path::default(matcher, name, || json!({}));
    }
    for list in RULE_LISTS {
        each_mut(matcher, list).for_each(|rule| path::default(rule, "scope", || "*".into()));
    }
}

/// Findings about the rules and selectors of a webhook, or of `MatchResources`.
pub(super) fn validate(matcher: Field<'_>, findings: &mut Findings) {
    for list in RULE_LISTS {
        matcher.get(list).items().for_each(|rule| validate_rule(rule, findings));
    }
    matcher.get("matchPolicy").one_of(&["Equivalent", "Exact"], findings);
    for name in SELECTORS {
        selector::validate(&matcher.value[name], matcher.at.field(name), findings);
    }
}

pub(super) fn validate_conditions(conditions: Field<'_>, findings: &mut Findings) {
    conditions.each(CONDITIONS_MAX, findings, &|condition, findings| {
        require_expression(condition.get("expression"), "", findings);
        condition.get("name").required_name(names::qualified_name, findings);
    });
    conditions.unique_field("name", findings);
}

/// An expression must be more than white space.
pub(super) fn require_expression(expression: Field<'_>, detail: &str, findings: &mut Findings) {
    if expression.text().trim().is_empty() {
        findings.required(expression.at, detail);
    }
}

fn validate_rule(rule: Field<'_>, findings: &mut Findings) {
    let resource_names = rule.get("resourceNames");
    resource_names.items().for_each(|name| name.name(names::path_segment, findings));
    resource_names.unique(findings);
    for (list, others) in [("operations", "operations"), ("apiGroups", "API groups"), ("apiVersions", "API versions")] {
        rule.get(list).require("", findings);
        rule.get(list).lone_wildcard(others, findings);
    }
    for operation in rule.get("operations").items() {
        operation.one_of(&["*", "CONNECT", "CREATE", "DELETE", "UPDATE"], findings);
    }
    for version in rule.get("apiVersions").items() {
        version.require("", findings);
    }
    validate_resources(rule.get("resources"), findings);
    rule.get("scope").one_of(&["*", "Cluster", "Namespaced"], findings);
}

/// No resource may be named that an earlier wildcard covers.
fn validate_resources(resources: Field<'_>, findings: &mut Findings) {
    resources.require("", findings);
    let mut earlier = BTreeSet::new();
    for item in resources.items() {
        item.require("", findings);
        let Some((resource, subresource)) = item.text().split_once('/') else { continue };
        for wildcard in [format!("{resource}/*"), format!("*/{subresource}")] {
            if earlier.contains(wildcard.as_str()) {
                item.invalid(&format!("if '{wildcard}' is present, must not specify {}", item.text()), findings);
            }
        }
        earlier.insert(item.text());
    }
    if resources.count() > 1 && resources.contains("*/*") {
        resources.invalid("if '*/*' is present, must not specify other resources", findings);
    }
    let last_plain = resources.items().map(|item| item.text()).filter(|name| !name.contains('/')).last();
    if resources.contains("*") && last_plain != Some("*") {
        resources.invalid("if '*' is present, must not specify other resources without subresources", findings);
    }
}
