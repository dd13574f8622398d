//! CertificateSigningRequest. Its spec never changes; `/approval` writes the decision, `/status` the certificate.

use api_json::{Value, json};

use super::x509::{self, CertificateRequest};
use super::{GROUP, signer};
use crate::findings::{Findings, Shown};
use crate::kind::{age, column, keep_all_but_status, keep_status, status};
use crate::path::{copy, default, each_mut, part, text};
use crate::strategy::{self, PartialUpdate};
use crate::validation::{Field, check, conditions};
use crate::{Causes, Cell, Kind, Scope, Strategy, Subresource, names, time};

#[rustfmt::skip]
const USAGES: &[&str] = &[
    "any", "cert sign", "client auth", "code signing", "content commitment", "crl sign", "data encipherment",
    "decipher only", "digital signature", "email protection", "encipher only", "ipsec end system", "ipsec tunnel",
    "ipsec user", "key agreement", "key encipherment", "microsoft sgc", "netscape sgc", "ocsp signing", "s/mime",
    "server auth", "signing", "timestamping",
];
/// The conditions that only `/approval` writes.
const DECISIONS: [&str; 2] = ["Approved", "Denied"];
/// The conditions that are true once they are there, and stay.
const FINAL: [&str; 3] = ["Approved", "Denied", "Failed"];

/// CertificateSigningRequest.
pub static CERTIFICATE_SIGNING_REQUEST: Kind = Kind {
    group: GROUP,
    kind: "CertificateSigningRequest",
    plural: "certificatesigningrequests",
    singular: "certificatesigningrequest",
    short_names: &["csr"],
    scope: Scope::Cluster,
    schema: "io.k8s.api.certificates.v1.CertificateSigningRequest",
    subresources: &[
        Subresource { name: "approval", ..status("CertificateSigningRequest") },
        status("CertificateSigningRequest"),
    ],
    strategy: Strategy {
        prepare_update: |new, old| {
            keep_all_but_status(new, old);
            keep_status(new, old);
        },
        prepare_status,
        validate_create: |request| check(request, "spec", |spec, findings| validate_spec(request, spec, findings)),
        validate_status,
        ..strategy::STATUS_ONLY
    },
    columns: &[
        column("Age"),
        column("SignerName"),
        column("Requestor"),
        column("RequestedDuration"),
        column("Condition"),
    ],
    cells,
    selectable: &[("spec.signerName", |request| text(&request["spec"], "signerName").to_owned())],
    name_rule: names::path_segment,
    ..Kind::BASE
};

/// `/approval`.
pub const APPROVAL: PartialUpdate = PartialUpdate {
    prepare: |new, old| {
        keep_all_but_status(new, old);
        default(new, "status", || json!({}));
        copy(&mut new["status"], &old["status"], "certificate");
    },
    validate: validate_conditions,
};

/// Records the requester, a `UserInfo`, in place of what the client claims.
pub fn set_requester(request: &mut Value, user: &Value) {
    if let Some(spec) = part(request, "spec") {
        ["username", "uid", "groups", "extra"].iter().for_each(|field| copy(spec, user, field));
    }
}

/// Fills in the times that conditions leave out.
pub fn set_condition_times(new: &mut Value, old: &Value, now_us: i64) {
    let now = Value::from(time::rfc3339(now_us));
    for condition in part(new, "status").into_iter().flat_map(|status| each_mut(status, "conditions")) {
        let before = conditions::find(old, text(condition, "type")).filter(|old| old["status"] == condition["status"]);
        default(condition, "lastUpdateTime", || now.clone());
        default(condition, "lastTransitionTime", || before.map_or(&now, |old| &old["lastTransitionTime"]).clone());
    }
}

/// Whether a request has the condition `Approved`, `Denied` or `Failed`.
pub fn is(request: &Value, condition: &str) -> bool {
    conditions::find(request, condition).is_some()
}

fn prepare_status(new: &mut Value, old: &Value) {
    keep_all_but_status(new, old);
    for condition in part(new, "status").into_iter().flat_map(|status| each_mut(status, "conditions")) {
        let kind = text(condition, "type");
        if let Some(decision) = conditions::find(old, kind).filter(|_| DECISIONS.contains(&kind)) {
            *condition = decision.clone();
        }
    }
}

fn validate_spec(request: &Value, spec: Field<'_>, findings: &mut Findings) {
    if let Err(error) = CertificateRequest::of(request) {
        findings.invalid(spec.at.field("request"), Shown::Omitted, &error.to_string());
    }
    let usages = spec.get("usages");
    usages.require("", findings);
    usages.items().for_each(|usage| usage.one_of(USAGES, findings));
    usages.unique(findings);
    let name = spec.get("signerName");
    if name.text() == "kubernetes.io/legacy-unknown" {
        name.invalid("the legacy signerName is not allowed via this API version", findings);
    }
    signer::validate_name(name, findings);
    let message = "may not specify a duration less than 600 seconds (10 minutes)";
    spec.get("expirationSeconds").within(600.., message, findings);
}

fn validate_conditions(new: &Value, old: &Value) -> Causes {
    check(new, "status.conditions", |list, findings| {
        for condition in list.items() {
            let kind = condition.get("type");
            kind.require("", findings);
            let statuses = if FINAL.contains(&kind.text()) { &["True"] } else { conditions::STATUSES };
            condition.get("status").required_one_of(statuses, findings);
        }
        if DECISIONS.iter().all(|kind| is(new, kind)) {
            let added = if is(old, "Denied") { "Approved" } else { "Denied" };
            findings.invalid(list.at, added, "Approved and Denied conditions are mutually exclusive");
        }
        list.unique_field("type", findings);
        for kind in FINAL.iter().filter(|kind| is(old, kind) && !is(new, kind)) {
            findings.forbidden(list.at, &format!("updates may not remove a condition of type {kind:?}"));
        }
    })
}

fn validate_status(new: &Value, old: &Value) -> Causes {
    check(new, "status", |status, findings| {
        findings.extend(validate_conditions(new, old));
        for kind in DECISIONS.iter().filter(|kind| is(new, kind) && !is(old, kind)) {
            let message = format!("updates may not add a condition of type {kind:?}");
            findings.forbidden(status.at.field("conditions"), &message);
        }
        let certificate = status.get("certificate");
        match text(&old["status"], "certificate") {
            before if before == certificate.text() => {}
            "" => validate_certificate(certificate, findings),
            _ => findings.forbidden(certificate.at, "updates may not modify existing certificate content"),
        }
    })
}

fn validate_certificate(certificate: Field<'_>, findings: &mut Findings) {
    let message = match x509::certificates(&x509::bytes(certificate.value)).pop() {
        Some(Ok(_)) => return,
        Some(Err(error)) => error.to_string(),
        None => "must contain at least one CERTIFICATE PEM block".to_owned(),
    };
    findings.invalid(certificate.at, "<certificate data>", &message);
}

fn cells(request: &Value, now_us: i64) -> Vec<Cell> {
    let spec = &request["spec"];
    let mut states = vec![DECISIONS.into_iter().find(|kind| is(request, kind)).unwrap_or("Pending")];
    states.extend(is(request, "Failed").then_some("Failed"));
    states.extend((!text(&request["status"], "certificate").is_empty()).then_some("Issued"));
    let duration = spec["expirationSeconds"].as_i64().map(|seconds| time::human_duration(seconds * 1_000_000));
    vec![
        age(request, now_us),
        text(spec, "signerName").into(),
        text(spec, "username").into(),
        duration.as_deref().unwrap_or("<none>").into(),
        states.join(",").into(),
    ]
}
