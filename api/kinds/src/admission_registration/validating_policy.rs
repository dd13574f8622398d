//! ValidatingAdmissionPolicy and its binding.

use api_json::Value;

use super::matching::require_expression;
use super::{BASE, policy};
use crate::findings::Findings;
use crate::kind::{column, integer, status};
use crate::path::text;
use crate::validation::{Field, check, conditions};
use crate::{Causes, Kind, Strategy, names, strategy};

/// Kubernetes' limits.
const AUDIT_ANNOTATIONS_MAX: usize = 20;
const AUDIT_EXPRESSION_BYTES_MAX: usize = 5 * 1024;

/// ValidatingAdmissionPolicy.
pub static VALIDATING_ADMISSION_POLICY: Kind = Kind {
    kind: "ValidatingAdmissionPolicy",
    plural: "validatingadmissionpolicies",
    singular: "validatingadmissionpolicy",
    schema: "io.k8s.api.admissionregistration.v1.ValidatingAdmissionPolicy",
    subresources: &[status("ValidatingAdmissionPolicy")],
    strategy: Strategy {
        default: policy::set_defaults,
        prepare_status: strategy::take_status_alone,
        validate,
        validate_status: |new, _| check(new, "status", validate_status),
        unconditional_update: false,
        ..Strategy::SPEC_AND_STATUS
    },
    columns: &[integer("Validations"), column("ParamKind"), column("Age")],
    cells: |object, now_us| policy::cells(object, "validations", now_us),
    ..BASE
};

/// ValidatingAdmissionPolicyBinding.
pub static VALIDATING_ADMISSION_POLICY_BINDING: Kind = Kind {
    kind: "ValidatingAdmissionPolicyBinding",
    plural: "validatingadmissionpolicybindings",
    singular: "validatingadmissionpolicybinding",
    schema: "io.k8s.api.admissionregistration.v1.ValidatingAdmissionPolicyBinding",
    strategy: Strategy { validate: |binding| check(binding, "spec", validate_binding), ..policy::BINDING.strategy },
    ..policy::BINDING
};

fn validate(object: &Value) -> Causes {
    check(object, "spec", |spec, findings| {
        policy::validate(spec, findings);
        let (validations, annotations) = (spec.get("validations"), spec.get("auditAnnotations"));
        if validations.is_empty() && annotations.is_empty() {
            for list in [validations, annotations] {
                findings.required(list.at, "validations or auditAnnotations must contain at least one item");
            }
        }
        validations.items().for_each(|rule| validate_rule(rule, findings));
        validate_audit_annotations(annotations, text(&object["metadata"], "name"), findings);
    })
}

fn validate_rule(rule: Field<'_>, findings: &mut Findings) {
    require_expression(rule.get("expression"), "expression is not specified", findings);
    let message = rule.get("message");
    for field in [rule.get("messageExpression"), message] {
        if !field.is_empty() && field.text().trim().is_empty() {
            field.invalid("must be non-empty if specified", findings);
        }
    }
    if message.text().trim().contains(['\n', '\r']) {
        message.invalid("must not contain line breaks", findings);
    }
    rule.get("reason").one_of(&["Forbidden", "Invalid", "RequestEntityTooLarge"], findings);
}

fn validate_audit_annotations(annotations: Field<'_>, policy_name: &str, findings: &mut Findings) {
    annotations.each(AUDIT_ANNOTATIONS_MAX, findings, &|annotation, findings| {
        let key = format!("{policy_name}/{}", text(annotation.value, "key"));
        findings.names(annotation.at.field("key"), &key, names::qualified_name(&key));
        let expression = annotation.get("valueExpression");
        require_expression(expression, "valueExpression is not specified", findings);
        if expression.text().trim().len() > AUDIT_EXPRESSION_BYTES_MAX {
            findings.required(expression.at, &format!("must not exceed {AUDIT_EXPRESSION_BYTES_MAX} bytes in length"));
        }
    });
    annotations.unique_field("key", findings);
}

fn validate_status(status: Field<'_>, findings: &mut Findings) {
    for warning in status.get("typeChecking.expressionWarnings").items() {
        warning.get("warning").require("", findings);
        warning.get("fieldRef").require("", findings);
    }
    conditions::validate(status.get("conditions"), findings);
}

fn validate_binding(spec: Field<'_>, findings: &mut Findings) {
    policy::validate_binding(spec, findings);
    let actions = spec.get("validationActions");
    actions.require("at least one validation action is required", findings);
    actions.items().for_each(|action| action.one_of(&["Audit", "Deny", "Warn"], findings));
    actions.unique(findings);
    if actions.contains("Deny") && actions.contains("Warn") {
        let message = "must not contain both Deny and Warn (repeating the same validation failure information in the API response and headers serves no purpose)";
        actions.invalid(message, findings);
    }
}
