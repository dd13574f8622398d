//! Panic boundaries of the HTTP servers: a panic fails its request, and the connection and the process go on.

use std::convert::Infallible;
use std::pin::pin;

use api_rest::Status;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use hyper::rt::Executor;
use panic_boundary::{Part, contain_future};

/// Runs each stream of an HTTP/2 connection in a task with a boundary. A panic in a response's body resets that stream.
#[derive(Clone, Copy)]
pub struct StreamExecutor;

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for StreamExecutor {
    fn execute(&self, stream: F) {
        tokio::spawn(contain_future(Part::Request, stream));
    }
}

/// The response of a handler, or an internal error in the client's protocol when it panics.
pub async fn respond(
    is_grpc: bool,
    handler: impl Future<Output = Result<Response, Infallible>>,
) -> Result<Response, Infallible> {
    contain_future(Part::Request, pin!(handler)).await.unwrap_or_else(|panic| {
        Ok(match is_grpc {
            true => tonic::Status::internal(panic.to_string()).into_http::<Body>(),
            false => Status::from(panic).into_response(),
        })
    })
}
