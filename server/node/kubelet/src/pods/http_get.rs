//! The request of an `httpGet` probe or hook, as Go's client sends it.

use std::io;
use std::pin::Pin;
use std::task::{self, Poll, Waker, ready};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use api_http::{Address, Route, Stream, http1};
use api_types::View;
use api_types::core::{HTTPGetAction, HTTPProtocol};
use bytes::Bytes;
use http::header::{self, HeaderName, HeaderValue};
use http::{HeaderMap, Request, Response, Uri};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use url::{Position, Url};

use super::probe_tls;
use super::response_head::ResponseHead;

/// Redirects on the same host that are followed, as by the kubelet.
const REDIRECTS_MAX: usize = 10;
/// The most that is read of a body, as in the kubelet.
const BODY_MAX_BYTES: usize = 10 << 10;
/// One read takes a usual head.
const HEAD_READ_BYTES: usize = 4 << 10;

#[derive(Clone)]
pub struct HttpGet {
    url: Url,
    headers: HeaderMap,
    /// The protocol without TLS. With TLS, as after a redirect, it is always HTTP/1.1.
    protocol: HTTPProtocol,
}

impl HttpGet {
    /// The request of an action to `address`, which is `host:port`.
    pub fn new(action: &HTTPGetAction, address: &str, user_agent: &str) -> Result<Self> {
        // The kubelet takes a whole URL as the path, and ignores its scheme, host and port.
        let whole = Url::parse(action.path()).ok().filter(Url::has_host);
        let path = whole.as_ref().map_or(action.path(), |url| &url[Position::BeforePath..]);
        let scheme = action.text(HTTPGetAction::SCHEME).unwrap_or("http");
        let url = Url::parse(&format!("{scheme}://{address}/{}", path.trim_start_matches('/')))?;

        let mut headers = HeaderMap::new();
        for given in action.http_headers() {
            // A value that is parsed from text must be ASCII, and Go sends any.
            let value = HeaderValue::from_bytes(given.value().as_bytes())?;
            headers.append(HeaderName::try_from(given.name())?, value);
        }
        for (name, value) in [
            (header::USER_AGENT, user_agent),
            (header::ACCEPT, "*/*"),
            (header::CONNECTION, "close"),
        ] {
            headers.entry(name).or_insert(value.parse()?);
        }
        // An empty value is the way to leave one of these out.
        for name in [header::USER_AGENT, header::ACCEPT, header::HOST] {
            if headers.get(&name).is_some_and(|value| value.is_empty()) {
                headers.remove(name);
            }
        }
        Ok(Self { url, headers, protocol: HTTPProtocol::Http1 })
    }

    /// The same request in the protocol that a probe asks for. The kubelet ignores that of a hook.
    pub fn with_protocol_of(self, action: &HTTPGetAction) -> Self {
        Self { protocol: action.protocol().unwrap_or(self.protocol), ..self }
    }

    /// The same request over plain HTTP, where it must carry no credentials.
    pub fn without_tls(mut self) -> Result<Self> {
        let target = &self.url[Position::BeforePath..];
        self.url = Url::parse(&format!("http://{}{target}", self.address()))?;
        self.headers.remove(header::AUTHORIZATION);
        Ok(self)
    }

    /// Sends the request, and follows redirects on the same host. The caller limits the time.
    pub async fn send(mut self) -> Result<Response<Incoming>> {
        for _ in 0..REDIRECTS_MAX {
            let answer = Box::pin(self.send_once()).await;
            let answer = answer.with_context(|| format!("Get \"{}\"", self.url))?;
            match self.redirect(&answer) {
                Some(next) => self.url = next,
                None => return Ok(answer),
            }
        }
        bail!("stopped after {REDIRECTS_MAX} redirects")
    }

    fn redirect<B>(&self, answer: &Response<B>) -> Option<Url> {
        if !matches!(answer.status().as_u16(), 301..=303 | 307 | 308) {
            return None;
        }
        let location = str::from_utf8(answer.headers().get(header::LOCATION)?.as_bytes()).ok()?;
        self.url.join(location).ok().filter(|next| next.host() == self.url.host())
    }

