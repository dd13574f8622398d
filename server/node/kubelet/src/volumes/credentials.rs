//! Sources of projected volumes that are asked for and expire: tokens, pod certificates and trust bundles.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use api_json::{Value, json};
use api_kinds::path::{integer, is_true, items, text};
use api_kinds::selector::Selector;
use api_kinds::time;
use api_kube::Reflector;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::cluster::{account_path, pod_reference, request_token, single, uid};
use crate::context::Context;
use crate::host::clock::now_us;

const CERTIFICATES: &str = "/apis/certificates.k8s.io/v1";
/// A token is renewed after this part of its life, and after a day at the latest, as by the kubelet.
const RENEW_AT_PERCENT: i64 = 80;
const RENEW_MAX_S: i64 = 86_400;
/// Trust bundles are read again after the period in which the kubelet updates volumes.
const BUNDLE_REFRESH_US: i64 = 60_000_000;
/// A pod says why it waits when its signer takes longer than this.
const SIGNING_LIMIT: Duration = Duration::from_secs(60);

/// The files of one source.
#[derive(Default)]
pub struct Credential {
    /// Path and content.
    pub files: Vec<(String, String)>,
    pub renew_at_us: i64,
}

pub async fn fetch(context: &Context, pod: &Value, source: &Value) -> Result<Credential> {
    if let Some(source) = source.get("serviceAccountToken") {
        token(context, pod, source).await.context("failed to fetch token")
    } else if let Some(source) = source.get("podCertificate") {
        certificate(context, pod, source).await.context("credential bundle is not issued yet")
    } else {
        trust_bundle(context, &source["clusterTrustBundle"]).await
    }
}

async fn token(context: &Context, pod: &Value, source: &Value) -> Result<Credential> {
    let answer = request_token(&context.client, pod, text(source, "audience"), &source["expirationSeconds"]).await?;
    let renew_in_s = RENEW_MAX_S.min(integer(&answer["spec"], "expirationSeconds") * RENEW_AT_PERCENT / 100);
    let files = vec![(text(source, "path").to_owned(), text(&answer["status"], "token").to_owned())];
    Ok(Credential { files, renew_at_us: now_us() + renew_in_s * 1_000_000 })
}

async fn trust_bundle(context: &Context, source: &Value) -> Result<Credential> {
    let list = context.client.get(&format!("{CERTIFICATES}/clustertrustbundles")).await?;
    let selector = Selector::from_object(&source["labelSelector"]);
    let chosen = items(&list, "items").iter().filter(|bundle| match source.get("name") {
        Some(name) => bundle["metadata"]["name"] == *name,
        None => {
            bundle["spec"]["signerName"] == source["signerName"] && selector.matches_json(&bundle["metadata"]["labels"])
        }
    });
    let blocks =
        chosen.flat_map(|bundle| text(&bundle["spec"], "trustBundle").split_inclusive("-----END CERTIFICATE-----"));
    let anchors: std::collections::BTreeSet<_> =
        blocks.filter_map(|block| Some(format!("{}\n", &block[block.find("-----BEGIN")?..]))).collect();
    ensure!(!anchors.is_empty() || is_true(source, "optional"), "no ClusterTrustBundle matches {source}");
    let files = vec![(text(source, "path").to_owned(), anchors.into_iter().collect())];
    Ok(Credential { files, renew_at_us: now_us() + BUNDLE_REFRESH_US })
}

async fn certificate(context: &Context, pod: &Value, source: &Value) -> Result<Credential> {
    let key = rcgen::KeyPair::generate_for(match text(source, "keyType") {
        "ECDSAP256" => &rcgen::PKCS_ECDSA_P256_SHA256,
        "ECDSAP384" => &rcgen::PKCS_ECDSA_P384_SHA384,
        "ED25519" => &rcgen::PKCS_ED25519,
        other => bail!("this node makes no {other} keys: use ECDSAP256, ECDSAP384 or ED25519"),
    })?;
    let mut stub = rcgen::CertificateParams::default();
    stub.distinguished_name = rcgen::DistinguishedName::new();
    let (account, node) = (context.client.get(&account_path(pod)).await?, context.node());
    let spec = json!({
        "signerName": source["signerName"], "podName": pod["metadata"]["name"], "podUID": uid(pod),
        "serviceAccountName": account["metadata"]["name"], "serviceAccountUID": uid(&account),
        "nodeName": context.name, "nodeUID": uid(&node), "maxExpirationSeconds": source["maxExpirationSeconds"],
        "stubPKCS10Request": STANDARD.encode(stub.serialize_request(&key)?.der()),
        "unverifiedUserAnnotations": source["userAnnotations"],
    });
    let status = tokio::time::timeout(SIGNING_LIMIT, signed(context, pod, spec)).await??;
    let (key, chain) = (key.serialize_pem(), text(&status, "certificateChain").to_owned());
    let parts = [("credentialBundlePath", format!("{key}{chain}")), ("keyPath", key), ("certificateChainPath", chain)];
    let files =
        parts.into_iter().filter_map(|(field, content)| Some((source[field].as_str()?.to_owned(), content))).collect();
    Ok(Credential { files, renew_at_us: time::parse(text(&status, "beginRefreshAt")).unwrap_or(0) })
}

/// Creates a PodCertificateRequest, and returns its status once it is issued.
async fn signed(context: &Context, pod: &Value, spec: Value) -> Result<Value> {
    let path = format!("{CERTIFICATES}/namespaces/{}/podcertificaterequests", text(&pod["metadata"], "namespace"));
    let metadata = json!({"generateName": "req-", "ownerReferences": [pod_reference(pod)]});
    let request = json!({"apiVersion": "certificates.k8s.io/v1", "kind": "PodCertificateRequest", "metadata": metadata, "spec": spec});
    let created = context.client.create(&path, &request).await?;
    let selector = format!("spec.nodeName%3D{},metadata.name%3D{}", context.name, text(&created["metadata"], "name"));
    let mut versions = Reflector::new(&context.client, format!("{path}?fieldSelector={selector}"));
    loop {
        let status = single(versions.next().await)["status"].clone();
        if let Some(verdict) = items(&status, "conditions").first() {
            ensure!(verdict["type"] == "Issued", "{}: {}", text(verdict, "reason"), text(verdict, "message"));
            return Ok(status);
        }
    }
}
