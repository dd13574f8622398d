//! FlowSchema: which requests belong to which priority level.

use api_json::{Value, json};

use super::{BASE, STRATEGY, default_number};
use crate::equality::same;
use crate::findings::Findings;
use crate::kind::{age, column, status};
use crate::path::{default, integer, is_true, text};
use crate::validation::{Field, check, conditions};
use crate::{Causes, Cell, Kind, Strategy, names};

const VERBS: &[&str] = &["create", "delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch"];
/// Each kind of subject, and the field that describes it.
const SUBJECTS: [(&str, &str); 3] = [("Group", "group"), ("ServiceAccount", "serviceAccount"), ("User", "user")];

/// FlowSchema.
pub static FLOW_SCHEMA: Kind = Kind {
    kind: "FlowSchema",
    plural: "flowschemas",
    singular: "flowschema",
    schema: "io.k8s.api.flowcontrol.v1.FlowSchema",
    subresources: &[status("FlowSchema")],
    strategy: Strategy {
        default: |schema| {
            default(schema, "spec", || json!({}));
            default_number(&mut schema["spec"], "matchingPrecedence", 1000);
        },
        validate,
        ..STRATEGY
    },
    columns: &[
        column("PriorityLevel"),
        column("MatchingPrecedence"),
        column("DistinguisherMethod"),
        column("Age"),
        column("MissingPL"),
    ],
    cells,
    ..BASE
};

/// The fixed spec of `exempt` and of `catch-all`, which every cluster has.
pub fn mandatory_spec(name: &str) -> Option<Value> {
    let (mut spec, groups): (Value, &[&str]) = match name {
        "exempt" => (json!({"matchingPrecedence": 1}), &["system:masters"]),
        "catch-all" => (
            json!({"matchingPrecedence": 10_000, "distinguisherMethod": {"type": "ByUser"}}),
            &["system:unauthenticated", "system:authenticated"],
        ),
        _ => return None,
    };
    spec["priorityLevelConfiguration"] = json!({"name": name});
    spec["rules"] = json!([{
        "subjects": groups.iter().map(|group| json!({"kind": "Group", "group": {"name": *group}})).collect::<Value>(),
        "resourceRules": [{"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "clusterScope": true, "namespaces": ["*"]}],
        "nonResourceRules": [{"verbs": ["*"], "nonResourceURLs": ["*"]}],
    }]);
    Some(spec)
}

fn validate(schema: &Value) -> Causes {
    let name = text(&schema["metadata"], "name");
    check(schema, "spec", |spec, findings| {
        let precedence = spec.get("matchingPrecedence");
        precedence.within(1.., "must be a positive value", findings);
        precedence.within(..=10_000, "must not be greater than 10000", findings);
        if precedence.integer() == 1 && name != "exempt" {
            precedence.invalid("only the schema named 'exempt' may have matchingPrecedence 1", findings);
        }
        if let Some(method) = spec.find("distinguisherMethod") {
            method.get("type").required_one_of(&["ByNamespace", "ByUser"], findings);
        }
        let level = spec.get("priorityLevelConfiguration.name");
        level.require("must reference a priority level", findings);
        level.optional_name(names::dns1123_subdomain, findings);
        spec.get("rules").items().for_each(|rule| validate_rule(rule, findings));
        if mandatory_spec(name).is_some_and(|fixed| !same(&fixed, spec.value)) {
            spec.invalid(&format!("spec of '{name}' must equal the fixed value"), findings);
        }
    })
}

fn validate_rule(rule: Field<'_>, findings: &mut Findings) {
    let subjects = rule.get("subjects");
    subjects.require("subjects must contain at least one value", findings);
    subjects.items().for_each(|subject| validate_subject(subject, findings));
    let (resource_rules, url_rules) = (rule.get("resourceRules"), rule.get("nonResourceRules"));
    if resource_rules.is_empty() && url_rules.is_empty() {
        findings.required(rule.at, "at least one of resourceRules and nonResourceRules has to be non-empty");
    }
    resource_rules.items().for_each(|rule| validate_resource_rule(rule, findings));
    for rule in url_rules.items() {
        validate_verbs(rule.get("verbs"), findings);
        let urls = rule.get("nonResourceURLs");
        urls.require("nonResourceURLs must contain at least one value", findings);
        urls.lone_wildcard("non-resource URLs", findings);
        urls.items().for_each(|url| url.name(url_path, findings));
    }
}

fn validate_subject(subject: Field<'_>, findings: &mut Findings) {
    let given = text(subject.value, "kind");
    if !SUBJECTS.iter().any(|(kind, _)| *kind == given) {
        return findings.unsupported(subject.at.field("kind"), given, &SUBJECTS.map(|(kind, _)| kind));
    }
    for (kind, name) in SUBJECTS {
        let field = subject.get(name);
        if kind != given {
            field.forbid(&format!("{name} is forbidden when subject kind is not '{kind}'"), findings);
        } else if field.require(&format!("{name} is required when subject kind is '{kind}'"), findings) {
            field.get("name").require("", findings);
        }
    }
    if let Some(account) = subject.find("serviceAccount") {
        if account.value["name"] != "*" {
            account.get("name").optional_name(names::dns1123_subdomain, findings);
        }
        account.get("namespace").require("must specify namespace for service account", findings);
        account.get("namespace").optional_name(names::dns1123_label, findings);
    }
}

fn validate_verbs(verbs: Field<'_>, findings: &mut Findings) {
    verbs.require("verbs must contain at least one value", findings);
    verbs.lone_wildcard("verbs", findings);
    if !verbs.contains("*") && verbs.items().any(|verb| !VERBS.contains(&verb.text())) {
        findings.unsupported(verbs.at, verbs.value, VERBS);
    }
}

fn validate_resource_rule(rule: Field<'_>, findings: &mut Findings) {
    validate_verbs(rule.get("verbs"), findings);
    for (list, noun) in [(rule.get("apiGroups"), "api group"), (rule.get("resources"), "resource")] {
        list.require(&format!("resource rules must supply at least one {noun}"), findings);
        list.lone_wildcard(&format!("{noun}s"), findings);
    }
    let namespaces = rule.get("namespaces");
    if !is_true(rule.value, "clusterScope") {
        namespaces.require("resource rules that are not cluster scoped must supply at least one namespace", findings);
    }
    namespaces.lone_wildcard("namespaces", findings);
    for namespace in namespaces.items().filter(|namespace| namespace.text() != "*") {
        for message in names::dns1123_label(namespace.text()) {
            namespace
                .invalid(&format!("each member of this list must be '*' or a DNS-1123 label; {message}"), findings);
        }
    }
}

fn url_path(path: &str) -> Vec<String> {
    let fault = match path {
        "*" => return Vec::new(),
        "" => "must not be empty",
        _ if !path.starts_with('/') => "must start with slash",
        _ if path.contains(' ') => "must not contain white-space",
        _ if path.contains("//") => "must not contain double slash",
        _ if path.strip_suffix("/*").unwrap_or(path).contains('*') => "wildcard can only do suffix matching",
        _ => return Vec::new(),
    };
    vec![fault.to_owned()]
}

fn cells(schema: &Value, now_us: i64) -> Vec<Cell> {
    let spec = &schema["spec"];
    vec![
        text(&spec["priorityLevelConfiguration"], "name").into(),
        integer(spec, "matchingPrecedence").into(),
        spec["distinguisherMethod"]["type"].as_str().unwrap_or("<none>").into(),
        age(schema, now_us),
        conditions::find(schema, "Dangling").map_or("?", |condition| text(condition, "status")).into(),
    ]
}
