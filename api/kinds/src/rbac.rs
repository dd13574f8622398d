//! Roles and their bindings (rbac.authorization.k8s.io/v1).

use api_json::Value;
use api_types::rbac::{
    AggregationRule, ClusterRole, PolicyRule, Role, RoleBinding, RoleRef, Subject,
};
use api_types::{ListOf, View};

use crate::defaults::Defaults;
use crate::findings::{Findings, IMMUTABLE};
use crate::kind::{age, column, wide};
use crate::validation::{Cursor, findings_at, findings_of};
use crate::{Causes, Cell, Column, Kind, Scope, Strategy, names, selector};

const GROUP: &str = "rbac.authorization.k8s.io";

pub static ROLE: Kind = Kind {
    group: GROUP,
    kind: "Role",
    plural: "roles",
    singular: "role",
    schema: "io.k8s.api.rbac.v1.Role",
    strategy: Strategy {
        validate: |role| {
            findings_at(role, Role::RULES, |rules, findings| validate_rules(rules, true, findings))
        },
        create_on_update: true,
        ..Strategy::PLAIN
    },
    columns: ROLE_COLUMNS,
    cells: created_at,
    name_rule: names::path_segment,
    ..Kind::BASE
};

pub static CLUSTER_ROLE: Kind = Kind {
    group: GROUP,
    kind: "ClusterRole",
    plural: "clusterroles",
    singular: "clusterrole",
    scope: Scope::Cluster,
    schema: "io.k8s.api.rbac.v1.ClusterRole",
    strategy: Strategy {
        validate: validate_cluster_role,
        warnings: |role, _| grant_warnings(ClusterRole::of(role)),
        create_on_update: true,
        ..Strategy::PLAIN
    },
    columns: ROLE_COLUMNS,
    cells: created_at,
    name_rule: names::path_segment,
    ..Kind::BASE
};

pub static ROLE_BINDING: Kind = Kind {
    group: GROUP,
    kind: "RoleBinding",
    plural: "rolebindings",
    singular: "rolebinding",
    schema: "io.k8s.api.rbac.v1.RoleBinding",
    strategy: Strategy {
        default: binding_defaults,
        validate: |binding| validate_binding(binding, &["Role", "ClusterRole"]),
        validate_update: forbid_role_change,
        create_on_update: true,
        ..Strategy::PLAIN
    },
    columns: BINDING_COLUMNS,
    cells: binding_cells,
    name_rule: names::path_segment,
    ..Kind::BASE
};

pub static CLUSTER_ROLE_BINDING: Kind = Kind {
    group: GROUP,
    kind: "ClusterRoleBinding",
    plural: "clusterrolebindings",
    singular: "clusterrolebinding",
    scope: Scope::Cluster,
    schema: "io.k8s.api.rbac.v1.ClusterRoleBinding",
    strategy: Strategy {
        default: binding_defaults,
        validate: |binding| validate_binding(binding, &["ClusterRole"]),
        validate_update: forbid_role_change,
        create_on_update: true,
        ..Strategy::PLAIN
    },
    columns: BINDING_COLUMNS,
    cells: binding_cells,
    name_rule: names::path_segment,
    ..Kind::BASE
};

const ROLE_COLUMNS: &[Column] =
    &[Column { name: "Created At", kind: "date", format: "", priority: 0 }];
const BINDING_COLUMNS: &[Column] =
    &[column("Role"), column("Age"), wide("Users"), wide("Groups"), wide("ServiceAccounts")];

fn created_at(role: &Value, _now_us: i64) -> Vec<Cell> {
    vec![Role::of(role).metadata().creation_timestamp().json().clone()]
}

fn validate_rules(
    rules: Cursor<'_, ListOf<PolicyRule>>,
    namespaced: bool,
    findings: &mut Findings,
) {
    for rule in rules.items() {
        rule.field(PolicyRule::VERBS).require("", findings);
        let urls = rule.field(PolicyRule::NON_RESOURCE_URLS);
        if urls.is_empty() {
            rule.field(PolicyRule::API_GROUPS)
                .require("resource rules must supply at least one api group", findings);
            rule.field(PolicyRule::RESOURCES)
                .require("resource rules must supply at least one resource", findings);
            continue;
        }

        if namespaced {
            urls.invalid("namespaced rules cannot apply to non-resource URLs", findings);
        }
        let resource_lists = [rule.api_groups(), rule.resources(), rule.resource_names()];
        if resource_lists.iter().any(|list| !list.is_empty()) {
            urls.invalid(
                "rules cannot apply to both regular resources and non-resource URLs",
                findings,
            );
        }
    }
}

/// Warns of grants of keys with a `*` that looks like a wildcard and is none.
fn grant_warnings(role: &ClusterRole) -> Vec<String> {
    let mut warnings = Vec::new();
    for (index, rule) in role.rules().iter().enumerate() {
        if !rule.verbs().iter().any(|verb| matches!(verb, "read-keys" | "write-keys")) {
            continue;
        }
        let urls = rule.non_resource_urls().iter();
        warnings.extend(urls.filter(|url| url.trim_end_matches('*').contains('*')).map(|url| {
            format!("rules[{index}].nonResourceURLs: in {url:?}, only a final \"*\" is a wildcard")
        }));
    }
    warnings
}

fn validate_cluster_role(object: &Value) -> Causes {
    findings_of::<ClusterRole>(object, |role, findings| {
        validate_rules(role.field(ClusterRole::RULES), false, findings);
        if let Some(aggregation) = role.find(ClusterRole::AGGREGATION_RULE) {
            let selectors = aggregation.field(AggregationRule::CLUSTER_ROLE_SELECTORS);
            selectors.require(
                "at least one clusterRoleSelector required if aggregationRule is non-nil",
                findings,
            );
            for one in selectors.items() {
                let mut own = Findings::default();
                selector::validate_label_selector(one, &mut own);
                if !own.is_empty() {
                    findings.extend(own.done());
                    findings.invalid(one.at, &Value::Null, "invalid label selector.");
                }
            }
        }
    })
}

