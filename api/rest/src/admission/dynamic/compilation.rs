//! Validation of the kinds that hold CEL: their expressions must compile.

use api_cel::{DeviceSelector, Type};
use api_json::Value;
use api_kinds::findings::Findings;
use api_kinds::path::Path;
use api_types::View;
use api_types::resource::{
    self, CELDeviceSelector, DeviceClass, ResourceClaim, ResourceClaimSpec, ResourceClaimTemplate,
};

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
        ("DeviceClass", "") => {
            device_selectors(DeviceClass::of(object).spec().selectors(), Path::root("spec"), &mut findings)
        }
        ("ResourceClaim", "") => claim_selectors(ResourceClaim::of(object).spec(), Path::root("spec"), &mut findings),
        ("ResourceClaimTemplate", "") => {
            claim_selectors(ResourceClaimTemplate::of(object).spec().spec(), Path::root("spec.spec"), &mut findings)
        }
        _ => {}
    }
    if findings.is_empty() { Ok(()) } else { Err(Status::invalid(kind, request.name, &findings.done())) }
}

fn report<T>(compile: impl FnOnce(&mut Compiler) -> T, findings: &mut Findings) {
    let mut compiler = Compiler::new(Type::Dyn);
    compile(&mut compiler);
    for fault in compiler.faults {
        findings.invalid(Path::root(&fault.field), fault.source.as_str(), &fault.error.to_string());
    }
}

fn claim_selectors(spec: &ResourceClaimSpec, at: Path<'_>, findings: &mut Findings) {
    let requests = at.field("devices.requests");
    for (index, request) in spec.devices().requests().iter().enumerate() {
        let at = requests.index(index);
        device_selectors(request.exactly().selectors(), at.field("exactly"), findings);
        for (index, alternative) in request.first_available().iter().enumerate() {
            device_selectors(alternative.selectors(), at.field("firstAvailable").index(index), findings);
        }
    }
}

/// `parent` is the place of the struct that has the selectors.
fn device_selectors(selectors: &[resource::DeviceSelector], parent: Path<'_>, findings: &mut Findings) {
    let list = parent.field("selectors");
    for (index, selector) in selectors.iter().enumerate() {
        let Some(source) = selector.cel().text(CELDeviceSelector::EXPRESSION) else { continue };
        let item = list.index(index);
        let at = item.field("cel.expression");
        match DeviceSelector::compile(source) {
            Ok(selector) if selector.is_affordable() => {}
            Ok(_) => findings.forbidden(at, "too complex, exceeds cost limit"),
            Err(error) => findings.invalid(at, source, &error.to_string()),
        }
    }
}
