//! MutatingAdmissionPolicy and its binding.

use super::matching::require_expression;
use super::{BASE, REINVOCATION_POLICIES, STRATEGY, policy};
use crate::findings::Findings;
use crate::kind::{column, integer};
use crate::validation::{Field, check};
use crate::{Kind, Strategy};

/// MutatingAdmissionPolicy.
pub static MUTATING_ADMISSION_POLICY: Kind = Kind {
    kind: "MutatingAdmissionPolicy",
    plural: "mutatingadmissionpolicies",
    singular: "mutatingadmissionpolicy",
    schema: "io.k8s.api.admissionregistration.v1.MutatingAdmissionPolicy",
    strategy: Strategy {
        default: policy::set_defaults,
        validate: |object| check(object, "spec", validate),
        ..STRATEGY
    },
    columns: &[integer("Mutations"), column("ParamKind"), column("Age")],
    cells: |object, now_us| policy::cells(object, "mutations", now_us),
    ..BASE
};

/// MutatingAdmissionPolicyBinding.
pub static MUTATING_ADMISSION_POLICY_BINDING: Kind = Kind {
    kind: "MutatingAdmissionPolicyBinding",
    plural: "mutatingadmissionpolicybindings",
    singular: "mutatingadmissionpolicybinding",
    schema: "io.k8s.api.admissionregistration.v1.MutatingAdmissionPolicyBinding",
    strategy: Strategy { validate: |binding| check(binding, "spec", validate_binding), ..policy::BINDING.strategy },
    ..policy::BINDING
};

fn validate(spec: Field<'_>, findings: &mut Findings) {
    policy::validate(spec, findings);
    forbid_delete(spec.get("matchConstraints.resourceRules"), findings);
    let mutations = spec.get("mutations");
    mutations.require("mutations must contain at least one item", findings);
    mutations.items().for_each(|mutation| validate_mutation(mutation, findings));
    spec.get("reinvocationPolicy").required_one_of(REINVOCATION_POLICIES, findings);
}

fn validate_binding(spec: Field<'_>, findings: &mut Findings) {
    policy::validate_binding(spec, findings);
    forbid_delete(spec.get("matchResources.resourceRules"), findings);
}

/// A deletion has no object to mutate.
fn forbid_delete(rules: Field<'_>, findings: &mut Findings) {
    if rules.items().any(|rule| rule.get("operations").contains("DELETE")) {
        findings.unsupported(rules.at.field("operations"), "DELETE", &["*", "CONNECT", "CREATE", "UPDATE"]);
    }
}

fn validate_mutation(mutation: Field<'_>, findings: &mut Findings) {
    let patch_type = mutation.get("patchType");
    let (wanted, other) = match patch_type.text() {
        "JSONPatch" => ("jsonPatch", "applyConfiguration"),
        "ApplyConfiguration" => ("applyConfiguration", "jsonPatch"),
        _ => return patch_type.required_one_of(&["ApplyConfiguration", "JSONPatch"], findings),
    };
    let when = format!("be specified when patchType is {}", patch_type.text());
    let patch = mutation.get(wanted);
    if patch.require(&format!("must {when}"), findings) {
        require_expression(patch.get("expression"), "", findings);
    }
    if let Some(field) = mutation.find(other) {
        findings.invalid(field.at, format!("{{{other}}}").as_str(), &format!("must not {when}"));
    }
}
