//! PodCertificateRequest: a kubelet asks a signer for the certificate of a pod (KEP-4317).

use std::ops::RangeInclusive;

use api_json::Value;

use super::x509::{self, Certificate, CertificateRequest, KeyType, X509Error};
use super::{GROUP, signer};
use crate::equality::same;
use crate::findings::{Findings, Shown};
use crate::kind::{column, status, wide};
use crate::path::{default, integer, part, text};
use crate::validation::{Field, check, conditions, immutable};
use crate::{Causes, Cell, Kind, Strategy, names, selector, strategy, time};

const HOUR_S: i64 = 3600;
const DAY_S: i64 = 24 * HOUR_S;
/// A refresh begins at least this long after the start of a certificate, and before its end.
const REFRESH_MARGIN_S: i64 = 600;
/// Kubernetes' limits.
const UID_BYTES_MAX: usize = 128;
const REQUEST_BYTES_MAX: usize = 10 * 1024;
const CHAIN_BYTES_MAX: usize = 100 * 1024;
/// A request gets one of these conditions, for good.
const OUTCOMES: [&str; 3] = ["Issued", "Denied", "Failed"];

/// PodCertificateRequest.
pub static POD_CERTIFICATE_REQUEST: Kind = Kind {
    group: GROUP,
    kind: "PodCertificateRequest",
    plural: "podcertificaterequests",
    singular: "podcertificaterequest",
    schema: "io.k8s.api.certificates.v1.PodCertificateRequest",
    subresources: &[status("PodCertificateRequest")],
    strategy: Strategy {
        default: |request| {
            if let Some(spec) = part(request, "spec") {
                default(spec, "maxExpirationSeconds", || DAY_S.into());
            }
        },
        validate_create: |request| check(request, "spec", validate_spec),
        validate_update: |new, old| immutable(new, old, &["spec"]),
        validate_status,
        unconditional_update: false,
        ..strategy::STATUS_ONLY
    },
    columns: &[
        column("PodName"),
        column("ServiceAccountName"),
        column("NodeName"),
        column("SignerName"),
        column("State"),
        wide("UnverifiedUserAnnotations"),
    ],
    cells,
    selectable: &[
        ("spec.signerName", |request| text(&request["spec"], "signerName").to_owned()),
        ("spec.podName", |request| text(&request["spec"], "podName").to_owned()),
        ("spec.nodeName", |request| text(&request["spec"], "nodeName").to_owned()),
    ],
    ..Kind::BASE
};

/// What `maxExpirationSeconds` may be. Kubernetes' own signers issue for a day at most.
fn lifetimes_s(signer: &str) -> RangeInclusive<i64> {
    let domain = signer::domain(signer);
    HOUR_S..=if domain == "kubernetes.io" || domain.ends_with(".kubernetes.io") { DAY_S } else { 91 * DAY_S }
}

/// Findings about what the `podCertificate` of a projected volume asks of its signer.
pub(crate) fn validate_projection(projection: Field<'_>, findings: &mut Findings) {
    signer::validate_name(projection.get("signerName"), findings);
    validate_annotations(projection.get("userAnnotations"), findings);
    let (min, max) = lifetimes_s(text(projection.value, "signerName")).into_inner();
    let lifetime = projection.get("maxExpirationSeconds");
    lifetime.within(min.., &format!("if provided, maxExpirationSeconds must be >= {min}"), findings);
    lifetime.within(..=max, &format!("if provided, maxExpirationSeconds must be <= {max}"), findings);
}

fn validate_annotations(annotations: Field<'_>, findings: &mut Findings) {
    for (key, _) in annotations.entries() {
        findings.names(annotations.at, key, names::qualified_name(&key.to_lowercase()));
        if !key.contains('/') {
            findings.invalid(annotations.at, key, "must be a domain-prefixed key (such as \"acme.io/foo\")");
        }
    }
}

fn validate_spec(spec: Field<'_>, findings: &mut Findings) {
    signer::validate_name(spec.get("signerName"), findings);
    validate_annotations(spec.get("unverifiedUserAnnotations"), findings);
    for (name, uid) in [("podName", "podUID"), ("serviceAccountName", "serviceAccountUID"), ("nodeName", "nodeUID")] {
        spec.get(name).name(names::dns1123_subdomain, findings);
        let uid = spec.get(uid);
        if uid.is_empty() {
            findings.invalid(uid.at, "", "must not be empty");
        }
        uid.max_bytes(UID_BYTES_MAX, findings);
    }
    let range = lifetimes_s(text(spec.value, "signerName"));
    let message = format!("must be in the range [{}, {}]", range.start(), range.end());
    spec.get("maxExpirationSeconds").within(range, &message, findings);
    validate_stub(spec.get("stubPKCS10Request"), findings);
}

