//! The HTTP client for servers of others: S3-compatible stores, collectors of traces.
//!
//! HTTP/1.1, with a connection for each request: they are few, and what they carry is large or can wait.

use std::convert::Infallible;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as Task, Poll};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use http::{HeaderMap, HeaderValue, Request, Response, Uri, header};
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::proxy::ProxyRules;

/// A server that does not accept and shake hands within this is not there.
const CONNECT_LIMIT: Duration = Duration::from_secs(10);
/// The head of an answer comes within this, and so does each piece of its body.
pub const ANSWER_LIMIT: Duration = Duration::from_secs(60);
/// What is sent at a time: how finely progress is seen.
const PIECE_BYTES: usize = 64 << 10;
/// What is read of an answer that is meant to be small.
const SMALL_BYTES: usize = 4 << 20;

/// How long a server may stand still. However slow it is, what moves is waited for.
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
        let mut roots = RootCertStore::empty();
        match ca {
            Some(path) => {
                let pem = std::fs::read(path).with_context(|| format!("reading {}", path.display()))?;
                for certificate in CertificateDer::pem_slice_iter(&pem) {
                    let certificate = certificate.with_context(|| format!("reading {}", path.display()))?;
                    roots
                        .add(certificate)
                        .with_context(|| format!("{} contains an invalid certificate", path.display()))?;
                }
            }
            None => {
                // Some of a system's authorities may be odd, and it may have none at all: then https fails, and says so.
                roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            }
        }
        Ok(Self::trusting(roots))
    }

    /// A client for `http://` alone, which saves reading the system's authorities.
    pub fn plain() -> Self {
        Self::trusting(RootCertStore::empty())
    }

    fn trusting(roots: RootCertStore) -> Self {
        Self {
            tls: Arc::new(ClientConfig::builder().with_root_certificates(roots).with_no_client_auth()),
            proxies: ProxyRules::default(),
        }
    }

    /// The same client, behind proxies.
    #[must_use]
    pub fn with_proxies(self, proxies: ProxyRules) -> Self {
        Self { proxies, ..self }
    }

    /// Sends a request with an absolute URI; its answer, whatever its status.
    ///
    /// # Errors
    /// When the server cannot be reached, or does not answer in time.
    pub async fn send(&self, request: Request<Full<Bytes>>) -> Result<Response<Incoming>> {
        let (parts, body) = request.into_parts();
        // Whole in memory: there is nothing to wait for.
        let body = body.collect().await?.to_bytes();
        self.send_within(Request::from_parts(parts, body), StallLimits::default()).await
    }

    /// As [`HttpClient::send`], with limits of its own.
    ///
    /// # Errors
    /// As [`HttpClient::send`].
    pub fn send_within(
        &self,
        mut request: Request<Bytes>,
        limits: StallLimits,
    ) -> BoxFuture<'_, Result<Response<Incoming>>> {
        Box::pin(async move {
            let uri = request.uri().clone();
            let (host, port) = host_and_port(&uri)?;
            let place = format!("{host}:{port}");
            let authority = uri.authority().context("a URL without a host")?;
            request.headers_mut().insert(header::HOST, HeaderValue::from_str(authority.as_str())?);
            *request.uri_mut() = uri.path_and_query().map_or("/", |path| path.as_str()).parse()?;
            let stream = match self.proxies.proxy_for(&uri) {
                None => self.connect(&uri).await?,
                Some(proxy) => {
                    let connecting = self.connect_through(&proxy, &uri, &mut request);
                    connecting.await.with_context(|| format!("reaching {place} through the proxy"))?
                }
            };
            exchange(stream, request, limits).await.with_context(|| format!("asking {place}"))
        })
    }

    async fn connect(&self, uri: &Uri) -> Result<Box<dyn Stream>> {
        let (host, port) = host_and_port(uri)?;
        let connecting = async {
            let dialing = async { Ok(TcpStream::connect((host.trim_matches(['[', ']']), port)).await?) };
            let socket = within(CONNECT_LIMIT, dialing).await?;
            socket.set_nodelay(true)?;
            self.secure(uri, Box::new(socket)).await
        };
        connecting.await.with_context(|| format!("connecting to {host}:{port}"))
    }

    /// Adds TLS to a stream, if the URL asks for it.
    async fn secure(&self, uri: &Uri, stream: Box<dyn Stream>) -> Result<Box<dyn Stream>> {
        if uri.scheme_str() != Some("https") {
            return Ok(stream);
        }
        let name = ServerName::try_from(host_and_port(uri)?.0.trim_matches(['[', ']']).to_owned())?;
        let shaking = async { Ok(TlsConnector::from(self.tls.clone()).connect(name, stream).await?) };
        Ok(Box::new(within(CONNECT_LIMIT, shaking).await?))
    }

    /// Opens a tunnel for `https://`. For `http://` it addresses the request to the proxy.
    async fn connect_through(&self, proxy: &str, uri: &Uri, request: &mut Request<Bytes>) -> Result<Box<dyn Stream>> {
        // No error quotes the URL, which may contain a password.
        let proxy: Uri = proxy.parse().context("HTTPS_PROXY or HTTP_PROXY is not a URL")?;
        ensure!(matches!(proxy.scheme_str(), Some("http" | "https")), "the proxy must be http:// or https://");
        let mut headers = HeaderMap::new();
        if let Some((login, _)) = proxy.authority().and_then(|authority| authority.as_str().rsplit_once('@')) {
            let login = STANDARD.encode(percent_decode_str(login).collect::<Vec<u8>>());
            headers.insert(header::PROXY_AUTHORIZATION, format!("Basic {login}").parse()?);
        }
        let stream = self.connect(&proxy).await?;
        if uri.scheme_str() != Some("https") {
            *request.uri_mut() = uri.clone();
            request.headers_mut().extend(headers);
            return Ok(stream);
        }
        let (host, port) = host_and_port(uri)?;
        let place = format!("{host}:{port}");
        let mut connect = Request::connect(&place).header(header::HOST, &place).body(Bytes::new())?;
        connect.headers_mut().extend(headers);
        let response = exchange(stream, connect, StallLimits::default()).await?;
        ensure!(response.status().is_success(), "it answered {}", response.status());
        self.secure(uri, Box::new(TokioIo::new(hyper::upgrade::on(response).await?))).await
    }
}

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

