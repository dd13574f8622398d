//! The credentials that a node may ask for: its own, and those that the volumes of its pods need.

use api_json::Value;
use api_kinds::certificates::signer::{KUBELET_CLIENT, KUBELET_SERVING};
use api_kinds::certificates::x509::CertificateRequest;
use api_kinds::core::node::NODE;
use api_kinds::core::service_account::SERVICE_ACCOUNT;
use api_kinds::path::{items, text};
use api_kinds::pod::POD;
use api_kinds::storage::claim::PERSISTENT_VOLUME_CLAIM;
use api_kinds::storage::csi_driver::CSI_DRIVER;
use api_kinds::storage::volume::PERSISTENT_VOLUME;

use crate::pod;
use crate::review::{Permission, Refusal, Review, require};

pub(super) fn check_token(review: &mut Review<'_>, spec: &Value, node: &str) -> Result<(), Refusal> {
    let bound = &spec["boundObjectRef"];
    let (name, uid) = (text(bound, "name"), text(bound, "uid"));
    require!(
        bound["apiVersion"] == "v1" && bound["kind"] == "Pod" && !name.is_empty(),
        "node requested token not bound to a pod"
    );
    require!(!uid.is_empty(), "node requested token with a pod binding without a uid");
    let pod = review.existing(&POD, name)?;
    require!(
        pod["metadata"]["uid"] == uid,
        "the UID in the bound object reference ({uid}) does not match the UID in record. The object might have been deleted and then recreated"
    );
    require!(pod["spec"]["nodeName"] == node, "node requested token bound to a pod scheduled on a different node");
    require!(items(spec, "audiences").len() <= 1, "node may only request 0 or 1 audiences");
    let audience = spec["audiences"][0].as_str().unwrap_or_default();
    if !needs_audience(review, &pod, audience) {
        review.outcome.permissions.push(Permission {
            verb: "request-serviceaccounts-token-audience",
            resource: audience.to_owned(),
            namespace: review.namespace.to_owned(),
            names: vec![review.name.to_owned()],
            refusal: format!("system:node:{node} is not authorized to request tokens for audience {audience:?}"),
        });
    }
    Ok(())
}

fn needs_audience(review: &Review<'_>, pod: &Value, audience: &str) -> bool {
    let is_for_it = |request: &Value| text(request, "audience") == audience;
    let mut drivers = pod::volumes(pod).filter_map(|volume| csi_driver(review, pod, volume));
    pod::projections(pod, "serviceAccountToken").any(is_for_it)
        || drivers.any(|driver| items(&driver["spec"], "tokenRequests").iter().any(is_for_it))
}

fn csi_driver(review: &Review<'_>, pod: &Value, volume: &Value) -> Option<Value> {
    let claim = match pod::volume_type(volume) {
        "csi" => return review.get(&CSI_DRIVER, text(&volume["csi"], "driver")),
        "persistentVolumeClaim" => text(&volume["persistentVolumeClaim"], "claimName").to_owned(),
        "ephemeral" => format!("{}-{}", text(&pod["metadata"], "name"), text(volume, "name")),
        _ => return None,
    };
    let claim = review.get(&PERSISTENT_VOLUME_CLAIM, &claim)?;
    let bound = review.get(&PERSISTENT_VOLUME, text(&claim["spec"], "volumeName"))?;
    review.get(&CSI_DRIVER, text(&bound["spec"]["csi"], "driver"))
}

/// Signers believe what a PodCertificateRequest says about its pod, because it is checked here.
pub(super) fn check_pod_certificate(review: &mut Review<'_>, spec: &Value, node: &str) -> Result<(), Refusal> {
    require!(review.creates(), "node {node:?} can only create PodCertificateRequests");
    let named = text(spec, "nodeName");
    require!(named == node, "PodCertificateRequest.Spec.NodeName={named:?}, which is not the requesting node {node:?}");
    let pod = review.existing(&POD, text(spec, "podName"))?;
    let path = format!("{}/{}", review.namespace, text(spec, "podName"));
    require!(
        pod["spec"]["nodeName"] == node,
        "pod {path:?} is not running on node {node:?} named in the PodCertificateRequest"
    );
    require!(!pod::is_mirror(&pod), "pod {path:?} is a mirror pod");
    let account = text(&pod["spec"], "serviceAccountName");
    for (field, real) in [
        ("nodeUID", &review.existing(&NODE, node)?["metadata"]["uid"]),
        ("podUID", &pod["metadata"]["uid"]),
        ("serviceAccountName", &pod["spec"]["serviceAccountName"]),
        ("serviceAccountUID", &review.existing(&SERVICE_ACCOUNT, account)?["metadata"]["uid"]),
    ] {
        let named = &spec[field];
        require!(
            named == real,
            "PodCertificateRequest for pod {path:?} contains {field} ({named}) that differs from running pod ({real})"
        );
    }
    let signer = text(spec, "signerName");
    if pod::projections(&pod, "podCertificate").all(|source| source["signerName"] != signer) {
        review.outcome.permissions.push(Permission {
            verb: "request-serviceaccounts-podcertificate-signer",
            resource: signer.replace('/', ":"),
            namespace: review.namespace.to_owned(),
            names: vec![account.to_owned()],
            refusal: format!("pod {path:?} does not mount a podCertificate projected volume for signer {signer:?}"),
        });
    }
    Ok(())
}

pub(super) fn check_node_certificate(request: &Value, node: &str) -> Result<(), Refusal> {
    if matches!(text(&request["spec"], "signerName"), KUBELET_CLIENT | KUBELET_SERVING) {
        let request = CertificateRequest::of(request)
            .map_err(|error| Refusal::Forbidden(format!("unable to parse csr: {error}")))?;
        let is_own = request.common_name.strip_prefix("system:node:") == Some(node);
        require!(is_own, "can only create a node CSR with CN=system:node:{node}");
    }
    Ok(())
}
