//! Requests by URL, for S3 servers and trace collectors. Each has its own connection, because they
//! are few, and large or not urgent.

use std::convert::Infallible;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use http::{Request, Response, header};
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::authorities::Authorities;
use crate::error::Error;
use crate::http1;
use crate::proxy::Proxy;
use crate::proxy_rules::ProxyRules;
use crate::route::Route;
use crate::stream::{Address, Stream};
use crate::verifier::Verifier;

type Result<T, E = Error> = std::result::Result<T, E>;

/// The timeout for TCP, a proxy and TLS together: the limit of Go's default dialer.
const CONNECT_LIMIT: Duration = Duration::from_secs(30);
/// The default time without progress: enough for a busy server to sync a large upload.
const ANSWER_LIMIT: Duration = Duration::from_secs(60);
/// Progress is measured in pieces of this size.
const PIECE_BYTES: usize = 64 << 10;
/// The largest response that is read into memory: several times a page of an S3 listing.
const SMALL_BYTES: usize = 4 << 20;

/// How long a request may make no progress. There is no limit on its total time.
#[derive(Clone, Copy, Debug)]
pub struct StallLimits {
    /// From one piece of the request to the next.
    pub piece: Duration,
    /// From the last piece to the head of the answer, and from one piece of the answer to the next.
    pub answer: Duration,
}

impl Default for StallLimits {
    fn default() -> Self {
        Self { piece: ANSWER_LIMIT, answer: ANSWER_LIMIT }
    }
}

/// A client for `http://` and `https://`.
#[derive(Clone)]
pub struct HttpClient {
    tls: Arc<ClientConfig>,
    proxies: ProxyRules,
}

impl HttpClient {
    /// Trusts the authorities in a file, or the system's.
    ///
    /// # Errors
    /// When the file cannot be used.
    pub fn new(ca: Option<&Path>) -> Result<Self> {
        let authorities = match ca {
            Some(path) => {
                read_authorities(path).map_err(|error| Error::CaFile(path.to_owned(), error))?
            }
            // Errors are ignored: some of a system's authorities may be unreadable. If it has none
            // at all, requests to `https://` fail, and say so.
            None => Authorities::new(rustls_native_certs::load_native_certs().certs),
        };
        Ok(Self::trusting(authorities))
    }

    /// A client for `http://` alone, which saves reading the system's authorities.
    pub fn plain() -> Self {
        Self::trusting(Authorities::new([]))
    }

    fn trusting(authorities: Authorities) -> Self {
        let builder = tls_provider::client_builder();
        let algorithms = builder.crypto_provider().signature_verification_algorithms;
        let verifier = Arc::new(Verifier {
            authorities: Some(authorities.into()),
            algorithms,
            master_names: &[],
        });
        let tls =
            builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth();
        Self { tls: Arc::new(tls), proxies: ProxyRules::default() }
    }

    /// The same client, behind proxies.
    #[must_use]
    pub fn with_proxies(self, proxies: ProxyRules) -> Self {
        Self { proxies, ..self }
    }

    /// Sends a request with an absolute URL, and returns the response whatever its status.
    pub fn send(
        &self,
        mut request: Request<Bytes>,
        limits: StallLimits,
    ) -> BoxFuture<'_, Result<Response<Incoming>>> {
        Box::pin(async move {
            let url = request.uri().clone();
            let authority = url.authority().ok_or(Error::NoHost)?;
            let is_tls = url.scheme_str() == Some("https");
            let default_port = if is_tls { 443 } else { 80 };
            let server = Address::new(authority.host(), url.port_u16().unwrap_or(default_port));

            let mut route = Route::direct(server, is_tls.then(|| self.tls.clone()));
            move_host_to_header(authority.as_str(), &mut request)?;
            if let Some(proxy) = self.proxies.proxy_for(&url) {
                let proxy: Proxy = proxy.parse().map_err(Error::Proxy)?;
                if !is_tls {
                    proxy.forward(authority.as_str(), &mut request)?;
                }
                route.proxy = Some((proxy, self.tls.clone()));
            }

            let stream = route.connect(CONNECT_LIMIT).await?;
            let response = exchange(stream, request, limits).await;
            response.map_err(|error| Error::Exchange(route.server.to_string(), Box::new(error)))
        })
    }
}

fn read_authorities(path: &Path) -> io::Result<Authorities> {
    let file = std::fs::read(path)?;
    // The comments of a bundle may have any encoding.
    let text = api_text::decode_lossy(&file);
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    certificates.map(Authorities::new).map_err(io::Error::other)
}

fn move_host_to_header(authority: &str, request: &mut Request<Bytes>) -> http::Result<()> {
    request.headers_mut().insert(header::HOST, authority.parse()?);
    *request.uri_mut() =
        request.uri().path_and_query().map_or("/", |path| path.as_str()).parse()?;
    Ok(())
}

