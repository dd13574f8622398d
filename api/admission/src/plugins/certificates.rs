//! CertificateApproval, CertificateSigning, ClusterTrustBundleAttest: a user who acts for a signer
//! needs a permission for that signer. CertificateSubjectRestriction: no certificate request may
//! make its sender an administrator.

use api_json::Value;
use api_kinds::certificates::signer;
use api_kinds::certificates::x509::CertificateRequest;
use api_kinds::equality::same;
use api_types::View;
use api_types::certificates::{
    CertificateSigningRequest, ClusterTrustBundle, PodCertificateRequest,
};

use crate::review::{Permission, Plugin, Refusal, Review, require, validating};

const REQUESTS: &[&str] = &["CertificateSigningRequest"];

pub(super) const APPROVAL: Plugin =
    Plugin { validate: validating!(approve), ..Plugin::new("CertificateApproval", REQUESTS) };
pub(super) const SIGNING: Plugin =
    Plugin { validate: validating!(sign), ..Plugin::new("CertificateSigning", REQUESTS) };
pub(super) const POD_SIGNING: Plugin = Plugin {
    validate: validating!(sign_for_pod),
    ..Plugin::new("PodCertificateSigning", &["PodCertificateRequest"])
};
pub(super) const ATTESTATION: Plugin = Plugin {
    validate: validating!(attest),
    ..Plugin::new("ClusterTrustBundleAttest", &["ClusterTrustBundle"])
};
pub(super) const SUBJECT_RESTRICTION: Plugin = Plugin {
    validate: validating!(restrict_subject),
    ..Plugin::new("CertificateSubjectRestriction", REQUESTS)
};

fn approve(review: &mut Review<'_>, request: &CertificateSigningRequest) -> Result<(), Refusal> {
    if review.updates("approval") {
        let signer = request.spec().signer_name();
        review.outcome.permissions.push(for_signer("approve", "requests with", signer));
    }
    Ok(())
}

fn sign(review: &mut Review<'_>, request: &CertificateSigningRequest) -> Result<(), Refusal> {
    let old = CertificateSigningRequest::of(review.old);
    check_signing(
        review,
        request.spec().signer_name(),
        request.status().json(),
        old.status().json(),
    )
}

fn sign_for_pod(review: &mut Review<'_>, request: &PodCertificateRequest) -> Result<(), Refusal> {
    let old = PodCertificateRequest::of(review.old);
    check_signing(
        review,
        request.spec().signer_name(),
        request.status().json(),
        old.status().json(),
    )
}

fn check_signing(
    review: &mut Review<'_>,
    signer: &str,
    status: &Value,
    old_status: &Value,
) -> Result<(), Refusal> {
    if review.updates("status") && !same(status, old_status) {
        review.outcome.permissions.push(for_signer("sign", "requests with", signer));
    }
    Ok(())
}

fn attest(review: &mut Review<'_>, bundle: &ClusterTrustBundle) -> Result<(), Refusal> {
    // Pods select bundles by their labels. The garbage collector changes none of these.
    let [new, old] = [bundle, ClusterTrustBundle::of(review.old)]
        .map(|bundle| (bundle.spec(), bundle.metadata().labels(), bundle.metadata().annotations()));
    let signer = bundle.spec().signer_name();
    if new != old && !signer.is_empty() {
        review.outcome.permissions.push(for_signer("attest", "for", signer));
    }
    Ok(())
}

/// The permission for a signer, or for all signers of its domain.
fn for_signer(verb: &'static str, phrase: &str, name: &str) -> Permission {
    Permission {
        verbs: vec![verb],
        resource: "signers".to_owned(),
        namespace: String::new(),
        names: vec![name.to_owned(), format!("{}/*", signer::domain(name))],
        refusal: format!("user not permitted to {verb} {phrase} signerName {name:?}"),
    }
}

fn restrict_subject(
    review: &mut Review<'_>,
    request: &CertificateSigningRequest,
) -> Result<(), Refusal> {
    if review.creates() && request.spec().signer_name() == signer::CLIENT {
        let request = CertificateRequest::of(request.json())
            .map_err(|error| Refusal::Forbidden(format!("failed to parse CSR: {error}")))?;
        let is_administrator = request.organizations.iter().any(|group| group == "system:masters");
        require!(
            !is_administrator,
            "use of {} signer with system:masters group is not allowed",
            signer::CLIENT
        );
    }
    Ok(())
}
