//! A connection with TLS to a peer, opened at the first call and again after it broke.

use std::io;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::Status;
use tonic::body::Body;

use crate::environment::{PeerRequest, PeerResponse};
use crate::peer::certificates::certificate::PEER_NAME;
use crate::peer::transport::{PING_TIME, WINDOW_BYTES};

/// An open connection.
pub(crate) type Connection = http2::SendRequest<Body>;

/// Starts HTTP/2 on a stream.
pub(crate) async fn handshake(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> io::Result<Connection> {
    let handshake = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .keep_alive_interval(PING_TIME)
        .keep_alive_timeout(PING_TIME)
        .handshake(TokioIo::new(stream));
    let (sender, connection) = handshake.await.map_err(io::Error::other)?;
    tokio::spawn(connection);
    Ok(sender)
}

/// An attempt to connect. All calls that are made meanwhile wait for it.
type Attempt = Shared<BoxFuture<'static, Result<Connection, String>>>;

/// Carries calls to one peer.
pub(crate) struct TlsChannel {
    connect: Box<dyn Fn() -> BoxFuture<'static, io::Result<Connection>> + Send + Sync>,
    last: Mutex<Option<Attempt>>,
}

impl TlsChannel {
    pub(crate) fn new(
        connect: impl Fn() -> BoxFuture<'static, io::Result<Connection>> + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self { connect: Box::new(connect), last: Mutex::default() })
    }

    pub(crate) async fn call(
        self: Arc<Self>,
        mut request: PeerRequest,
    ) -> Result<PeerResponse, Status> {
        let mut connection = self.attempt().await.map_err(Status::unavailable)?;
        let uri = format!("https://{PEER_NAME}{}", request.uri().path());
        *request.uri_mut() = uri.parse().map_err(|e| Status::from_error(Box::new(e)))?;
        let response =
            connection.send_request(request).await.map_err(|e| Status::from_error(Box::new(e)))?;
        Ok(response.map(Body::new))
    }

    /// Whether the latest attempt to connect is under way or has failed.
    pub(crate) fn is_down(&self) -> bool {
        self.last.lock().as_ref().is_some_and(|attempt| attempt.peek().is_none_or(Result::is_err))
    }

    /// The open connection, the attempt that is under way, or else a new attempt.
    fn attempt(&self) -> Attempt {
        let mut last = self.last.lock();
        last.take_if(|attempt| match attempt.peek() {
            Some(Ok(connection)) => connection.is_closed(),
            Some(Err(_)) => true,
            None => false,
        });
        let attempt = last.get_or_insert_with(|| {
            let attempt =
                (self.connect)().map(|opened| opened.map_err(|e| e.to_string())).boxed().shared();
            // It goes on without its caller: on a slow network the handshakes take longer than some
            // calls wait.
            tokio::spawn(attempt.clone().map(drop));
            attempt
        });
        attempt.clone()
    }
}
