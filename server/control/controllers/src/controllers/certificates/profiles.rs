//! The signers' profiles: which requests each of the cluster's signers accepts.

use api_kinds::certificates::signer::{CLIENT, KUBELET_SERVING};
use api_kinds::certificates::x509::{AlternativeName, CertificateRequest};
use api_types::certificates::{CertificateSigningRequest, KeyUsage};
use api_types::{ListOf, View};

/// Masters trust the same CA on their peer port, and recognize each other by names with these
/// prefixes. A rotation sends keys to any peer that has the API's name, which a wildcard matches
/// too.
const RESERVED: [&str; 4] = ["trireme:", "trireme-peer", "kubernetes.default.svc", "*.default.svc"];

/// The PKCS#10 request of an object, or why its signer refuses it.
pub(super) fn accepted(object: &CertificateSigningRequest) -> Result<CertificateRequest, String> {
    let request = CertificateRequest::of(object.json()).map_err(|error| error.to_string())?;
    let signer = object.spec().signer_name();
    check_usages(object.spec().usages(), signer)?;
    check_reserved_names(&request)?;
    if signer != CLIENT {
        check_kubelet(&request, signer == KUBELET_SERVING)?;
    }
    Ok(request)
}

fn check_usages(usages: &ListOf<KeyUsage>, signer: &str) -> Result<(), String> {
    let (side, purpose) = if signer == KUBELET_SERVING {
        ("server", KeyUsage::ServerAuth)
    } else {
        ("client", KeyUsage::ClientAuth)
    };
    let allowed = [KeyUsage::DigitalSignature, KeyUsage::KeyEncipherment, purpose].map(Some);
    if let Some(other) = usages.iter().find(|usage| !allowed.contains(usage)) {
        let other = other.map_or("unknown", KeyUsage::as_str);
        return Err(format!("invalid usage for {side} certificate: {other}"));
    }

    let of_kubelets = (signer != CLIENT).then_some(KeyUsage::DigitalSignature);
    for required in [purpose].into_iter().chain(of_kubelets) {
        if !usages.iter().any(|usage| usage == Some(required)) {
            return Err(format!("missing required usage for {side} certificate: {required}"));
        }
    }
    Ok(())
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
    if request.organizations != ["system:nodes"] {
        return Err("subject organization is not system:nodes");
    }
    if !request.common_name.starts_with("system:node:") {
        return Err("subject common name does not begin with system:node:");
    }
    check_alternative_names(&request.alternative_names, is_serving)
}

/// A kubelet's serving certificate names hosts and addresses, and its client certificate names
/// nothing.
fn check_alternative_names(
    names: &[AlternativeName],
    is_serving: bool,
) -> Result<(), &'static str> {
    let is_host =
        |name: &AlternativeName| matches!(name, AlternativeName::Dns(_) | AlternativeName::Ip(_));
    if is_serving && !names.iter().any(is_host) {
        return Err("DNS or IP subjectAltName is required");
    }
    names.iter().try_for_each(|name| match name {
        AlternativeName::Dns(_) | AlternativeName::Ip(_) if is_serving => Ok(()),
        AlternativeName::Dns(_) => Err("DNS subjectAltNames are not allowed"),
        AlternativeName::Ip(_) => Err("IP subjectAltNames are not allowed"),
        AlternativeName::Email(_) => Err("Email subjectAltNames are not allowed"),
        AlternativeName::Uri(_) => Err("URI subjectAltNames are not allowed"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_of_masters_are_refused() {
        for (host, is_refused) in [
            ("trireme-peer", true),
            ("Kubernetes.default.svc", true),
            ("*.default.svc", true),
            ("web.default.svc", false),
        ] {
            let request = CertificateRequest {
                subject: Vec::new(),
                common_name: "system:node:n1".to_owned(),
                organizations: Vec::new(),
                alternative_names: vec![AlternativeName::Dns(host.to_owned())],
                public_key: Vec::new(),
                key_type: api_kinds::certificates::x509::KeyType::Elliptic,
            };
            assert_eq!(check_reserved_names(&request).is_err(), is_refused, "{host}");
        }
    }

    #[test]
    fn refusal_names_the_type_of_the_alternative_name() {
        let dns = || AlternativeName::Dns("a.example".to_owned());
        let ip = || AlternativeName::Ip([192, 0, 2, 1].into());
        let email = || AlternativeName::Email("a@example.com".to_owned());
        let uri = || AlternativeName::Uri("spiffe://a.example".to_owned());
        for (names, is_serving, expected) in [
            (vec![], false, Ok(())),
            (vec![dns()], false, Err("DNS subjectAltNames are not allowed")),
            (vec![ip()], false, Err("IP subjectAltNames are not allowed")),
            (vec![dns(), ip()], true, Ok(())),
            (vec![], true, Err("DNS or IP subjectAltName is required")),
            (vec![email()], true, Err("DNS or IP subjectAltName is required")),
            (vec![dns(), email()], true, Err("Email subjectAltNames are not allowed")),
            (vec![ip(), uri()], true, Err("URI subjectAltNames are not allowed")),
        ] {
            assert_eq!(check_alternative_names(&names, is_serving), expected, "{names:?}");
        }
    }

    #[test]
    fn a_kubelets_request_needs_the_usage_digital_signature() {
        let kubelet = "kubernetes.io/kube-apiserver-client-kubelet";
        for (signer, usages, is_accepted) in [
            (CLIENT, &["client auth"][..], true),
            (CLIENT, &["digital signature"], false),
            (kubelet, &["client auth"], false),
            (kubelet, &["client auth", "digital signature"], true),
            (KUBELET_SERVING, &["server auth", "key encipherment"], false),
            (KUBELET_SERVING, &["server auth", "key encipherment", "digital signature"], true),
            (KUBELET_SERVING, &["server auth", "client auth", "digital signature"], false),
        ] {
            let list = api_json::json!(usages);
            let checked = check_usages(ListOf::of(&list), signer);
            assert_eq!(checked.is_ok(), is_accepted, "{signer} {usages:?}");
        }
    }
}
