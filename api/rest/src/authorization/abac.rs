//! The ABAC authorizer: a file with one policy in JSON on each line.

use std::str::FromStr;

use api_json::Value;
use serde::Deserialize;

use super::attributes::{Attributes, Decision};
use crate::access::config_file;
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
    type Err = String;

    fn from_str(file: &str) -> Result<Self, String> {
        let rule = |line: &str| {
            let document: Value = api_json::from_str(line).map_err(|error| error.to_string())?;
            config_file::of_kind(document, &[("abac.authorization.kubernetes.io", "Policy")])
                .map(|line: Line| line.spec)
        };
        let lines = file
            .lines()
            .map(str::trim)
            .zip(1..)
            .filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
        let rules = lines.map(|(line, number): (_, usize)| {
            rule(line).map_err(|fault| format!("line {number}: {fault}"))
        });
        rules.collect::<Result<_, _>>().map(Self)
    }
}

impl AbacPolicy {
    pub(super) fn decide(&self, identity: &Identity, attributes: Attributes<'_>) -> Decision {
        if self.0.iter().any(|rule| rule.is_about(identity) && rule.allows(attributes)) {
            Decision::allow("")
        } else {
            Decision::no_opinion("No policy matched.")
        }
    }
}

impl Rule {
    /// `*` stands for all users that are authenticated.
    fn is_about(&self, identity: &Identity) -> bool {
        let is_in = |wanted: &str| identity.all_groups().any(|group| group == wanted);
        match (self.user.as_str(), self.group.as_str()) {
            ("*", _) | (_, "*") => is_in(AUTHENTICATED),
            ("", "") => false,
            (user, group) => {
                (user.is_empty() || user == identity.user) && (group.is_empty() || is_in(group))
            }
        }
    }

    fn allows(&self, asked: Attributes<'_>) -> bool {
        if self.readonly && !asked.is_read() {
            return false;
        }
        if !asked.is_resource() {
            let prefix = self.non_resource_path.trim_end_matches('*');
            return self.non_resource_path == asked.path
                || (prefix != self.non_resource_path && asked.path.starts_with(prefix));
        }
        [
            (&self.namespace, asked.namespace),
            (&self.resource, asked.plural),
            (&self.api_group, asked.group),
        ]
        .into_iter()
        .all(|(own, asked)| own == "*" || own == asked)
    }
}