    /// `host:port`, also for a scheme's default port.
    fn address(&self) -> String {
        let port = self.url.port_or_known_default().unwrap_or(0);
        format!("{}:{port}", self.url.host_str().unwrap_or_default())
    }

    async fn send_once(&self) -> Result<Response<Incoming>> {
        let url = &self.url;
        let mut request = Request::get(&url[Position::BeforePath..Position::AfterQuery]).body(())?;
        *request.headers_mut() = self.headers.clone();
        request.headers_mut().entry(header::HOST).or_insert(self.address().parse()?);

        let port = url.port_or_known_default().unwrap_or(0);
        let server = Address::new(url.host_str().unwrap_or_default(), port);
        let tls = if url.scheme() == "https" { Some(probe_tls::config(&[])?) } else { None };
        let stream = Route::direct(server, tls).connect(Duration::MAX).await?;
        if self.protocol == HTTPProtocol::Http2 && url.scheme() == "http" {
            return send_h2c(stream, request).await;
        }
        Ok(http1::send(Box::new(TolerantStream::new(stream)), request).await?)
    }
}

/// Sends a request in HTTP/2 without TLS and without an upgrade. `Host` becomes its authority.
async fn send_h2c(stream: Box<dyn Stream>, request: Request<()>) -> Result<Response<Incoming>> {
    let (mut head, ()) = request.into_parts();
    head.headers.remove(header::CONNECTION);
    let host = head.headers.remove(header::HOST).context("the request has no host")?;
    let uri = Uri::builder().scheme("http").authority(host.as_bytes());
    head.uri = uri.path_and_query(head.uri.to_string()).build()?;

    let (mut sender, connection) =
        http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
    // It ends with the response, and its errors reach the reader of that.
    tokio::spawn(connection);
    Ok(sender.send_request(Request::from_parts(head, String::new())).await?)
}

/// A connection that accepts three habits of small servers, as Go's client does.
///
/// `nc -l <response` answers without waiting for the request, which hyper takes for an error. So
/// the connection is not read before something was written to it.
///
/// Python's `http.server` ends TLS without `close_notify`, which rustls takes for an error. Here it
/// is the end of the stream, and hyper checks whether the response is complete.
///
/// Hand-written servers send heads that hyper refuses. [`ResponseHead`] rewrites them.
struct TolerantStream<S> {
    stream: S,
    has_written: bool,
    reader: Option<Waker>,
    /// `None` once the head has ended.
    head: Option<ResponseHead>,
    /// The rewritten head, and what has arrived with it.
    unread: Bytes,
}

impl<S: AsyncRead + Unpin> TolerantStream<S> {
    fn new(stream: S) -> Self {
        let head = Some(ResponseHead::default());
        Self { stream, has_written: false, reader: None, head, unread: Bytes::new() }
    }

