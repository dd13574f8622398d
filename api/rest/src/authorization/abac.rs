//! The ABAC authorizer: a file with one policy in JSON on each line.

use std::str::FromStr;

use api_json::Value;
use serde::Deserialize;

use super::attributes::{Attributes, Decision};
use super::rbac::rule::path_matches;
use crate::access::config_file::{self, ConfigError};
use crate::identity::{AUTHENTICATED, Identity};

/// The file of `--authorization-policy-file`.
#[derive(Debug)]
pub struct AbacPolicy(Vec<Rule>);

/// `abac.authorization.kubernetes.io/v1beta1 Policy`
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    spec: Rule,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Rule {
    user: String,
    group: String,
    readonly: bool,
    api_group: String,
    resource: String,
    namespace: String,
    non_resource_path: String,
}

impl FromStr for AbacPolicy {
    type Err = ConfigError;

    fn from_str(file: &str) -> Result<Self, ConfigError> {
        let mut rules = Vec::new();
        for (index, line) in file.lines().map(str::trim).enumerate() {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let rule = Rule::parse(line)
                .map_err(|fault| ConfigError::Invalid(format!("line {}: {fault}", index + 1)))?;
            rules.push(rule);
        }
        Ok(Self(rules))
    }
}

impl AbacPolicy {
    pub(super) fn decide(&self, identity: &Identity, attributes: Attributes<'_>) -> Decision {
        // A line cannot name a verb.
        let attributes =
            if attributes.includes_past_secrets() { Attributes::everything() } else { attributes };
        if self.0.iter().any(|rule| rule.applies_to(identity) && rule.allows(attributes)) {
            Decision::allow("")
        } else {
            Decision::no_opinion("No policy matched.")
        }
    }
}

impl Rule {
    fn parse(line: &str) -> Result<Self, String> {
        let document: Value = api_json::from_str(line).map_err(|error| error.to_string())?;
        let Line { spec } =
            config_file::of_kind(document, &[("abac.authorization.kubernetes.io", "Policy")])?;
        Ok(spec)
    }

    /// `*` stands for all authenticated users.
    fn applies_to(&self, identity: &Identity) -> bool {
        let is_in = |wanted: &str| identity.all_groups().any(|group| group == wanted);
        match (self.user.as_str(), self.group.as_str()) {
            ("*", _) | (_, "*") => is_in(AUTHENTICATED),
            ("", "") => false,
            (user, group) => {
                (user.is_empty() || user == identity.user) && (group.is_empty() || is_in(group))
            }
        }
    }

    fn allows(&self, request: Attributes<'_>) -> bool {
        if self.readonly && !request.is_read() {
            return false;
        }
        if !request.is_resource() {
            return path_matches(&self.non_resource_path, request.path);
        }
        let matches = |pattern: &str, value: &str| pattern == "*" || pattern == value;
        matches(&self.namespace, request.namespace)
            && matches(&self.resource, request.plural)
            && matches(&self.api_group, request.group)
    }
}