fn host_and_port(uri: &Uri) -> Result<(&str, u16)> {
    let default_port = if uri.scheme_str() == Some("https") { 443 } else { 80 };
    Ok((uri.host().context("a URL without a host")?, uri.port_u16().unwrap_or(default_port)))
}

async fn within<T>(limit: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(limit, work).await.with_context(|| format!("no answer within {} s", limit.as_secs()))?
}

async fn exchange(stream: Box<dyn Stream>, request: Request<Bytes>, limits: StallLimits) -> Result<Response<Incoming>> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // Ends with the answer. Its errors reach the reader of the answer.
    tokio::spawn(connection.with_upgrades());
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
            () = tokio::time::sleep(limit) => bail!("no progress for {} s", limit.as_secs()),
        }
    }
}

/// A body that tells whenever a piece of it is taken, and whether it was the last.
struct ProgressBody {
    rest: Bytes,
    sent: watch::Sender<bool>,
}

impl Body for ProgressBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Task<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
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

/// The whole of a small answer.
///
/// # Errors
/// When it breaks off, or is not small.
pub async fn body(response: Response<Incoming>) -> Result<Bytes> {
    body_within(response, ANSWER_LIMIT).await
}

/// As [`body`], with so much time from one piece to the next.
///
/// # Errors
/// As [`body`].
pub async fn body_within(response: Response<Incoming>, limit: Duration) -> Result<Bytes> {
    let (mut body, mut read) = (response.into_body(), BytesMut::new());
    while let Some(frame) = timeout(limit, body.frame()).await.context("timed out reading the response")? {
        let frame = frame.context("the response was interrupted")?;
        read.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data));
        ensure!(read.len() <= SMALL_BYTES, "the response is larger than {SMALL_BYTES} bytes");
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
                assert!(head.starts_with(line) && head.contains("proxy-authorization: Basic YTpiQGM="), "{head}");
                assert_eq!(socket.read_u8().await.ok(), next_byte);
            };
            let (response, ()) = tokio::join!(client.send(Request::get(url).body(Full::default()).unwrap()), serving);
            assert_eq!(response.is_ok(), next_byte.is_none(), "{response:?}");
        }
    }
}
