//! Policy rules: what one allows, and whether some rules cover others.

use std::fmt;

use api_json::Value;
use api_types::rbac::{ClusterRole, PolicyRule};
use api_types::{ListOf, View};

use crate::authorization::attributes::{Attributes, HISTORY};

type Names = Box<[Box<str>]>;

/// `rbac/v1 PolicyRule`
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Rule {
    verbs: Names,
    groups: Names,
    resources: Names,
    names: Names,
    paths: Names,
}

impl Rule {
    /// The rules of a Role or ClusterRole.
    pub(crate) fn all_of(role: &Value) -> Vec<Self> {
        let list = |names: &ListOf<String>| names.iter().map(Box::from).collect();
        let read = |rule: &PolicyRule| Self {
            verbs: list(rule.verbs()),
            groups: list(rule.api_groups()),
            resources: list(rule.resources()),
            names: list(rule.resource_names()),
            paths: list(rule.non_resource_urls()),
        };
        ClusterRole::of(role).rules().iter().map(read).collect()
    }

    /// The rules that allow everything.
    pub(crate) fn everything() -> [Self; 2] {
        [
            Self { verbs: one("*"), groups: one("*"), resources: one("*"), ..Self::default() },
            Self { verbs: one("*"), paths: one("*"), ..Self::default() },
        ]
    }

    /// Whether it names resources, and not only paths.
    pub(super) fn is_about_objects(&self) -> bool {
        !self.resources.is_empty()
    }

    pub(crate) fn allows(&self, request: &Attributes<'_>) -> bool {
        let has = |list: &Names, wanted: &str| {
            list.iter().any(|item| &**item == wanted || &**item == "*")
        };
        if !request.is_resource() {
            return has(&self.verbs, request.verb)
                && self.paths.iter().any(|pattern| path_matches(pattern, request.path));
        }

        let is_resource = |pattern: &str| {
            pattern == "*"
                || request.is_named_by(pattern)
                || (!request.subresource.is_empty()
                    && pattern.strip_prefix("*/") == Some(request.subresource))
        };
        has(&self.groups, request.group)
            && has(&self.verbs, request.verb)
            && (!request.includes_past_secrets() || self.names_verb(HISTORY))
            && self.resources.iter().any(|pattern| is_resource(pattern))
            && (self.names.is_empty() || self.names.iter().any(|name| &**name == request.name))
    }

    /// Its non-resource URLs, if it names this verb itself.
    pub(super) fn paths_with_verb(&self, verb: &str) -> &[Box<str>] {
        if self.names_verb(verb) { &self.paths } else { &[] }
    }

    fn names_verb(&self, verb: &str) -> bool {
        self.verbs.iter().any(|own| &**own == verb)
    }

    /// The part of the rule that gives the history of Secrets.
    pub(crate) fn past_secrets(&self) -> Option<Self> {
        let name = self.names.first().map_or("", |name| &**name);
        let asked = Attributes { verb: HISTORY, plural: "secrets", name, ..Attributes::default() };
        self.allows(&asked).then(|| Self {
            verbs: one(HISTORY),
            groups: one(asked.group),
            resources: one(asked.plural),
            names: self.names.clone(),
            ..Self::default()
        })
    }

    pub(crate) fn is_about_resources(&self) -> bool {
        self.paths.is_empty()
    }

    /// An upper bound for the single permissions that the rule expands to.
    pub(crate) fn permission_count(&self) -> usize {
        let lists = [&self.verbs, &self.groups, &self.resources, &self.names, &self.paths];
        // Each combination has a copy of its names, so very long ones count several times.
        let longest: usize =
            lists.iter().filter_map(|list| list.iter().map(|name| name.len()).max()).sum();
        lists.iter().map(|list| list.len().max(1)).fold(1 + longest / 512, usize::saturating_mul)
    }

    /// The entries of all its lists: the most strings that [`Self::allows`] compares.
    pub(crate) fn entry_count(&self) -> usize {
        [&self.verbs, &self.groups, &self.resources, &self.names, &self.paths]
            .iter()
            .map(|list| list.len())
            .sum()
    }

    pub(crate) fn to_json(&self) -> Value {
        self.to_view().into_json()
    }

    pub(super) fn to_view(&self) -> PolicyRule {
        let lists = [
            (PolicyRule::VERBS, &self.verbs),
            (PolicyRule::API_GROUPS, &self.groups),
            (PolicyRule::RESOURCES, &self.resources),
            (PolicyRule::RESOURCE_NAMES, &self.names),
            (PolicyRule::NON_RESOURCE_URLS, &self.paths),
        ];
        let mut rule = PolicyRule::default();
        for (field, list) in lists {
            if !list.is_empty() {
                rule.set(field, list);
            }
        }
        rule
    }

    /// Rules without verbs, one for each path, and for each combination of group, resource and
    /// name.
    fn targets(&self) -> Vec<Self> {
        let mut targets: Vec<Self> =
            self.paths.iter().map(|path| Self { paths: one(path), ..Self::default() }).collect();
        for group in &self.groups {
            for resource in &self.resources {
                let all = Self { groups: one(group), resources: one(resource), ..Self::default() };
                targets
                    .extend(self.names.iter().map(|name| Self { names: one(name), ..all.clone() }));
                if self.names.is_empty() {
                    targets.push(all);
                }
            }
        }
        targets
    }

    /// Whether the rule allows a verb on the whole target. Only a wildcard covers a wildcard in the
    /// target.
    fn covers(&self, verb: &str, target: &Self) -> bool {
        let [group, resource, name, path] =
            [&target.groups, &target.resources, &target.names, &target.paths]
                .map(|list| list.first().map_or("", |item| &**item));
        let (plural, subresource) = resource.split_once('/').unwrap_or((resource, ""));
        (self.names.is_empty() || !target.names.is_empty())
            && self.allows(&Attributes {
                verb,
                group,
                plural,
                subresource,
                name,
                path,
                ..Attributes::default()
            })
    }
}

/// Whether a path is the pattern, or begins with what precedes its final `*`.
pub(crate) fn path_matches(pattern: &str, path: &str) -> bool {
    pattern == path || (pattern.ends_with('*') && path.starts_with(pattern.trim_end_matches('*')))
}

/// What `wanted` allows and `held` does not.
pub(crate) fn uncovered(held: &[Rule], wanted: &[Rule]) -> Vec<Rule> {
    let mut missing = Vec::new();
    for rule in wanted {
        for target in rule.targets() {
            let lacking = rule
                .verbs
                .iter()
                .filter(|verb| !held.iter().any(|held| held.covers(verb, &target)));
            let verbs: Names = lacking.cloned().collect();
            if !verbs.is_empty() {
                missing.push(Rule { verbs, ..target });
            }
        }
    }
    missing
}

fn one(name: &str) -> Names {
    Box::new([name.into()])
}

/// `["a" "b"]`, as Go prints a list in Kubernetes' messages.
pub(crate) fn go_list(items: impl Iterator<Item = impl fmt::Debug>) -> String {
    format!("[{}]", items.map(|item| format!("{item:?}")).collect::<Vec<_>>().join(" "))
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fields = ["APIGroups", "Resources", "NonResourceURLs", "ResourceNames", "Verbs"];
        let lists = [&self.groups, &self.resources, &self.paths, &self.names, &self.verbs];
        let given = fields.into_iter().zip(lists).filter(|(_, list)| !list.is_empty());
        let shown: Vec<String> =
            given.map(|(field, list)| format!("{field}:{}", go_list(list.iter()))).collect();
        write!(f, "{{{}}}", shown.join(", "))
    }
}