/// Sends the request and waits for the head of the response. Each piece that the connection takes
/// restarts the timer.
async fn exchange(
    stream: Box<dyn Stream>,
    request: Request<Bytes>,
    limits: StallLimits,
) -> Result<Response<Incoming>> {
    let mut sender = http1::open::<ProgressBody>(stream).await?;
    let (parts, rest) = request.into_parts();
    let (sent, mut is_sent) = watch::channel(rest.is_empty());
    let sending = sender.send_request(Request::from_parts(parts, ProgressBody { rest, sent }));
    tokio::pin!(sending);

    loop {
        let limit = if *is_sent.borrow_and_update() { limits.answer } else { limits.piece };
        tokio::select! {
            biased;
            answer = &mut sending => return Ok(answer?),
            Ok(()) = is_sent.changed() => {}
            () = tokio::time::sleep(limit) => return Err(Error::Stalled(limit)),
        }
    }
}

/// A request body that reports each piece that the connection takes.
struct ProgressBody {
    rest: Bytes,
    /// Whether the last piece has been taken.
    sent: watch::Sender<bool>,
}

impl Body for ProgressBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.rest.is_empty() {
            return Poll::Ready(None);
        }
        let length = self.rest.len().min(PIECE_BYTES);
        let piece = self.rest.split_to(length);
        self.sent.send_replace(self.rest.is_empty());
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.rest.len() as u64)
    }
}

/// Reads the body of a small response.
///
/// # Errors
/// When it breaks off, or is not small.
pub async fn body(response: Response<Incoming>) -> Result<Bytes> {
    body_within(response, ANSWER_LIMIT).await
}

/// As [`body`], with this much time from one piece to the next.
///
/// # Errors
/// As [`body`].
pub async fn body_within(response: Response<Incoming>, limit: Duration) -> Result<Bytes> {
    let mut body = response.into_body();
    let mut read = BytesMut::new();
    while let Some(frame) = timeout(limit, body.frame()).await.map_err(|_| Error::Stalled(limit))? {
        let frame = frame?;
        read.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data));
        if read.len() > SMALL_BYTES {
            return Err(Error::TooLarge(SMALL_BYTES));
        }
    }
    Ok(read.freeze())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_proxy_gets_its_login_and_tunnels_tls() {
        const TLS_HANDSHAKE: u8 = 22;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = format!("a:b%40c@{}", listener.local_addr().unwrap());
        let rules = ProxyRules { http: proxy.clone(), https: proxy, no_proxy: String::new() };
        let client = HttpClient::plain().with_proxies(rules);
        for (url, line, next_byte) in [
            ("http://s3.test/b?x", "GET http://s3.test/b?x ", None),
            ("https://s3.test/b?x", "CONNECT s3.test:443 ", Some(TLS_HANDSHAKE)),
        ] {
            let serving = async {
                let (mut socket, _) = listener.accept().await.unwrap();
                let mut head = String::new();
                while !head.ends_with("\r\n\r\n") {
                    head.push(socket.read_u8().await.unwrap().into());
                }
                socket.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.unwrap();
                assert!(
                    head.starts_with(line) && head.contains("Proxy-Authorization: Basic YTpiQGM="),
                    "{head}"
                );
                assert_eq!(socket.read_u8().await.ok(), next_byte);
            };
            let request = Request::get(url).body(Bytes::new()).unwrap();
            let (response, ()) =
                tokio::join!(client.send(request, StallLimits::default()), serving);
            assert_eq!(response.is_ok(), next_byte.is_none(), "{response:?}");
        }
    }

    #[tokio::test]
    async fn a_self_signed_server_is_trusted_only_when_named() {
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = rcgen::CertificateParams::new(["store.test".to_owned()]).unwrap();
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let chain = vec![params.self_signed(&key).unwrap().der().clone()];
        let server = tls_provider::server_builder().with_no_client_auth();
        let server = server
            .with_single_cert(chain.clone(), key.serialize_der().try_into().unwrap())
            .unwrap();
        let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(server));

        for (trusted, name, is_accepted) in [
            (chain.clone(), "store.test", true),
            (chain, "other.test", false),
            (Vec::new(), "store.test", false),
        ] {
            let connector = tokio_rustls::TlsConnector::from(
                HttpClient::trusting(Authorities::new(trusted)).tls,
            );
            let (near, far) = tokio::io::duplex(PIECE_BYTES);
            let (client, _) = tokio::join!(
                connector.connect(name.try_into().unwrap(), near),
                acceptor.accept(far)
            );
            assert_eq!(client.is_ok(), is_accepted, "{name}");
        }
    }
}
