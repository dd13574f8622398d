//! The credentials that a node may ask for: its own, and those that the volumes of its pods need.

use api_kinds::certificates::signer::{KUBELET_CLIENT, KUBELET_SERVING};
use api_kinds::certificates::x509::CertificateRequest;
use api_kinds::core::node::NODE;
use api_kinds::core::service_account::SERVICE_ACCOUNT;
use api_kinds::pod::POD;
use api_kinds::storage::claim::PERSISTENT_VOLUME_CLAIM;
use api_kinds::storage::csi_driver::CSI_DRIVER;
use api_kinds::storage::volume::PERSISTENT_VOLUME;
use api_types::View;
use api_types::authentication::TokenRequestSpec;
use api_types::certificates::{CertificateSigningRequest, PodCertificateRequestSpec};
use api_types::core::{
    Node, PersistentVolume, PersistentVolumeClaim, Pod, PodSpec, ServiceAccount, Volume,
    VolumeProjection,
};
use api_types::meta::ObjectMeta;
use api_types::storage::CSIDriver;

use crate::pod;
use crate::review::{Permission, Refusal, Review, require};

pub(super) fn check_token(
    review: &mut Review<'_>,
    spec: &TokenRequestSpec,
    node: &str,
) -> Result<(), Refusal> {
    let bound = spec.bound_object_ref();
    let name = bound.name();
    let uid = bound.uid();
    require!(
        bound.api_version() == "v1" && bound.kind() == "Pod" && !name.is_empty(),
        "node requested token not bound to a pod"
    );
    require!(!uid.is_empty(), "node requested token with a pod binding without a uid");

    let pod: Pod = review.existing(&POD, name)?;
    require!(
        pod.metadata().uid() == uid,
        "the UID in the bound object reference ({uid}) does not match the UID in record. The object might have been deleted and then recreated"
    );
    require!(
        pod.spec().node_name() == node,
        "node requested token bound to a pod scheduled on a different node"
    );

    // An audience that no volume of the pod needs requires a permission.
    require!(spec.audiences().len() <= 1, "node may only request 0 or 1 audiences");
    let audience = spec.audiences().first().unwrap_or_default();
    if !needs_audience(review, &pod, audience) {
        review.outcome.permissions.push(Permission {
            verbs: vec!["request-serviceaccounts-token-audience"],
            resource: audience.to_owned(),
            namespace: review.namespace.to_owned(),
            names: vec![review.name.to_owned()],
            refusal: format!(
                "system:node:{node} is not authorized to request tokens for audience {audience:?}"
            ),
        });
    }
    Ok(())
}

fn needs_audience(review: &Review<'_>, pod: &Pod, audience: &str) -> bool {
    let mut drivers =
        pod.spec().volumes().iter().filter_map(|volume| csi_driver(review, pod, volume));
    pod::projections(pod, VolumeProjection::SERVICE_ACCOUNT_TOKEN)
        .any(|token| token.audience() == audience)
        || drivers.any(|driver| {
            driver.spec().token_requests().iter().any(|token| token.audience() == audience)
        })
}

fn csi_driver(review: &Review<'_>, pod: &Pod, volume: &Volume) -> Option<CSIDriver> {
    if let Some(csi) = volume.csi().present() {
        return review.get(&CSI_DRIVER, csi.driver());
    }
    let claim = match volume.ephemeral().present() {
        Some(_) => format!("{}-{}", pod.metadata().name(), volume.name()),
        None => volume.persistent_volume_claim().present()?.claim_name().to_owned(),
    };
    let claim: PersistentVolumeClaim = review.get(&PERSISTENT_VOLUME_CLAIM, &claim)?;
    let bound: PersistentVolume = review.get(&PERSISTENT_VOLUME, claim.spec().volume_name())?;
    review.get(&CSI_DRIVER, bound.spec().csi().driver())
}

/// Signers trust what a PodCertificateRequest says about its pod, because it is checked here.
pub(super) fn check_pod_certificate(
    review: &mut Review<'_>,
    spec: &PodCertificateRequestSpec,
    node: &str,
) -> Result<(), Refusal> {
    require!(review.creates(), "node {node:?} can only create PodCertificateRequests");
    let named = spec.node_name();
    require!(
        named == node,
        "PodCertificateRequest.Spec.NodeName={named:?}, which is not the requesting node {node:?}"
    );

    let pod: Pod = review.existing(&POD, spec.pod_name())?;
    let path = format!("{}/{}", review.namespace, spec.pod_name());
    require!(
        pod.spec().node_name() == node,
        "pod {path:?} is not running on node {node:?} named in the PodCertificateRequest"
    );
    require!(!pod::is_mirror(&pod), "pod {path:?} is a mirror pod");

    let account = pod.spec().service_account_name();
    let stored_node: Node = review.existing(&NODE, node)?;
    let stored_account: ServiceAccount = review.existing(&SERVICE_ACCOUNT, account)?;
    for (field, real) in [
        (PodCertificateRequestSpec::NODE_UID, stored_node.metadata().json_at(ObjectMeta::UID)),
        (PodCertificateRequestSpec::POD_UID, pod.metadata().json_at(ObjectMeta::UID)),
        (
            PodCertificateRequestSpec::SERVICE_ACCOUNT_NAME,
            pod.spec().json_at(PodSpec::SERVICE_ACCOUNT_NAME),
        ),
        (
            PodCertificateRequestSpec::SERVICE_ACCOUNT_UID,
            stored_account.metadata().json_at(ObjectMeta::UID),
        ),
    ] {
        let named = spec.json_at(field);
        require!(
            named == real,
            "PodCertificateRequest for pod {path:?} contains {field} ({named}) that differs from running pod ({real})"
        );
    }

    // A signer that no volume of the pod names requires a permission.
    let signer = spec.signer_name();
    if pod::projections(&pod, VolumeProjection::POD_CERTIFICATE)
        .all(|source| source.signer_name() != signer)
    {
        review.outcome.permissions.push(Permission {
            verbs: vec!["request-serviceaccounts-podcertificate-signer"],
            resource: signer.replace('/', ":"),
            namespace: review.namespace.to_owned(),
            names: vec![account.to_owned()],
            refusal: format!("pod {path:?} does not mount a podCertificate projected volume for signer {signer:?}"),
        });
    }
    Ok(())
}

pub(super) fn check_node_certificate(
    request: &CertificateSigningRequest,
    node: &str,
) -> Result<(), Refusal> {
    if matches!(request.spec().signer_name(), KUBELET_CLIENT | KUBELET_SERVING) {
        let request = CertificateRequest::of(request.json())
            .map_err(|error| Refusal::Forbidden(format!("unable to parse csr: {error}")))?;
        let is_own = request.common_name.strip_prefix("system:node:") == Some(node);
        require!(is_own, "can only create a node CSR with CN=system:node:{node}");
    }
    Ok(())
}
