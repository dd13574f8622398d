//! What each of the cluster's signers accepts.

use api_kinds::certificates::signer::{CLIENT, KUBELET_SERVING};
use api_kinds::certificates::x509::{AlternativeName, CertificateRequest};
use api_types::certificates::{CertificateSigningRequest, KeyUsage};
use api_types::{ListOf, View};

/// Masters trust the same authority on their peer port, and know each other by names with these beginnings.
const RESERVED: [&str; 2] = ["trireme:", "trireme-peer"];

/// The PKCS#10 request of an object, or why its signer refuses it.
pub(super) fn accepted(object: &CertificateSigningRequest) -> Result<CertificateRequest, String> {
    let request = CertificateRequest::of(object.json()).map_err(|error| error.to_string())?;
    let signer = object.spec().signer_name();
    check_usages(object.spec().usages(), signer == KUBELET_SERVING)?;
    check_reserved_names(&request)?;
    if signer != CLIENT {
        check_kubelet(&request, signer == KUBELET_SERVING)?;
    }
    Ok(request)
}

fn check_usages(usages: &ListOf<KeyUsage>, is_serving: bool) -> Result<(), String> {
    let (side, purpose) = if is_serving { ("server", KeyUsage::ServerAuth) } else { ("client", KeyUsage::ClientAuth) };
    let allowed = [KeyUsage::DigitalSignature, KeyUsage::KeyEncipherment, purpose].map(Some);
    match usages.iter().find(|usage| !allowed.contains(usage)) {
        Some(other) => {
            Err(format!("invalid usage for {side} certificate: {}", other.map_or("unknown", KeyUsage::as_str)))
        }
        None if usages.iter().any(|usage| usage == Some(purpose)) => Ok(()),
        None => Err(format!("missing required usage for {side} certificate: {purpose}")),
    }
}

fn check_reserved_names(request: &CertificateRequest) -> Result<(), String> {
    let hosts = request.alternative_names.iter().filter_map(|name| match name {
        AlternativeName::Dns(host) => Some(host),
        _ => None,
    });
    let mut names = request.organizations.iter().chain([&request.common_name]).chain(hosts);
    match names.find(|name| RESERVED.iter().any(|prefix| name.to_lowercase().starts_with(prefix))) {
        Some(name) => Err(format!("the name {name} is reserved for masters")),
        None => Ok(()),
    }
}

fn check_kubelet(request: &CertificateRequest, is_serving: bool) -> Result<(), &'static str> {
    let is_address = |name: &AlternativeName| matches!(name, AlternativeName::Dns(_) | AlternativeName::Ip(_));
    match &request.alternative_names[..] {
        _ if request.organizations != ["system:nodes"] => Err("subject organization is not system:nodes"),
        _ if !request.common_name.starts_with("system:node:") => {
            Err("subject common name does not begin with system:node:")
        }
        [] if is_serving => Err("DNS or IP subjectAltName is required"),
        [_, ..] if !is_serving => Err("subjectAltNames are not allowed"),
        names if !names.iter().all(is_address) => Err("Email and URI subjectAltNames are not allowed"),
        _ => Ok(()),
    }
}
