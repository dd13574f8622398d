//! CA rotation on the API port: an administrator gives each master the CA's new files, and nodes ask which CAs to trust.
//!
//! Nodes ask here and do not read `kube-root-ca.crt`, which users of a namespace can change.

use std::path::PathBuf;

use anyhow::Context;
use api_json::Value;
use api_rest::Status;
use api_types::View;
use api_types::core::Node;
use axum::extract::State;
use axum::routing::get;
use axum::{Extension, Json, Router};
use serde::{Deserialize, Serialize};
use trireme_api_port::connection_identity::ClusterCertificate;
use trireme_pki::certificates::{self, entries};
use trireme_pki::rotation::{CaFiles, CaWatch};

use crate::upgrade::hex;

/// GET answers everybody with a [`CaStatus`]. POST takes [`CaFiles`].
pub const PATH: &str = "/trireme/ca";

/// The CA with which a master runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct CaStatus {
    /// The CAs that are trusted, PEM.
    pub ca_pem: String,
    /// The subject of the one that signs; `None` on a master without its key.
    pub signer: Option<String>,
    /// Whether a rotation has ever begun. Until then a node's `ca.crt` is its administrator's.
    pub is_rotated: bool,
    /// The issuers of the certificates of the master's ports.
    pub port_issuers: Vec<String>,
}

/// What a node records in its Node, so that a rotation knows how far it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCredentials {
    /// The subjects of the CAs that it trusts.
    pub trusts: Vec<String>,
    /// The issuer of its certificate.
    pub issuer: String,
    /// SHA-256 of its public key.
    pub key: String,
}

impl NodeCredentials {
    /// The annotation that has them, as JSON.
    pub const ANNOTATION: &str = "trireme.io/credentials";

    /// Those of a node with these CAs and this certificate.
    pub fn new(ca_pem: &str, cert_pem: &str) -> anyhow::Result<Self> {
        Ok(Self {
            trusts: entries(ca_pem).into_iter().map(|entry| entry.subject).collect(),
            issuer: entries(cert_pem).into_iter().next().context("no certificate")?.issuer,
            key: hex(&certificates::parse(cert_pem)?.key_hash),
        })
    }

    /// Those in a Node.
    pub fn of(node: &Value) -> Option<Self> {
        api_json::from_str(Node::of(node).metadata().annotations().get(Self::ANNOTATION)?).ok()
    }
}

/// A master's route.
pub fn router(ca: CaWatch, tls_dir: PathBuf) -> Router {
    Router::new().route(PATH, get(status).post(install)).with_state((ca, tls_dir))
}

async fn status(State((ca, _)): State<(CaWatch, PathBuf)>) -> Json<CaStatus> {
    let ca = ca.borrow().clone();
    Json(CaStatus {
        is_rotated: ca.authority.as_ref().is_some_and(|it| it.has_successor() || it.has_predecessor()),
        signer: ca.authority.map(|authority| authority.own.subject.clone()),
        ca_pem: ca.ca_pem,
        port_issuers: ca.port_issuers,
    })
}

/// Writes the files. The master takes them up as it does all new certificates.
async fn install(
    State((_, tls_dir)): State<(CaWatch, PathBuf)>,
    shown: Option<Extension<ClusterCertificate>>,
    request: axum::extract::Request,
) -> Result<Json<()>, Status> {
    /// Far more than the files have after any number of rotations.
    const BODY_BYTES_MAX: usize = 256 << 10;
    let Some(shown) = shown.filter(|shown| shown.is_valid && shown.certificate.is_in("system:masters")) else {
        let why = "forbidden: rotating the CA needs a certificate of system:masters from the cluster's own CA";
        return Err(Status::not_authorized(why.to_owned()));
    };
    let body = axum::body::to_bytes(request.into_body(), BODY_BYTES_MAX).await;
    let files = api_json::from_slice::<CaFiles>(&body.map_err(|_| Status::too_large(BODY_BYTES_MAX))?);
    let files = files.map_err(|_| Status::bad_request("the texts of ca.crt and ca.key are expected"))?;
    let written = tokio::task::spawn_blocking(move || files.install(&tls_dir)).await.map_err(Status::internal)?;
    written.map_err(|error| Status::bad_request(format!("{error:#}")))?;
    tracing::info!(user = shown.certificate.user, serial = shown.certificate.serial, "the CA's files are replaced");
    Ok(Json(()))
}