fn validate_stub(stub: Field<'_>, findings: &mut Findings) {
    let der = x509::bytes(stub.value);
    if der.len() > REQUEST_BYTES_MAX {
        return findings.too_long(stub.at, REQUEST_BYTES_MAX);
    }
    let message = match CertificateRequest::from_der(&der).map(|request| request.key_type) {
        Ok(KeyType::Elliptic | KeyType::Rsa(3072 | 4096)) => return,
        Ok(KeyType::Rsa(_)) => "RSA keys must have modulus size 3072 or 4096",
        Ok(KeyType::Unknown) => "unknown public key type; supported types are Ed25519, ECDSA, and RSA",
        Err(X509Error::Signature) => "invalid signature",
        Err(_) => "must be a valid PKCS#10 CSR",
    };
    findings.invalid(stub.at, Shown::Omitted, message);
}

fn outcome(request: &Value) -> Option<&'static str> {
    OUTCOMES.into_iter().find(|kind| conditions::holds(request, kind))
}

fn validate_status(new: &Value, old: &Value) -> Causes {
    check(new, "status", |status, findings| {
        let list = status.get("conditions");
        for (index, condition) in list.items().enumerate() {
            condition.get("type").one_of(&OUTCOMES, findings);
            condition.get("status").one_of(&["True"], findings);
            if index > 0 {
                let message = r#"There may be at most one condition with type "Issued", "Denied", or "Failed""#;
                condition.get("type").invalid(message, findings);
            }
        }
        conditions::validate(list, findings);
        if !findings.is_empty() || same(status.value, &old["status"]) {
            return;
        }
        let message = match (outcome(old), outcome(new)) {
            (Some(_), _) => "immutable after PodCertificateRequest is issued, denied, or failed",
            (None, None) => r#"status is immutable unless transitioning to "Issued", "Denied", or "Failed""#,
            (None, Some("Issued")) => return validate_chain(status, &new["spec"], findings),
            _ if status.entries().all(|(name, field)| name == "conditions" || field.is_empty()) => return,
            _ => "non-condition status fields must be empty when denying or failing the PodCertificateRequest",
        };
        findings.invalid(status.at, Shown::Omitted, message);
    })
}

fn validate_chain(status: Field<'_>, spec: &Value, findings: &mut Findings) {
    let chain = status.get("certificateChain");
    if chain.text().len() > CHAIN_BYTES_MAX {
        return findings.too_long(chain.at, CHAIN_BYTES_MAX);
    }
    let key = CertificateRequest::from_der(&x509::bytes(&spec["stubPKCS10Request"])).map(|stub| stub.public_key);
    let max_s = integer(spec, "maxExpirationSeconds");
    let too_long = format!("leaf certificate lifetime must be <= spec.maxExpirationSeconds ({max_s})");
    let message = match &x509::certificates(chain.text().as_bytes())[..] {
        [] => "issued certificate chain must contain at least one certificate",
        [.., Err(X509Error::NoCertificate(_))] => {
            "issued certificate chain must consist entirely of CERTIFICATE PEM blocks"
        }
        [Err(_), ..] => "leaf certificate does not parse as valid X.509",
        [.., Err(_)] => "intermediate certificate does not parse as valid X.509",
        [Ok(leaf), ..] => match leaf.not_after_s - leaf.not_before_s {
            _ if key.as_ref() != Ok(&leaf.public_key) => "leaf certificate was not issued to the requested public key",
            ..HOUR_S => "leaf certificate lifetime must be >= 1 hour",
            lifetime_s if lifetime_s > max_s => &too_long,
            _ => return validate_times(status, leaf, findings),
        },
    };
    findings.invalid(chain.at, Shown::Omitted, message);
}

fn validate_times(status: Field<'_>, leaf: &Certificate, findings: &mut Findings) {
    let seconds = |field: Field<'_>| time::parse(field.text()).unwrap_or_default() / 1_000_000;
    for (name, shown, wanted_s) in
        [("notBefore", "NotBefore", leaf.not_before_s), ("notAfter", "NotAfter", leaf.not_after_s)]
    {
        let field = status.get(name);
        if field.require("must be present and consistent with the issued certificate", findings)
            && seconds(field) != wanted_s
        {
            field.invalid(&format!("must be set to the {shown} time encoded in the leaf certificate"), findings);
        }
    }
    let refresh = status.get("beginRefreshAt");
    if !refresh.require("must be present and in the range [notbefore+10min, notafter-10min]", findings) {
        return;
    }
    if seconds(refresh) < leaf.not_before_s + REFRESH_MARGIN_S {
        refresh.invalid("must be at least 10 minutes after status.notBefore", findings);
    } else if seconds(refresh) > leaf.not_after_s - REFRESH_MARGIN_S {
        refresh.invalid("must be at least 10 minutes before status.notAfter", findings);
    }
}

fn cells(request: &Value, _: i64) -> Vec<Cell> {
    let spec = &request["spec"];
    let mut cells: Vec<Cell> = ["podName", "serviceAccountName", "nodeName", "signerName"]
        .iter()
        .map(|name| text(spec, name).into())
        .collect();
    cells.push(outcome(request).unwrap_or("Pending").into());
    cells.push(selector::format_labels(&spec["unverifiedUserAnnotations"]).into());
    cells
}
