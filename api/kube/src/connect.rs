//! The connection to a master.

use std::sync::Arc;
use std::time::Duration;

use api_http::Stream;
use bytes::Bytes;
use http::{Request, Uri};
use http_body_util::Full;
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use tokio::sync::watch;

use super::error::Error;
use super::routing::Routing;

/// A master that does not finish TCP's and TLS's handshakes within this is passed over.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);
/// The handshake timeout through a proxy, which adds round trips and a name lookup: Go's limit for
/// a TLS handshake.
const PROXY_CONNECT_LIMIT: Duration = Duration::from_secs(10);
/// A connection that is silent for this long is pinged, and closed when it stays silent for as long
/// again.
const KEEP_ALIVE: Duration = Duration::from_secs(5);
/// The interval of readiness probes while a request waits: longer than an election, and well within
/// the period of a node's Lease.
const PROBE_INTERVAL: Duration = Duration::from_secs(3);

/// The API servers, and the certificate to use.
#[derive(Clone, Debug)]
pub struct Options {
    /// `host:port` of each API server.
    pub endpoints: Vec<String>,
    /// The cluster's authority, PEM.
    pub ca_pem: String,
    /// Client certificate, PEM.
    pub cert_pem: String,
    /// Its key, PEM.
    pub key_pem: String,
    /// A bearer token, in place of the certificate.
    pub token: Option<String>,
    /// The `User-Agent` of requests. Its first word names the field manager of writes.
    pub user_agent: Option<&'static str>,
    /// How the API servers are reached.
    pub routing: Routing,
}

impl Options {
    /// Addresses, and certificates as PEM.
    pub fn new(endpoints: Vec<String>, ca_pem: String, cert_pem: String, key_pem: String) -> Self {
        Self {
            endpoints,
            ca_pem,
            cert_pem,
            key_pem,
            token: None,
            user_agent: None,
            routing: Routing::default(),
        }
    }

    /// Addresses, the authority as PEM, and a bearer token.
    pub fn with_token(endpoints: Vec<String>, ca_pem: String, token: String) -> Self {
        Self { token: Some(token), ..Self::new(endpoints, ca_pem, String::new(), String::new()) }
    }
}

/// A connection to one master.
pub(super) struct Connection {
    pub(super) sender: SendRequest<Full<Bytes>>,
    /// Turns true when the master is found unready or dead, which ends the watches on this
    /// connection.
    pub(super) is_unready: watch::Sender<bool>,
    /// Keeps [`mark_when_dead`] running while there is no watch.
    _in_use: watch::Receiver<bool>,
}

impl Connection {
    /// Probes the master while a request waits, and returns when it is not ready. A master that
    /// has lost its quorum still answers pings, and holds requests for a while before it refuses
    /// them.
    pub(super) async fn found_unready(&self) {
        loop {
            tokio::time::sleep(PROBE_INTERVAL).await;
            let mut probe = Request::new(Full::default());
            *probe.uri_mut() = Uri::from_static("https://trireme/readyz");
            let answer = self.sender.clone().send_request(probe).await;
            if answer.is_ok_and(|answer| answer.status().is_server_error()) {
                self.is_unready.send_replace(true);
                return;
            }
        }
    }
}

pub(super) fn tls(options: &Options) -> Result<Arc<ClientConfig>, Error> {
    let malformed =
        |error: &dyn std::fmt::Display| Error::Malformed(format!("certificates: {error}"));
    let certificates =
        |pem: &str| CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>();

    let mut roots = RootCertStore::empty();
    for certificate in certificates(&options.ca_pem).map_err(|error| malformed(&error))? {
        roots.add(certificate).map_err(|error| malformed(&error))?;
    }

    let builder = tls_provider::client_builder().with_root_certificates(roots);
    let mut config = if options.token.is_some() {
        builder.with_no_client_auth()
    } else {
        let chain = certificates(&options.cert_pem).map_err(|error| malformed(&error))?;
        let key = PrivateKeyDer::from_pem_slice(options.key_pem.as_bytes())
            .map_err(|error| malformed(&error))?;
        builder.with_client_auth_cert(chain, key).map_err(|error| malformed(&error))?
    };
    config.kx_selector = &tls_provider::BothKeyShares;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config))
}

/// Opens TLS connections to masters.
#[derive(Clone)]
pub(super) struct Dialer {
    pub(super) tls: Arc<ClientConfig>,
    pub(super) routing: Routing,
    /// The endpoints that were last reported dead. A report applies only to the connections that
    /// exist by then.
    pub(super) dead: watch::Sender<Vec<String>>,
}

impl Dialer {
    pub(super) async fn dial(&self, endpoint: &str) -> Result<Box<dyn Stream>, Error> {
        let route = self.routing.route(endpoint, self.tls.clone())?;
        let limit = if route.proxy.is_some() { PROXY_CONNECT_LIMIT } else { CONNECT_LIMIT };
        route.connect(limit).await.map_err(Error::broken)
    }
}

pub(super) async fn connect(endpoint: &str, dialer: &Dialer) -> Result<Arc<Connection>, Error> {
    let stream = dialer.dial(endpoint).await?;
    let (sender, connection) = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(8 << 20)
        .keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE)
        .keep_alive_while_idle(true)
        .handshake::<_, Full<Bytes>>(TokioIo::new(stream))
        .await
        .map_err(Error::broken)?;
    // The task ends with the connection. Its error reaches the requests in flight.
    tokio::spawn(connection);

    let (is_unready, in_use) = watch::channel(false);
    tokio::spawn(mark_when_dead(endpoint.to_owned(), dialer.dead.subscribe(), is_unready.clone()));
    Ok(Arc::new(Connection { sender, is_unready, _in_use: in_use }))
}

/// Marks a connection as unready when its endpoint is reported dead. Runs for as long as the
/// [`Connection`] or one of its watches exists: after a renewal, a watch outlives its `Connection`.
async fn mark_when_dead(
    endpoint: String,
    mut dead: watch::Receiver<Vec<String>>,
    is_unready: watch::Sender<bool>,
) {
    loop {
        tokio::select! {
            () = is_unready.closed() => return,
            Ok(()) = dead.changed() => {}
        }
        if dead.borrow_and_update().contains(&endpoint) {
            is_unready.send_replace(true);
        }
    }
}