/// Here and below, a ClusterRoleBinding is read as a RoleBinding: they have the same fields.
fn binding_defaults(object: &mut Value) {
    let binding = RoleBinding::of_mut(object);
    binding.role_ref_mut().default_text(RoleRef::API_GROUP, GROUP);
    for subject in binding.each_mut(RoleBinding::SUBJECTS) {
        if matches!(subject.kind(), "User" | "Group") {
            subject.default_text(Subject::API_GROUP, GROUP);
        }
    }
}

fn validate_binding(object: &Value, kinds: &[&str]) -> Causes {
    findings_of::<RoleBinding>(object, |binding, findings| {
        let role = binding.field(RoleBinding::ROLE_REF);
        role.field(RoleRef::API_GROUP).supported(&[GROUP], findings);
        role.field(RoleRef::KIND).supported(kinds, findings);
        role.field(RoleRef::NAME).required_name(names::path_segment, findings);

        for subject in binding.field(RoleBinding::SUBJECTS).items() {
            validate_subject(subject, kinds.contains(&"Role"), findings);
        }
    })
}

fn validate_subject(subject: Cursor<'_, Subject>, namespaced: bool, findings: &mut Findings) {
    let name = subject.field(Subject::NAME);
    let group = subject.field(Subject::API_GROUP);
    name.require("", findings);
    match subject.kind() {
        "ServiceAccount" => {
            name.optional_name(names::dns1123_subdomain, findings);
            group.one_of(&[""], findings);
            if !namespaced {
                subject.field(Subject::NAMESPACE).require("", findings);
            }
        }
        "User" | "Group" => group.supported(&[GROUP], findings),
        _ => subject.field(Subject::KIND).supported(&["ServiceAccount", "User", "Group"], findings),
    }
}

fn forbid_role_change(new: &Value, old: &Value) -> Causes {
    findings_at(new, RoleBinding::ROLE_REF, |role, findings| {
        if role.read() != RoleBinding::of(old).role_ref() {
            findings.invalid(role.at, &Value::Null, IMMUTABLE);
        }
    })
}

fn binding_cells(object: &Value, now_us: i64) -> Vec<Cell> {
    let binding = RoleBinding::of(object);
    let subjects_of = |kind: &str| -> Cell {
        let subjects = binding.subjects().iter().filter(|subject| subject.kind() == kind);
        let name = |subject: &Subject| match kind {
            "ServiceAccount" => format!("{}/{}", subject.namespace(), subject.name()),
            _ => subject.name().to_owned(),
        };
        subjects.map(name).collect::<Vec<_>>().join(", ").into()
    };
    let role = binding.role_ref();
    vec![
        format!("{}/{}", role.kind(), role.name()).into(),
        age(object, now_us),
        subjects_of("User"),
        subjects_of("Group"),
        subjects_of("ServiceAccount"),
    ]
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn roles_are_judged_as_kubernetes_judges_them() {
        let check = |kind: &Kind, object: Value, expected: &[&str]| {
            let mut object = object;
            (kind.strategy.default)(&mut object);
            let found: Vec<String> =
                (kind.strategy.validate)(&object).iter().map(ToString::to_string).collect();
            assert_eq!(found, expected);
        };
        check(
            &ROLE,
            json!({"rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]}),
            &[],
        );
        check(
            &ROLE,
            json!({"rules": [{"nonResourceURLs": ["/healthz"], "verbs": ["get"]}]}),
            &[
                "rules[0].nonResourceURLs: Invalid value: [\"/healthz\"]: namespaced rules cannot apply to non-resource URLs",
            ],
        );
        check(
            &CLUSTER_ROLE,
            json!({"rules": [{"verbs": ["get"]}]}),
            &[
                "rules[0].apiGroups: Required value: resource rules must supply at least one api group",
                "rules[0].resources: Required value: resource rules must supply at least one resource",
            ],
        );
        check(
            &CLUSTER_ROLE_BINDING,
            json!({"roleRef": {"kind": "ClusterRole", "name": "admin"}, "subjects": [{"kind": "User", "name": "u"}, {"kind": "ServiceAccount", "name": "s"}]}),
            &["subjects[1].namespace: Required value"],
        );
        check(
            &CLUSTER_ROLE_BINDING,
            json!({"roleRef": {"kind": "Role", "name": "admin"}}),
            &["roleRef.kind: Unsupported value: \"Role\": supported values: \"ClusterRole\""],
        );
    }

    #[test]
    fn a_grant_of_keys_with_an_inner_star_gets_a_warning() {
        let urls = ["/w/*", "/w/*/status"];
        let rule = |verb| json!({"nonResourceURLs": urls, "verbs": [verb]});
        let role = json!({"rules": [rule("get"), rule("write-keys")]});
        assert_eq!(
            (CLUSTER_ROLE.strategy.warnings)(&role, None),
            [r#"rules[1].nonResourceURLs: in "/w/*/status", only a final "*" is a wildcard"#]
        );
    }

    #[test]
    fn a_binding_keeps_its_role() {
        let binding = |name: &str| json!({"roleRef": {"kind": "Role", "name": name}});
        assert_eq!(forbid_role_change(&binding("a"), &binding("a")), []);
        assert_eq!(
            forbid_role_change(&binding("a"), &binding("b"))[0].to_string(),
            "roleRef: Invalid value: null: field is immutable"
        );
    }
}
