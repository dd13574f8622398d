//! Connecting to a peer, and one exchange with it.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use api_rest::outbound::{ClientCertificate, DialError, Dialer, Peer, Proxy, ProxyScheme, Tls, Trust};
use axum::body::Body;
use http::{Request, Response, StatusCode, header};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use raft_state::store::BoxFuture;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use trireme_net::tcp;
use trireme_pki::CertifiedKey;
use trireme_pki::credentials::MasterIdentity;
use trireme_pki::keyring::Keyring;

use crate::front_proxy::FrontProxy;
use crate::pool::{Connection, Pool};
use crate::tls::Credentials;
use crate::tunnel::{Stream, Tunnel};
use crate::{abrupt_close, proxy};

/// For connecting and shaking hands: client-go's limit for the handshake.
const CONNECT_LIMIT: Duration = Duration::from_secs(10);

/// The dialer of a master. Clones share connections and certificates.
#[derive(Clone)]
pub struct NetworkDialer {
    credentials: Arc<Credentials>,
    pool: Arc<Pool>,
    tunnel: Arc<dyn Tunnel>,
}

impl NetworkDialer {
    /// A dialer that reaches peers on nodes through `tunnel`, and all others directly.
    pub fn new(
        identity: MasterIdentity,
        keyring: &Keyring,
        front_proxy_ca: Option<&CertifiedKey>,
        tunnel: Arc<dyn Tunnel>,
    ) -> Result<Self> {
        let front_proxy = front_proxy_ca.map_or_else(|| FrontProxy::derive(keyring), FrontProxy::inherit)?;
        let credentials = Arc::new(Credentials::new(identity, front_proxy));
        Ok(Self { credentials, pool: Arc::default(), tunnel })
    }

    /// Takes a renewed certificate for new connections.
    pub fn set_identity(&self, identity: MasterIdentity) {
        *self.credentials.master.lock() = identity;
    }

    async fn exchange(self, peer: Peer, mut request: Request<Body>) -> Result<Response<Body>> {
        if !request.headers().contains_key(header::HOST) {
            request.headers_mut().insert(header::HOST, peer.authority().try_into()?);
        }
        proxy::address(&peer, &mut request)?;
        let client = request.extensions_mut().remove::<OnUpgrade>();
        let (connection, mut response) = self.round_trip(&peer, request).await?;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            let client = client.context("the server switched protocols without an upgrade request")?;
            tokio::spawn(splice(client, hyper::upgrade::on(&mut response)));
        } else {
            tokio::spawn(self.pool.keep(peer, connection));
        }
        Ok(response.map(Body::new))
    }

    async fn round_trip(&self, peer: &Peer, mut request: Request<Body>) -> Result<(Connection, Response<Incoming>)> {
        while let Some(mut connection) = self.pool.take(peer) {
            match connection.try_send_request(request).await {
                Ok(response) => return Ok((connection, response)),
                // A request comes back when the server had closed the connection before any of it was sent.
                Err(mut error) => request = error.take_message().ok_or_else(|| error.into_error())?,
            }
        }
        let connected = tokio::time::timeout(CONNECT_LIMIT, self.connect(peer)).await;
        let mut connection = connected.with_context(|| format!("dial tcp {}: i/o timeout", peer.authority()))??;
        let response = connection.send_request(request).await?;
        Ok((connection, response))
    }

    async fn connect(&self, peer: &Peer) -> Result<Connection> {
        let mut stream = match &peer.proxy {
            Some(proxy) => self.open_through(proxy, peer).await.context("proxyconnect")?,
            None => self.open(peer).await.with_context(|| format!("dial tcp {}", peer.authority()))?,
        };
        if let Some(tls) = &peer.tls {
            stream = self.secure(stream, tls).await?;
        }
        let (connection, driver) =
            http1::Builder::new().title_case_headers(true).handshake(TokioIo::new(stream)).await?;
        // Its errors reach the reader of the answer.
        tokio::spawn(driver.with_upgrades());
        Ok(connection)
    }

    async fn secure(&self, stream: Box<dyn Stream>, tls: &Tls) -> Result<Box<dyn Stream>> {
        let connector = TlsConnector::from(Arc::new(self.credentials.client_config(tls)?));
        let name = ServerName::try_from(tls.server_name.clone())?;
        Ok(abrupt_close::tolerate(connector.connect(name, stream).await.context("tls")?))
    }

    /// As in Go, a proxy that speaks TLS is verified with the authorities of the peer.
    async fn open_through(&self, proxy: &Proxy, peer: &Peer) -> Result<Box<dyn Stream>> {
        let first =
            Peer { host: proxy.host.clone(), port: proxy.port, node: None, is_claimed: false, tls: None, proxy: None };
        let mut stream = self.open(&first).await.with_context(|| format!("dial tcp {}", first.authority()))?;
        if proxy.scheme == ProxyScheme::Https {
            let own = peer.tls.as_ref().map(|tls| (tls.trust.clone(), tls.certificate.clone()));
            let (trust, certificate) = own.unwrap_or((Trust::System, ClientCertificate::None));
            stream = self.secure(stream, &Tls { server_name: first.host, trust, certificate }).await?;
        }
        proxy::handshake(&mut *stream, proxy, peer).await?;
        Ok(stream)
    }

    async fn open(&self, peer: &Peer) -> io::Result<Box<dyn Stream>> {
        if let Some(node) = &peer.node
            && let Some(stream) = self.tunnel.open(node, &peer.host, peer.port).await?
        {
            return Ok(stream);
        }
        let stream = TcpStream::connect(&resolve(peer).await?[..]).await?;
        tcp::set_options(&stream)?;
        Ok(Box::new(stream))
    }
}

impl Dialer for NetworkDialer {
    fn send(&self, peer: Peer, request: Request<Body>) -> BoxFuture<'static, Result<Response<Body>, DialError>> {
        let dialer = self.clone();
        Box::pin(async {
            dialer.exchange(peer, request).await.map_err(|error| DialError::Transport(format!("{error:#}")))
        })
    }

    fn front_proxy_ca(&self) -> Option<&str> {
        Some(&self.credentials.front_proxy.ca_pem)
    }
}

/// The addresses of a peer that may be dialled. The name is looked up once: a second answer could be another.
pub(super) async fn resolve(peer: &Peer) -> io::Result<Vec<SocketAddr>> {
    let found = tokio::net::lookup_host((peer.host.as_str(), peer.port)).await?;
    let allowed: Vec<_> = found.filter(|address| peer.allows(address.ip())).collect();
    if allowed.is_empty() {
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, "address not allowed"));
    }
    Ok(allowed)
}

/// Copies between two upgraded connections until both have ended.
async fn splice(client: OnUpgrade, server: OnUpgrade) {
    let Ok((client, server)) = tokio::try_join!(client, server) else { return };
    if let Err(error) = tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(server)).await {
        tracing::debug!("an upgraded connection broke: {error}");
    }
}
