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
use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use http::{HeaderValue, Request, Response, header};
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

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
                    roots.add(certificate).with_context(|| format!("{} holds a bad certificate", path.display()))?;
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
        Self { tls: Arc::new(ClientConfig::builder().with_root_certificates(roots).with_no_client_auth()) }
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
        request: Request<Bytes>,
        limits: StallLimits,
    ) -> BoxFuture<'_, Result<Response<Incoming>>> {
        Box::pin(async move {
            let uri = request.uri().clone();
            let host = uri.host().context("a URL without a host")?;
            let is_tls = uri.scheme_str() == Some("https");
            let port = uri.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
            let place = format!("{host}:{port}");
            let bare = host.trim_matches(['[', ']']);
            let connecting = async {
                let socket = TcpStream::connect((bare, port)).await?;
                socket.set_nodelay(true)?;
                anyhow::Ok(socket)
            };
            let socket = within(CONNECT_LIMIT, connecting).await.with_context(|| format!("connecting to {place}"))?;
            let answer = async {
                if is_tls {
                    let name = ServerName::try_from(bare.to_owned())?;
                    let shaking = async { Ok(TlsConnector::from(self.tls.clone()).connect(name, socket).await?) };
                    exchange(within(CONNECT_LIMIT, shaking).await?, request, limits).await
                } else {
                    exchange(socket, request, limits).await
                }
            };
            answer.await.with_context(|| format!("asking {place}"))
        })
    }
}

async fn within<T>(limit: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(limit, work).await.with_context(|| format!("no answer within {} s", limit.as_secs()))?
}

async fn exchange<S>(stream: S, mut request: Request<Bytes>, limits: StallLimits) -> Result<Response<Incoming>>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let uri = request.uri().clone();
    let authority = uri.authority().context("a URL without a host")?;
    request.headers_mut().insert(header::HOST, HeaderValue::from_str(authority.as_str())?);
    *request.uri_mut() = uri.path_and_query().map_or("/", |path| path.as_str()).parse()?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // Ends with the answer. Its errors reach the reader of the answer.
    tokio::spawn(connection);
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
            () = tokio::time::sleep(limit) => bail!("nothing has moved for {} s", limit.as_secs()),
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
    while let Some(frame) = timeout(limit, body.frame()).await.context("the answer did not end")? {
        let frame = frame.context("the answer broke off")?;
        read.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data));
        ensure!(read.len() <= SMALL_BYTES, "the answer does not end after {SMALL_BYTES} bytes");
    }
    Ok(read.freeze())
}
