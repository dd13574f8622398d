//! Revocation checks: a node asks a master about the certificate of a client of its own port.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use api_rest::{Identity, Status};
use axum::extract::{Request, State};
use axum::routing::post;
use axum::{Json, Router};
use futures::StreamExt;
use raft_node::Node;
use trireme_pki::protocol::{REVOCATION_CHECK_PATH, RevocationCheck};

use crate::request_body;

/// How long an answer may wait for a change: less than the 65 s after which the nodes' client gives
/// up.
const WAIT_MAX: Duration = Duration::from_secs(50);
/// The largest question: TLS takes no certificate above 64 KiB, and JSON adds to it.
const BODY_BYTES_MAX: usize = 128 << 10;
/// How long a question may take to arrive: it is sent in one piece.
const BODY_LIMIT: Duration = Duration::from_secs(10);

pub fn router(node: Arc<Node>) -> Router {
    Router::new().route(REVOCATION_CHECK_PATH, post(check)).with_state(node)
}

async fn check(State(node): State<Arc<Node>>, request: Request) -> Result<Json<bool>, Status> {
    // Not 403, which an agent of 0.6.0 takes for "not revoked".
    request
        .extensions()
        .get::<Identity>()
        .and_then(Identity::node)
        .ok_or_else(Status::unauthorized)?;
    let RevocationCheck { certificate, known } =
        request_body::read_json(request, BODY_BYTES_MAX, BODY_LIMIT).await?;

    // A node that already knows the answer waits for it to change.
    let (mut is_revoked, changes) = node.revocations().follow(certificate);
    let mut changes = pin!(changes);
    let mut timeout = pin!(tokio::time::sleep(WAIT_MAX));
    while known == Some(is_revoked) {
        tokio::select! {
            Some(changed) = changes.next() => is_revoked = changed,
            () = &mut timeout => break,
            () = node.wait_for_end_of_watches() => return Err(Status::unavailable("this master is stopping")),
        }
    }
    Ok(Json(is_revoked))
}
