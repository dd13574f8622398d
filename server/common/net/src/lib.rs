//! What servers and clients share: TCP options, graceful shutdown and the readiness probe.

pub mod cork;
pub mod graceful_shutdown;
pub mod readiness;
pub mod tcp;

use http::header::CONTENT_TYPE;

/// Whether a request is a gRPC call.
pub fn is_grpc<B>(request: &http::Request<B>) -> bool {
    request
        .headers()
        .get(CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}
