//! CA rotation on the API port: an administrator gives each master the CA's new files, and nodes ask which CAs to trust.
//!
//! Nodes ask here and do not read `kube-root-ca.crt`, which users of a namespace can change.

use std::path::PathBuf;

use api_rest::Status;
use axum::extract::State;
use axum::routing::get;
use axum::{Extension, Json, Router};
use trireme_https::connection_identity::ClusterCertificate;
use trireme_pki::protocol::{CA_PATH, CaStatus};
use trireme_pki::rotation::{CaFiles, CaWatch};

/// A master's route.
pub fn router(ca: CaWatch, tls_dir: PathBuf) -> Router {
    Router::new().route(CA_PATH, get(status).post(install)).with_state((ca, tls_dir))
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
    let files = files.map_err(|_| Status::bad_request("the body must have the contents of ca.crt and ca.key"))?;
    let written = tokio::task::spawn_blocking(move || files.install(&tls_dir)).await.map_err(Status::internal)?;
    written.map_err(|error| Status::bad_request(format!("{error:#}")))?;
    tracing::info!(user = shown.certificate.user, serial = shown.certificate.serial, "replaced the CA's files");
    Ok(Json(()))
}
