//! The RBAC authorizer.

use std::sync::LazyLock;

use super::default_policy;
use super::policy::{Grant, Policy, RoleRef};
use super::rule::Rule;
use crate::Identity;
use crate::authorization::attributes::{Attributes, Decision};

static DEFAULTS: LazyLock<Policy> = LazyLock::new(|| {
    let mut policy = Policy::default();
    default_policy::objects().iter().for_each(|object| policy.insert(object));
    policy
});

/// The effective policy: the stored roles and bindings, with the defaults as a fallback.
#[derive(Clone, Copy)]
pub(crate) struct Rbac<'a> {
    stored: &'a Policy,
    /// The default policy while it is not stored: in a rolling upgrade the leader may be a build
    /// that does not write it.
    defaults: Option<&'a Policy>,
}

impl<'a> Rbac<'a> {
    pub(crate) fn new(stored: &'a Policy) -> Self {
        Self { stored, defaults: (!stored.has_defaults).then(|| &*DEFAULTS) }
    }

    /// A number that changes whenever the policy does.
    pub(crate) fn generation(self) -> u64 {
        self.stored.generation
    }

    /// The rules of the role that a binding in a namespace refers to.
    pub(crate) fn role(self, namespace: &str, role: &RoleRef) -> Option<&'a [Rule]> {
        self.stored.role(namespace, role).or_else(|| self.defaults?.role(namespace, role))
    }

    /// Whether a client without credentials has a role with rules about objects, in any namespace.
    pub(crate) fn opens_objects_to_anonymous(self) -> bool {
        let anonymous = Identity::anonymous();
        self.stored.namespaces().chain([""]).any(|namespace| {
            let roles = self
                .stored
                .grants(&anonymous, namespace)
                .filter_map(|(role, _)| self.role(namespace, role));
            roles.flatten().any(Rule::is_about_objects)
        })
    }

    pub(crate) fn decide(self, identity: &'a Identity, attributes: Attributes<'a>) -> Decision {
        let mut missing = Vec::new();
        for (role, grant) in self.grants(identity, attributes.namespace) {
            match self.role(attributes.namespace, role) {
                Some(rules) if rules.iter().any(|rule| rule.allows(&attributes)) => {
                    return Decision::allow(grant.reason());
                }
                Some(_) => {}
                None => missing.push(role),
            }
        }

        let mut why = not_found(&missing);
        if attributes.includes_past_secrets() {
            let as_administrator = self.decide(identity, Attributes::everything());
            if as_administrator.allowed {
                return as_administrator;
            }
            why.get_or_insert_with(|| "for Secrets, a rule must name this verb".to_owned());
        }
        Decision::no_opinion(why.map(|why| format!("RBAC: {why}")).unwrap_or_default())
    }

    /// All rules of a user in a namespace, and a message about bound roles that do not exist.
    pub(crate) fn rules_of(
        self,
        identity: &'a Identity,
        namespace: &'a str,
    ) -> (Vec<Rule>, Option<String>) {
        let mut all = Vec::new();
        let mut missing = Vec::new();
        for (role, _) in self.grants(identity, namespace) {
            match self.role(namespace, role) {
                Some(rules) => all.extend_from_slice(rules),
                None => missing.push(role),
            }
        }
        (all, not_found(&missing))
    }

    /// The non-resource URLs of a user's rules that name this verb, and not only `*`.
    pub(crate) fn paths_with_verb(self, identity: &'a Identity, verb: &str) -> Vec<Box<str>> {
        let roles = self.grants(identity, "").filter_map(|(role, _)| self.role("", role));
        roles.flatten().flat_map(|rule| rule.paths_with_verb(verb)).cloned().collect()
    }

    fn grants(
        self,
        identity: &'a Identity,
        namespace: &'a str,
    ) -> impl Iterator<Item = (&'a RoleRef, &'a Grant)> {
        std::iter::once(self.stored)
            .chain(self.defaults)
            .flat_map(|policy| policy.grants(identity, namespace))
    }
}

fn not_found(roles: &[&RoleRef]) -> Option<String> {
    let message = |role: &&RoleRef| {
        let kind = if role.is_cluster_wide { "clusterrole" } else { "role" };
        format!("{kind}.rbac.authorization.k8s.io {:?} not found", role.name)
    };
    match roles {
        [] => None,
        [role] => Some(message(role)),
        _ => Some(format!("[{}]", roles.iter().map(message).collect::<Vec<_>>().join(", "))),
    }
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;
    use std::time::{Duration, Instant};

    use api_json::json;

    use super::*;

    #[test]
    #[ignore = "a measurement, for an optimised build on an idle machine"]
    fn a_decision_among_5000_bindings_takes_two_microseconds() {
        let mut policy = Policy::default();
        default_policy::objects().iter().for_each(|object| policy.insert(object));
        let accounts: Vec<_> =
            (0..5000).map(|n| (format!("team-{}", n % 500), format!("app-{n}"))).collect();
        for (namespace, name) in &accounts {
            policy.insert(&json!({
                "metadata": {"namespace": namespace, "name": name}, "roleRef": {"kind": "ClusterRole", "name": "edit"},
                "subjects": [{"kind": "ServiceAccount", "name": name}],
            }));
        }
        let users: Vec<_> = accounts
            .iter()
            .map(|(home, name)| (home, Identity::of_account(home, name, "")))
            .collect();
        for (plural, is_allowed) in [("pods", true), ("nodes", false)] {
            let begun = Instant::now();
            for (namespace, user) in users.iter().cycle().take(100_000) {
                let asked = Attributes { verb: "get", plural, namespace, ..Attributes::default() };
                assert_eq!(black_box(Rbac::new(&policy).decide(user, asked)).allowed, is_allowed);
            }
            let each = begun.elapsed() / 100_000;
            eprintln!("allowed: {is_allowed}, {each:?} a decision");
            assert!(each <= Duration::from_micros(2));
        }
    }
}
