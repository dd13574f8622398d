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

use crate::certificates::certificate::PEER_NAME;
use crate::environment::{PeerRequest, PeerResponse};
use crate::transport::framing::WINDOW_BYTES;
use crate::transport::framing::client::{Caller, KeepAlive};

/// An open connection, by the protocol that TLS has negotiated.
#[derive(Clone)]
pub(crate) enum Transport {
    Frames(Caller),
    Http2(http2::SendRequest<Body>),
}

impl Transport {
    pub(crate) async fn start(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        has_frames: bool,
        keep_alive: KeepAlive,
    ) -> io::Result<Self> {
        if has_frames {
            return Ok(Self::Frames(Caller::start(stream, keep_alive)));
        }
        let handshake = http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .keep_alive_interval(keep_alive.interval)
            .keep_alive_timeout(keep_alive.timeout)
            .handshake(TokioIo::new(stream));
        let (sender, connection) = handshake.await.map_err(io::Error::other)?;
        tokio::spawn(connection);
        Ok(Self::Http2(sender))
    }

    fn is_closed(&self) -> bool {
        match self {
            Self::Frames(caller) => caller.is_closed(),
            Self::Http2(sender) => sender.is_closed(),
        }
    }

    async fn call(self, mut request: PeerRequest) -> Result<PeerResponse, Status> {
        match self {
            Self::Frames(caller) => caller.call(request).await,
            Self::Http2(mut sender) => {
                let uri = format!("https://{PEER_NAME}{}", request.uri().path());
                *request.uri_mut() = uri.parse().map_err(|e| Status::from_error(Box::new(e)))?;
                let response = sender.send_request(request).await.map_err(|e| Status::from_error(Box::new(e)))?;
                Ok(response.map(Body::new))
            }
        }
    }
}

/// An attempt to connect. All calls that are made meanwhile wait for it.
type Attempt = Shared<BoxFuture<'static, Result<Transport, String>>>;

/// Carries calls to one peer.
pub(crate) struct TlsChannel {
    connect: Box<dyn Fn() -> BoxFuture<'static, io::Result<Transport>> + Send + Sync>,
    last: Mutex<Option<Attempt>>,
}

impl TlsChannel {
    pub(crate) fn new(
        connect: impl Fn() -> BoxFuture<'static, io::Result<Transport>> + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self { connect: Box::new(connect), last: Mutex::default() })
    }

    pub(crate) async fn call(self: Arc<Self>, request: PeerRequest) -> Result<PeerResponse, Status> {
        self.attempt().await.map_err(Status::unavailable)?.call(request).await
    }

    fn attempt(&self) -> Attempt {
        let mut last = self.last.lock();
        last.take_if(|last| last.peek().is_some_and(|ended| ended.as_ref().map_or(true, Transport::is_closed)));
        let attempt = last.get_or_insert_with(|| {
            let attempt = (self.connect)().map(|opened| opened.map_err(|e| e.to_string())).boxed().shared();
            // It goes on without its caller: on a slow network the handshakes take longer than some calls wait.
            tokio::spawn(attempt.clone().map(drop));
            attempt
        });
        attempt.clone()
    }
}
