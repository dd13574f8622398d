//! CertificateApproval, CertificateSigning, ClusterTrustBundleAttest: a user who acts for a signer needs a permission for that
//! signer. CertificateSubjectRestriction: no request makes an administrator.

use api_json::Value;
use api_kinds::certificates::signer;
use api_kinds::certificates::x509::CertificateRequest;
use api_kinds::equality::same;
use api_kinds::path::text;

use crate::review::{Permission, Plugin, Refusal, Review, require};

const REQUESTS: &[&str] = &["CertificateSigningRequest"];

pub(super) const APPROVAL: Plugin = Plugin { validate: approve, ..Plugin::new("CertificateApproval", REQUESTS) };
pub(super) const SIGNING: Plugin = Plugin { validate: sign, ..Plugin::new("CertificateSigning", REQUESTS) };
pub(super) const POD_SIGNING: Plugin =
    Plugin { validate: sign, ..Plugin::new("PodCertificateSigning", &["PodCertificateRequest"]) };
pub(super) const ATTESTATION: Plugin =
    Plugin { validate: attest, ..Plugin::new("ClusterTrustBundleAttest", &["ClusterTrustBundle"]) };
pub(super) const SUBJECT_RESTRICTION: Plugin =
    Plugin { validate: restrict_subject, ..Plugin::new("CertificateSubjectRestriction", REQUESTS) };

fn approve(review: &mut Review<'_>, request: &Value) -> Result<(), Refusal> {
    if review.updates("approval") {
        review.outcome.permissions.push(for_signer("approve", "requests with", request));
    }
    Ok(())
}

fn sign(review: &mut Review<'_>, request: &Value) -> Result<(), Refusal> {
    if review.updates("status") && !same(&request["status"], &review.old["status"]) {
        review.outcome.permissions.push(for_signer("sign", "requests with", request));
    }
    Ok(())
}

fn attest(review: &mut Review<'_>, bundle: &Value) -> Result<(), Refusal> {
    // Pods select bundles by their labels. The garbage collector changes none of these.
    let attested = ["/spec", "/metadata/labels", "/metadata/annotations"];
    let changes = attested.iter().any(|part| bundle.pointer(part) != review.old.pointer(part));
    if changes && !text(&bundle["spec"], "signerName").is_empty() {
        review.outcome.permissions.push(for_signer("attest", "for", bundle));
    }
    Ok(())
}

/// The permission for the signer of an object, or for all signers of its domain.
fn for_signer(verb: &'static str, phrase: &str, object: &Value) -> Permission {
    let name = text(&object["spec"], "signerName");
    Permission {
        verb,
        resource: "signers".to_owned(),
        namespace: String::new(),
        names: vec![name.to_owned(), format!("{}/*", signer::domain(name))],
        refusal: format!("user not permitted to {verb} {phrase} signerName {name:?}"),
    }
}

fn restrict_subject(review: &mut Review<'_>, request: &Value) -> Result<(), Refusal> {
    if review.creates() && request["spec"]["signerName"] == signer::CLIENT {
        let request = CertificateRequest::of(request)
            .map_err(|error| Refusal::Forbidden(format!("failed to parse CSR: {error}")))?;
        let is_administrator = request.organizations.iter().any(|group| group == "system:masters");
        require!(!is_administrator, "use of {} signer with system:masters group is not allowed", signer::CLIENT);
    }
    Ok(())
}
