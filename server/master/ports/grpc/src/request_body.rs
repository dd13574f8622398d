//! Limits on the bodies of gRPC calls that others than administrators can make. tonic reads a message before any code of ours
//! sees the call, and waits for it without a limit.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use tonic::Status;
use tonic::metadata::MetadataMap;

use crate::deadline::deadline;
use crate::gzip;
use crate::rest_call::failure;

/// The largest message about an object: gRPC's default, which is above the limit of a REST body, and its frame.
const OBJECT_BYTES_MAX: usize = (4 << 20) + 5;
/// The largest message of a call that needs no credentials. A request to join has two certificate requests of 1 to 2 KB.
pub(super) const SMALL_BYTES_MAX: usize = 16 << 10;
/// How long such a message may take: as long as the handshake before it.
const SMALL_TIME_LIMIT: Duration = Duration::from_secs(10);

/// Reads the message of a call once its sender is known, against the sender's allowance.
pub(super) async fn read_authenticated(State(api): State<Arc<api_rest::Api>>, call: Request, next: Next) -> Response {
    let deadline = deadline(&MetadataMap::from_headers(call.headers().clone()));
    let read = match api.read_authenticated(call, OBJECT_BYTES_MAX, deadline).await {
        Ok(call) if gzip::is_used(&call) => {
            api.read_authenticated(gzip::inflate(call, OBJECT_BYTES_MAX), OBJECT_BYTES_MAX, deadline).await
        }
        read => read,
    };
    match read {
        Ok(call) => next.run(call).await,
        Err(status) => failure(status.code.into(), &status.to_json()).into_http(),
    }
}

/// Reads the message of a call that anybody may make.
pub(super) async fn read_small(call: Request, next: Next) -> Response {
    let (head, body) = gzip::inflate(call, SMALL_BYTES_MAX).into_parts();
    match tokio::time::timeout(SMALL_TIME_LIMIT, to_bytes(body, SMALL_BYTES_MAX)).await {
        Ok(Ok(message)) => next.run(Request::from_parts(head, Body::from(message))).await,
        Ok(Err(error)) => Status::resource_exhausted(format!("cannot read the message: {error}")).into_http(),
        Err(_) => Status::deadline_exceeded("the message did not arrive in time").into_http(),
    }
}
