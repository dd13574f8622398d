//! The end of a connection that answers calls.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::task::{Poll, ready};

use futures::{FutureExt, StreamExt, stream};
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::Status;
use tonic::body::Body;

use super::body::{IncomingBody, frames_of};
use super::connection::{Connection, Side};
use super::frame::Frame;
use crate::environment::{PeerHandler, PeerRequest};

/// Answers the calls of a connection. After `shutdown` it refuses new ones, and ends with the last one that is open.
pub(crate) async fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    handler: PeerHandler,
    shutdown: impl Future<Output = ()>,
) {
    let mut connection = Connection::new(Side::Server, stream);
    let (mut shutdown, mut is_stopping) = (pin!(shutdown), false);
    let ended = poll_fn(|context| -> Poll<io::Result<()>> {
        is_stopping = is_stopping || shutdown.as_mut().poll(context).is_ready();
        while let Poll::Ready((id, uri)) = connection.poll_receive(context)? {
            let (incoming, body) = IncomingBody::channel();
            let mut request = PeerRequest::new(Body::new(body));
            *request.uri_mut() = uri;
            let refusal = async { Status::unavailable("this member is stopping").into_http() };
            let response = if is_stopping { refusal.boxed() } else { handler(request) };
            let frames = response.map(|response| {
                let (head, body) = response.into_parts();
                stream::iter([Frame::Headers(head.headers)]).chain(frames_of(body))
            });
            connection.add(id, incoming, frames.flatten_stream());
        }
        ready!(connection.poll_send(context))?;
        if is_stopping && !connection.has_calls() { Poll::Ready(Ok(())) } else { Poll::Pending }
    });
    if let Err(error) = ended.await {
        connection.fail(&error);
    }
}
