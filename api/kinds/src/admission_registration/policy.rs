//! What validating and mutating admission policies share, and what their bindings share.

use api_json::{Value, json};

use super::{BASE, FAILURE_POLICIES, STRATEGY, matching};
use crate::findings::Findings;
use crate::kind::{age, column};
use crate::path::{count, default, has, part, text};
use crate::validation::Field;
use crate::{Cell, Kind, Strategy, names, selector};

/// Words of CEL that cannot name a variable.
const RESERVED_WORDS: &str = "as break const continue else false for function if import in let loop namespace null package return true var void while";

pub(super) const BINDING: Kind = Kind {
    strategy: Strategy {
        default: |binding| {
            part(binding, "spec").and_then(|spec| part(spec, "matchResources")).into_iter().for_each(matching::default);
        },
        ..STRATEGY
    },
    columns: &[column("PolicyName"), column("ParamRef"), column("Age")],
    cells: binding_cells,
    ..BASE
};

pub(super) fn set_defaults(policy: &mut Value) {
    default(policy, "spec", || json!({}));
    let spec = &mut policy["spec"];
    default(spec, "failurePolicy", || "Fail".into());
    part(spec, "matchConstraints").into_iter().for_each(matching::default);
}

pub(super) fn validate(spec: Field<'_>, findings: &mut Findings) {
    spec.get("failurePolicy").one_of(FAILURE_POLICIES, findings);
    if let Some(kind) = spec.find("paramKind") {
        kind.get("apiVersion").required_name(api_version, findings);
        kind.get("kind").required_name(kind_name, findings);
    }
    let constraints = spec.get("matchConstraints");
    if constraints.require("", findings) {
        matching::validate(constraints, findings);
        constraints.get("resourceRules").require("", findings);
    }
    matching::validate_conditions(spec.get("matchConditions"), findings);
    for variable in spec.get("variables").items() {
        let name = variable.get("name");
        let is_reserved = RESERVED_WORDS.split(' ').any(|word| word == name.text());
        if name.require("name is not specified", findings)
            && (is_reserved || !names::c_identifier(name.text()).is_empty())
        {
            name.invalid("must be a valid CEL identifier", findings);
        }
        matching::require_expression(variable.get("expression"), "expression is not specified", findings);
    }
}

fn api_version(api_version: &str) -> Vec<String> {
    match api_version.split('/').collect::<Vec<_>>()[..] {
        [_, ""] => vec!["version must be specified".to_owned()],
        [version] | ["", version] => names::dns1035_label(version),
        [group, version] => [names::dns1123_subdomain(group), names::dns1035_label(version)].concat(),
        _ => vec![format!("unexpected GroupVersion string: {api_version}")],
    }
}

fn kind_name(kind: &str) -> Vec<String> {
    let messages = names::dns1035_label(&kind.to_lowercase());
    messages.iter().map(|message| format!("may have mixed case, but should otherwise match: {message}")).collect()
}

pub(super) fn validate_binding(spec: Field<'_>, findings: &mut Findings) {
    spec.get("policyName").required_name(names::dns1123_subdomain, findings);
    if let Some(reference) = spec.find("paramRef") {
        let (name, labels) = (reference.get("name"), reference.get("selector"));
        name.optional_name(names::path_segment, findings);
        selector::validate(labels.value, labels.at, findings);
        if name.is_empty() && labels.is_empty() {
            findings.required(reference.at, "one of name or selector must be specified");
        } else if !name.is_empty() && !labels.is_empty() {
            [name, labels].iter().for_each(|field| field.forbid("name and selector are mutually exclusive", findings));
        }
        reference.get("parameterNotFoundAction").required_one_of(&["Deny", "Allow"], findings);
    }
    matching::validate(spec.get("matchResources"), findings);
}

/// The cells of a policy whose rules are in the list of this name.
pub(super) fn cells(policy: &Value, list: &str, now_us: i64) -> Vec<Cell> {
    let kind = match &policy["spec"]["paramKind"] {
        kind if kind.is_null() => "<unset>".to_owned(),
        kind => format!("{}/{}", text(kind, "apiVersion"), text(kind, "kind")),
    };
    vec![count(&policy["spec"], list).into(), kind.into(), age(policy, now_us)]
}

fn binding_cells(binding: &Value, now_us: i64) -> Vec<Cell> {
    let reference = &binding["spec"]["paramRef"];
    let parameters = match (text(reference, "namespace"), text(reference, "name")) {
        (_, "") if has(reference, "selector") => selector::format(&reference["selector"]),
        (_, "") => "<unset>".to_owned(),
        ("", name) => format!("*/{name}"),
        (namespace, name) => format!("{namespace}/{name}"),
    };
    vec![text(&binding["spec"], "policyName").into(), parameters.into(), age(binding, now_us)]
}
