//! The listener of the peer port: accepts TLS connections from members.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt;
use raft_proto::peer::peer_server::PeerServer;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio_rustls::TlsAcceptor;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Server;
use tonic::transport::server::Connected;
use tower::{Service, ServiceExt};

use crate::config::PeerTls;
use crate::environment::Environment;
use crate::peer::certificates::certificate::Certificate;
use crate::peer::certificates::revocations::Revocations;
use crate::peer::connections::MESSAGE_BYTES_MAX;
use crate::peer::identity::{PeerIdentity, require_member};
use crate::peer::service::append::observe_bytes;
use crate::peer::service::grpc::PeerService;
use crate::peer::transport::external::{ExternalTransport, PeerIo};
use crate::peer::transport::{PING_TIME, WINDOW_BYTES, socket, tls};

/// A connection without a finished TLS handshake is dropped after this time.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait after an error of `accept`: file descriptors have run out, until other
/// connections end.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The certificate for new connections: the latest that is usable.
pub(crate) struct ServerCertificate {
    source: watch::Receiver<PeerTls>,
    /// This member's name.
    name: String,
    handshake: Handshake,
}

impl ServerCertificate {
    pub(crate) fn new(
        mut source: watch::Receiver<PeerTls>,
        name: &str,
        revocations: Revocations,
    ) -> Result<Self, String> {
        let handshake = Handshake::new(&source.borrow_and_update(), name, revocations)?;
        Ok(Self { source, name: name.to_owned(), handshake })
    }

    fn latest(&mut self) -> Handshake {
        if self.source.has_changed().unwrap_or(false) {
            let revocations = self.handshake.revocations.clone();
            match Handshake::new(&self.source.borrow_and_update(), &self.name, revocations) {
                Ok(handshake) => self.handshake = handshake,
                Err(error) => tracing::error!(
                    "the new peer certificate is not usable, the old one stays: {error}"
                ),
            }
        }
        self.handshake.clone()
    }
}

/// Turns an accepted socket into the connection of an authenticated peer.
#[derive(Clone)]
struct Handshake {
    config: Arc<ServerConfig>,
    own: Arc<Certificate>,
    /// Whether this member's certificate has its name. If not, the other members' certificates will
    /// not have theirs either.
    is_named: bool,
    revocations: Revocations,
}

impl Handshake {
    fn new(tls: &PeerTls, name: &str, revocations: Revocations) -> Result<Self, String> {
        let (config, own) = tls::server_config(tls).map_err(|e| e.to_string())?;
        let is_named = own.user == name;
        if !is_named {
            tracing::warn!(
                "the peer certificate is for {}, not for {name}: member ids are not tied to certificates until each master has one with its name (`trireme certs issue`)",
                own.user
            );
        }
        Ok(Self { config, own, is_named, revocations })
    }

    async fn accept(self, socket: TcpStream) -> io::Result<PeerStream> {
        let ip = socket.peer_addr().ok().map(|address| address.ip());
        socket::set_options(&socket)?;
        // The caller knows how much it has sent, so it decides when a connection has stalled.
        socket::set_user_timeout(&socket, PING_TIME)?;

        let stream = TlsAcceptor::from(self.config)
            .accept(BufReader::with_capacity(READ_BYTES, socket))
            .await?;
        let certificate = Arc::new(tls::peer_certificate(stream.get_ref().1)?);
        let (stream, validity) = self.revocations.guard(stream, &certificate);
        // A certificate that masters share names none of them.
        let is_named = self.is_named && certificate.key_hash != self.own.key_hash;
        Ok(PeerStream {
            stream: Box::new(stream),
            identity: Some(PeerIdentity { ip, certificate, validity, is_named }),
        })
    }
}

/// The most bytes that one system call reads from a peer. rustls alone would make a call for every
/// 4 KiB.
const READ_BYTES: usize = 32 << 10;

/// A connection of a peer. tonic gives each of its requests the identity.
struct PeerStream {
    stream: Box<dyn PeerIo>,
    /// `None` when an external transport has authenticated the peer.
    identity: Option<PeerIdentity>,
}

impl Connected for PeerStream {
    type ConnectInfo = Option<PeerIdentity>;

    fn connect_info(&self) -> Option<PeerIdentity> {
        self.identity.clone()
    }
}

impl AsyncRead for PeerStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// Where requests of peers arrive.
pub(crate) enum PeerListener {
    /// A socket, and the certificate to show.
    Tls(TcpListener, ServerCertificate),
    /// The program's own listeners.
    External(Arc<dyn ExternalTransport>),
    /// The simulator's network.
    Environment(Arc<dyn Environment>),
}

impl PeerListener {
    /// Serves until `closed` says so.
    pub(crate) fn serve(self, service: PeerService, closed: watch::Receiver<bool>) {
        let service = PeerServer::new(service)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        let (connected, incoming) = mpsc::unbounded_channel();
        match self {
            Self::Tls(listener, certificate) => {
                let accepting = tokio::spawn(accept(listener, certificate, connected));
                serve(accepting, incoming, service, closed);
            }
            Self::External(transport) => {
                // Sending fails only while this member stops.
                let admit =
                    move |stream| drop(connected.send(Ok(PeerStream { stream, identity: None })));
                serve(tokio::spawn(transport.listen(Arc::new(admit))), incoming, service, closed);
            }
            Self::Environment(environment) => environment.listen(Arc::new(move |request| {
                let answer = service.clone().call(observe_bytes(request));
                answer.map(|answer| answer.unwrap_or_else(|never| match never {})).boxed()
            })),
        }
    }
}

fn serve(
    accepting: JoinHandle<()>,
    incoming: mpsc::UnboundedReceiver<io::Result<PeerStream>>,
    service: PeerServer<PeerService>,
    mut closed: watch::Receiver<bool>,
) {
    let guarded = InterceptedService::new(service, require_member).map_request(observe_bytes);
    let server = Server::builder()
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .http2_keepalive_interval(Some(PING_TIME))
        .http2_keepalive_timeout(Some(PING_TIME));

    let incoming = UnboundedReceiverStream::new(incoming);
    let serving = server.serve_with_incoming_shutdown(guarded, incoming, async move {
        // Waiting fails if the member was dropped. The port closes then too.
        let _ = closed.wait_for(|closed| *closed).await;
        // The socket closes at once, so that other members see that this process no longer listens.
        accepting.abort();
    });
    tokio::spawn(async move {
        if let Err(error) = serving.await {
            tracing::error!("the peer port failed: {error}");
        }
    });
}

/// Accepts connections. Each handshake runs in a task of its own, so that a slow one delays no
/// other.
async fn accept(
    listener: TcpListener,
    mut certificate: ServerCertificate,
    connected: mpsc::UnboundedSender<io::Result<PeerStream>>,
) {
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!("accepting on the peer port: {error}");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };

        let handshake = certificate.latest().accept(stream);
        let connected = connected.clone();
        tokio::spawn(async move {
            match tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await {
                // Sending fails only while this member stops.
                Ok(Ok(stream)) => drop(connected.send(Ok(stream))),
                Ok(Err(error)) => tracing::debug!("a handshake on the peer port failed: {error}"),
                Err(_) => tracing::debug!("a handshake on the peer port took too long"),
            }
        });
    }
}