    fn poll_stream(
        &mut self,
        context: &mut task::Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match Pin::new(&mut self.stream).poll_read(context, buffer) {
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Poll::Ready(Ok(()))
            }
            other => other,
        }
    }

    /// Reads until the head or the stream has ended.
    fn poll_head(&mut self, context: &mut task::Context<'_>) -> Poll<io::Result<()>> {
        let mut space = [0; HEAD_READ_BYTES];
        while self.head.is_some() {
            let mut arrived = ReadBuf::new(&mut space);
            ready!(self.poll_stream(context, &mut arrived))?;
            if arrived.filled().is_empty() {
                let message = "the connection ended before the response's headers did";
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::UnexpectedEof, message)));
            }
            if let Some(head) = &mut self.head
                && let Some(rewritten) = head.push(arrived.filled())?
            {
                self.unread = rewritten.into();
                self.head = None;
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for TolerantStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut task::Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.has_written {
            self.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        ready!(self.poll_head(context))?;
        if self.unread.is_empty() {
            return self.poll_stream(context, buffer);
        }
        let length = self.unread.len().min(buffer.remaining());
        buffer.put_slice(&self.unread.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for TolerantStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut task::Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.has_written = true;
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(
        mut self: Pin<&mut Self>,
        context: &mut task::Context<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(
        mut self: Pin<&mut Self>,
        context: &mut task::Context<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// Whether a request has failed because the server's answer was no TLS record.
pub fn lacks_tls(error: &anyhow::Error) -> bool {
    let Some(api_http::Error::Tls(cause)) = error.downcast_ref() else { return false };
    matches!(
        cause.get_ref().and_then(|cause| cause.downcast_ref()),
        Some(rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType))
    )
}

/// Reads a body to its end or to [`BODY_MAX_BYTES`]. A server whose connection is closed earlier
/// logs a broken pipe, or cancels its handler.
pub async fn read_body(mut body: Incoming) -> Result<String> {
    let mut bytes = Vec::new();
    while bytes.len() < BODY_MAX_BYTES
        && let Some(frame) = body.frame().await
    {
        bytes.extend(frame?.into_data().unwrap_or_default());
    }
    bytes.truncate(BODY_MAX_BYTES);
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use api_json::{Value, json};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    fn request(action: &Value) -> HttpGet {
        HttpGet::new(HTTPGetAction::of(action), "192.0.2.1:443", "agent").unwrap()
    }

    #[test]
    fn a_path_never_changes_the_server() {
        for (path, expected) in [
            ("", "/"),
            ("health?a=b", "/health?a=b"),
            ("/a b", "/a%20b"),
            ("/to/http://a/b", "/to/http://a/b"),
            ("https://localhost:1/health?a=b", "/health?a=b"),
        ] {
            let url = request(&json!({"path": path})).url;
            assert_eq!(url.as_str(), format!("http://192.0.2.1:443{expected}"));
        }
    }

    #[test]
    fn only_redirects_on_the_same_host_are_followed() {
        for (status, location, expected) in [
            (302, "/b", true),
            (302, "/zürich", true),
            (308, "https://192.0.2.1:1/", true),
            (302, "http://192.0.2.2:443/", false),
            (300, "/b", false),
            (304, "/b", false),
        ] {
            let value = HeaderValue::from_bytes(location.as_bytes()).unwrap();
            let answer = Response::builder().status(status).header(header::LOCATION, value);
            let next = request(&json!({})).redirect(&answer.body(()).unwrap());
            assert_eq!(next.is_some(), expected, "{status} {location}");
        }
    }

    #[tokio::test]
    async fn a_response_may_arrive_before_the_request_is_sent() {
        let (client, mut server) = tokio::io::duplex(1024);
        server.write_all(b"HTTP/1.0 200 OK\r\n\r\n").await.unwrap();
        let answer = http1::send(Box::new(TolerantStream::new(client)), Request::new(())).await;
        assert_eq!(answer.unwrap().status(), 200);
    }

    /// A reader that fails as rustls does at an end without `close_notify`.
    struct AbruptEnd;

    impl AsyncRead for AbruptEnd {
        fn poll_read(
            self: Pin<&mut Self>,
            _: &mut task::Context<'_>,
            _: &mut ReadBuf<'_>,
        ) -> Poll<io::Result<()>> {
            Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()))
        }
    }

    #[tokio::test]
    async fn a_complete_body_needs_no_close_notify() {
        for (response, expected) in [
            ("HTTP/1.0 200 OK\r\n\r\nok", Some("ok")),
            ("HTTP/1.0 200 OK\r\nContent-Length: 3\r\n\r\nok", None),
        ] {
            let stream = tokio::io::join(response.as_bytes().chain(AbruptEnd), tokio::io::sink());
            let answer = http1::send(Box::new(TolerantStream::new(stream)), Request::new(())).await;
            let body = read_body(answer.unwrap().into_body()).await;
            assert_eq!(body.ok().as_deref(), expected, "{response}");
        }
    }

    /// The status and the body of a response that arrives in pieces of a size.
    async fn receive(response: String, piece_bytes: usize) -> Result<String> {
        let (client, mut server) = tokio::io::duplex(piece_bytes);
        tokio::spawn(async move { server.write_all(response.as_bytes()).await });
        let stream = TolerantStream::new(tokio::io::join(client, tokio::io::sink()));
        let answer = http1::send(Box::new(stream), Request::new(())).await?;
        Ok(format!("{} {}", answer.status().as_u16(), read_body(answer.into_body()).await?))
    }

    /// The results are those of Go 1.26's client.
    #[tokio::test]
    async fn a_response_is_read_as_by_gos_client() {
        let many = format!("HTTP/1.1 200 OK\r\n{}\r\nok", "A: b\r\n".repeat(2000));
        for (response, expected) in [
            ("HTTP/1.1 200 OK\r\nA b: c\r\n\r\nok", Some("200 ok")),
            ("HTTP/1.1 200 OK\r\nContent-Length : 9\r\n\r\nok", Some("200 ok")),
            ("HTTP/1.1 200 OK\r\nA: b\r\n\tc\r\nContent-Length:\r\n 1\r\n\r\nok", Some("200 o")),
            ("HTTP/1.1  200  OK\r\n\r\nok", Some("200 ok")),
            ("HTTP/2.0 503\nA: b\n\nno", Some("503 no")),
            ("HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nok", Some("200 ok")),
            (
                "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n",
                Some("200 ok"),
            ),
            (
                "HTTP/1.1 103 Hints\r\nContent-Length: 1\r\n\r\nHTTP/1.1  200 OK\r\n\r\nok",
                Some("200 ok"),
            ),
            (&many, Some("200 ok")),
            ("HTTP/1.1 200 OK\r\nno colon\r\n\r\n", None),
            ("HTTP/1.1 200 OK\r\n A: b\r\n\r\n", None),
            ("HTTP/1.1 200 OK\r\nA(: b\r\n\r\n", None),
            ("HTTP/1.1 200 OK\r\nA: \x01\r\n\r\n", None),
            ("HTTP/1.1 200 OK\r\nA: b\r\n", None),
            ("HTTP/1.1 2000 OK\r\n\r\n", None),
            ("SSH-2.0-server\r\n", None),
        ] {
            for piece_bytes in [1, 1 << 16] {
                let found = receive(response.to_owned(), piece_bytes).await;
                assert_eq!(found.as_deref().ok(), expected, "{response:?}: {found:?}");
            }
        }
    }

    #[tokio::test]
    async fn an_endless_head_is_refused() {
        let response = format!("HTTP/1.1 200 OK\r\nA: {}\r\n\r\n", "b".repeat(1 << 20));
        let error = receive(response, 1 << 16).await.unwrap_err();
        assert!(format!("{error:#}").contains("headers exceeded"), "{error:#}");
    }

    #[test]
    fn a_header_may_have_any_text_but_a_line_break() {
        let action = |value: &str| json!({"httpHeaders": [{"name": "x-city", "value": value}]});
        assert_eq!(request(&action("Zürich")).headers["x-city"].as_bytes(), "Zürich".as_bytes());
        assert!(HttpGet::new(HTTPGetAction::of(&action("a\r\nb: c")), "a:1", "agent").is_err());
    }

    #[tokio::test]
    async fn an_h2c_request_has_its_host_as_the_authority() {
        let (client, server) = tokio::io::duplex(1024);
        let echo = hyper::service::service_fn(|request: Request<Incoming>| async move {
            anyhow::Ok(Response::new(format!("{} {:?}", request.uri(), request.headers())))
        });
        let builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        tokio::spawn(builder.serve_connection(TokioIo::new(server), echo));

        let request = Request::get("/a?b").header("host", "name:1").header("connection", "close");
        let answer = send_h2c(Box::new(client), request.body(()).unwrap()).await.unwrap();
        assert_eq!(read_body(answer.into_body()).await.unwrap(), "http://name:1/a?b {}");
    }

    #[test]
    fn a_request_without_tls_keeps_its_port_and_drops_credentials() {
        let headers = json!([{"name": "authorization", "value": "secret"}]);
        let secure = request(&json!({"scheme": "HTTPS", "path": "/a", "httpHeaders": headers}));
        let plain = secure.without_tls().unwrap();
        assert_eq!(plain.url.as_str(), "http://192.0.2.1:443/a");
        assert!(!plain.headers.contains_key(header::AUTHORIZATION));
    }
}
