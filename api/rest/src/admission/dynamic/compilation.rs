//! Validation of the kinds that hold CEL: their expressions must compile.

use api_cel::{DeviceSelector, Type};
use api_json::Value;
use api_kinds::findings::Findings;
use api_kinds::path::Path;

use super::compiler::Compiler;
use super::policy::Policy;
use super::webhook;
use crate::Status;
use crate::admission::request::Request;

pub(super) fn check(request: &Request<'_>, object: &Value) -> Result<(), Status> {
    let (kind, mut findings) = (request.context.kind, Findings::default());
    match (kind.builtin_name(), request.subresource) {
        ("MutatingWebhookConfiguration" | "ValidatingWebhookConfiguration", "") => {
            report(|compiler| webhook::compile(object, compiler), &mut findings)
        }
        ("MutatingAdmissionPolicy" | "ValidatingAdmissionPolicy", "") => {
            report(|compiler| Policy::compile(object, Type::Dyn, compiler), &mut findings)
        }
        ("DeviceClass" | "ResourceClaim" | "ResourceClaimTemplate", "") => {
            device_selectors(&object["spec"], Path::root("spec"), &mut findings)
        }
        _ => {}
    }
    if findings.is_empty() { Ok(()) } else { Err(Status::invalid(kind, request.name, &findings.done())) }
}

fn report<T>(compile: impl FnOnce(&mut Compiler) -> T, findings: &mut Findings) {
    let mut compiler = Compiler::new(Type::Dyn);
    compile(&mut compiler);
    for fault in compiler.faults {
        findings.invalid(Path::root(&fault.field), fault.source.as_str(), &fault.message);
    }
}

fn device_selectors(value: &Value, at: Path<'_>, findings: &mut Findings) {
    /// The fields on the ways to selectors.
    const CONTAINERS: [&str; 7] = ["spec", "devices", "requests", "exactly", "firstAvailable", "selectors", "cel"];
    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        device_selectors(item, at.index(index), findings);
    }
    for field in CONTAINERS {
        value.get(field).into_iter().for_each(|below| device_selectors(below, at.field(field), findings));
    }
    let Some(source) = value["expression"].as_str() else { return };
    match DeviceSelector::compile(source) {
        Ok(selector) if selector.is_affordable() => {}
        Ok(_) => findings.forbidden(at.field("expression"), "too complex, exceeds cost limit"),
        Err(error) => findings.invalid(at.field("expression"), source, &error.to_string()),
    }
}
