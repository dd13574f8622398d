//! The HTTPS server of the API port: HTTP/1.1 and HTTP/2 on one listener, with the client's
//! identity on every request.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use api_memory::{Account, Pool};
use api_rest::access::cross_site_refusal;
use axum::Router;
use axum::body::Body;
use axum::response::Response;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::{HeaderValue, StatusCode, Version, header};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use raft_node::Revocations;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, Semaphore, watch};
use tokio_rustls::TlsAcceptor;
use tower::ServiceExt;
use tracing::{Instrument, Span};
use trireme_net::cork::cork;
use trireme_net::graceful_shutdown::{self, LastAnswer, first_bytes};
use trireme_net::{is_grpc, tcp};
use trireme_wire::rewrite::long_uri::{self, LongUriRewriter};

use crate::catch_up::CatchUpGate;
use crate::client_authentication::ServerTls;
use crate::connection_identity::ConnectionIdentity;
use crate::containment::{self, StreamExecutor};
use crate::drained_body::DrainedBody;
use crate::write_batching::OpenStreams;

/// A client that does not finish its handshake within this is dropped.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(10);
/// How long requests in flight may go on once the server stops. The master ends watches at that
/// time.
const DRAIN_LIMIT: Duration = Duration::from_secs(5);
/// Concurrent requests and watches on one connection.
const HTTP2_STREAMS_MAX: u32 = 1000;
/// Headers of a request over HTTP/1.1. Each impersonated group is a header, and a user can be in
/// hundreds of groups.
const HTTP1_HEADERS_MAX: usize = 1000;
/// Requests that a client cancels before they are accepted. A program that cancels all its requests
/// at once must not lose the connection, which others share.
const HTTP2_CANCELLED_MAX: usize = 1000;
/// An idle connection of HTTP/1.1 is closed after this. Go's clients close theirs after 90 s. The
/// client must close first: if the server does, the client's next request may be lost.
const HTTP1_IDLE_LIMIT: Duration = Duration::from_secs(100);

/// A master without a quorum closes an HTTP/2 connection this long after a refusal. Requests that
/// the client has sent meanwhile get their answers, and its retry after `Retry-After: 1` opens a
/// new connection.
const REDIRECT_DELAY: Duration = Duration::from_millis(500);

/// A request's method and path are cut to this length in the log. It fits the path of any object.
const LOGGED_BYTES_MAX: usize = 768;

/// Binds the API port.
pub async fn bind(address: SocketAddr) -> Result<TcpListener> {
    TcpListener::bind(address).await.with_context(|| format!("listening on {address} (API)"))
}

/// Serves until `stop` turns true, then lets requests in flight finish. Each connection gets the
/// certificate that is current when it is accepted.
pub fn serve(
    listener: TcpListener,
    tls: watch::Receiver<Arc<dyn ServerTls>>,
    revocations: Revocations,
    gate: CatchUpGate,
    router: Router,
    memory: Arc<Pool>,
    stop: watch::Receiver<bool>,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let connections = graceful_shutdown::accept(listener, stop.clone(), |socket| {
            let tls = tls.borrow().clone();
            let account = memory.connect(socket.peer_addr().ok().map(|address| address.ip()));
            let served = connection(
                socket,
                tls,
                revocations.clone(),
                gate.clone(),
                router.clone(),
                account.clone(),
                stop.clone(),
            );
            until_evicted(account, Box::pin(served))
        });
        connections.await.drain(DRAIN_LIMIT).await;
    })
}

/// Serves a connection until it ends, or other clients need its memory.
pub async fn until_evicted(
    account: Account,
    connection: BoxFuture<'static, Result<()>>,
) -> Result<()> {
    tokio::select! {
        biased;
        () = account.evicted() => bail!("other clients need its memory"),
        ended = connection => ended,
    }
}

async fn connection(
    socket: TcpStream,
    tls: Arc<dyn ServerTls>,
    revocations: Revocations,
    gate: CatchUpGate,
    router: Router,
    account: Account,
    mut stop: watch::Receiver<bool>,
) -> Result<()> {
    tcp::set_options(&socket)?;
    pace_handshake().await;
    let address = socket.peer_addr()?;
    let acceptor = TlsAcceptor::from(tls.clone().config());
    let stream = tokio::time::timeout(HANDSHAKE_LIMIT, acceptor.accept(socket))
        .await
        .context("handshake")??;

    let (mut stream, client) = ConnectionIdentity::of(stream, &*tls, &revocations);
    let Some((protocol, first)) = first_bytes(&mut stream, HTTP1_IDLE_LIMIT, &mut stop).await?
    else {
        return Ok(());
    };

    let last_answer = LastAnswer::new(protocol, &stop);
    let service = Arc::new(Service {
        account,
        router,
        gate,
        address,
        client,
        last_answer,
        refused: Notify::new(),
    });
    let redirect = service.clone().redirect_due();
    let service = service_fn(move |request| service.clone().respond(request));

    let streams = OpenStreams::default();
    let builder = connection_builder(&streams);
    let (stream, cork) = cork(stream, protocol);
    let stream = TokioIo::new(LongUriRewriter::new(stream, first));
    let connection = builder.serve_connection_with_upgrades(stream, service).into_owned();
    let served = streams.batch_writes(
        cork.run(graceful_shutdown::serve_until(connection, protocol, stop, redirect)),
    );
    served.await.map_err(|error| anyhow!(error))
}

/// hyper's settings for both protocols.
fn connection_builder(streams: &OpenStreams) -> Builder<StreamExecutor> {
    let mut builder = Builder::new(StreamExecutor(streams.clone()));
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(HTTP2_STREAMS_MAX)
        .max_pending_accept_reset_streams(HTTP2_CANCELLED_MAX)
        .max_header_list_size(long_uri::HEAD_BYTES_MAX as u32)
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(4 << 20)
        .keep_alive_interval(Duration::from_secs(30));
    builder
        .http1()
        .timer(TokioTimer::new())
        .max_buf_size(long_uri::HEAD_BYTES_MAX)
        .max_headers(HTTP1_HEADERS_MAX)
        .header_read_timeout(HTTP1_IDLE_LIMIT);
    builder
}

/// Lets only a few new connections begin each time the runtime has gone through its ready tasks.
/// When thousands of nodes connect at once, they queue here, and not ahead of every step of other
/// clients' requests. No permit is held while a client is awaited.
async fn pace_handshake() {
    /// With their first requests, this many connections are a few milliseconds of work.
    static TURNS: Semaphore = Semaphore::const_new(4);
    let _turn = TURNS.acquire().await;
    tokio::task::yield_now().await;
}

/// What the requests of one connection share.
struct Service {
    account: Account,
    router: Router,
    gate: CatchUpGate,
    address: SocketAddr,
    client: ConnectionIdentity,
    last_answer: LastAnswer,
    /// Notified when an HTTP/2 request is refused for lack of a quorum.
    refused: Notify,
}

impl Service {
    /// hyper copies this future several times, so it is kept small.
    async fn respond(
        self: Arc<Self>,
        mut request: http::Request<Incoming>,
    ) -> Result<Response, Infallible> {
        let is_grpc = is_grpc(&request);
        let version = request.version();
        // Before the request gets its identity: the certificate may turn out to be revoked.
        if self.gate.holds(request.uri().path())
            && let Some(refusal) = Box::pin(self.gate.clone().refusal(is_grpc)).await
        {
            return Ok(refusal);
        }

        let extensions = request.extensions_mut();
        extensions.insert(self.address);
        extensions.insert(self.account.for_request());
        self.client.insert_into(extensions);

        let span = request_span(&request);
        let mut response = containment::respond(is_grpc, || {
            if let Some(query) = long_uri::restore(&mut request) {
                request.extensions_mut().insert(api_rest::LongQuery(query));
            }
            api_rest::plain_path(&mut request);
            let request = request.map(|body| Body::new(DrainedBody(Body::new(body))));
            match cross_site_refusal(&request) {
                Some(refusal) => std::future::ready(refusal).boxed(),
                None => self.router.clone().oneshot(request).map(|Ok(response)| response).boxed(),
            }
        })
        .instrument(span)
        .await;

        self.last_answer.mark(&mut response);
        // A load balancer can send the client to another master only on a new connection.
        if is_unavailable(&response, is_grpc) && self.gate.lacks_quorum() {
            if version == Version::HTTP_2 {
                self.refused.notify_one();
            } else {
                response
                    .headers_mut()
                    .insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
        }
        Ok(response)
    }

    /// Waits until the client should connect to another master.
    async fn redirect_due(self: Arc<Self>) {
        loop {
            self.refused.notified().await;
            tokio::time::sleep(REDIRECT_DELAY).await;
            if self.gate.lacks_quorum() {
                return;
            }
        }
    }
}

/// The span of a request, until the head of its response. It omits the query, which can contain
/// secrets.
fn request_span(request: &http::Request<Incoming>) -> Span {
    let [method, path] = [request.method().as_str(), request.uri().path()]
        .map(|text| &text[..text.floor_char_boundary(LOGGED_BYTES_MAX)]);
    tracing::info_span!(target: "trireme_span", "request", method, path)
}

fn is_unavailable(response: &Response, is_grpc: bool) -> bool {
    if is_grpc && let Some(code) = response.headers().get("grpc-status") {
        return tonic::Code::from_bytes(code.as_bytes()) == tonic::Code::Unavailable;
    }
    response.status() == StatusCode::SERVICE_UNAVAILABLE
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::sync::{Mutex, Once};

    use axum::routing::get;
    use bytes::Bytes;
    use http_body_util::{BodyExt, Empty};
    use hyper::client::conn::http2;
    use hyper_util::rt::TokioExecutor;
    use raft_state::store::StoreStatus;
    use rustls::pki_types::ServerName;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio_rustls::TlsConnector;
    use tokio_rustls::client::TlsStream;

    use super::*;
    use trireme_pki::{CertificateAuthority, Subject, tls};

    const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\n";

    static LOG: Mutex<Vec<u8>> = Mutex::new(Vec::new());

    struct LogWriter;

    impl std::io::Write for LogWriter {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            LOG.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    async fn logs() {
        tokio::task::yield_now().await;
        tracing::info!("handled");
    }

    async fn panics() {
        panic!("on purpose");
    }

    /// A server with one page, and how to reach and to stop it.
    struct Server {
        address: SocketAddr,
        ca_pem: String,
        stop: watch::Sender<bool>,
        status: watch::Sender<StoreStatus>,
        ended: tokio::task::JoinHandle<()>,
    }

    impl Server {
        async fn start() -> Self {
            static LOGGING: Once = Once::new();
            LOGGING.call_once(|| {
                tracing_subscriber::fmt().with_ansi(false).with_writer(|| LogWriter).init()
            });
            let authority = CertificateAuthority::generate().unwrap();
            let key = authority.issue(&Subject::api_server(&[])).unwrap();
            let (_, config) = watch::channel::<Arc<dyn ServerTls>>(
                tls::api_server(&authority.cert_pem, &key).unwrap(),
            );
            let listener = bind(([127, 0, 0, 1], 0).into()).await.unwrap();
            let address = listener.local_addr().unwrap();
            let stop = watch::Sender::new(false);
            let router =
                Router::new().route("/", get(|| ready("here"))).route("/panic", get(panics));
            let router =
                router.route("/unavailable", get(|| ready(StatusCode::SERVICE_UNAVAILABLE)));
            let router = router.route("/logs/{name}", get(logs));
            let status = watch::Sender::new(StoreStatus { ready: true, ..StoreStatus::default() });
            let ended = tokio::spawn(serve(
                listener,
                config,
                Revocations::default(),
                CatchUpGate::of(status.subscribe()),
                router,
                Arc::default(),
                stop.subscribe(),
            ));
            Self { address, ca_pem: authority.cert_pem, stop, status, ended }
        }

        /// A connection whose handshake is over.
        async fn connect(&self, protocol: &[u8]) -> TlsStream<TcpStream> {
            let mut config = (*tls::anonymous_client(&self.ca_pem).unwrap()).clone();
            config.alpn_protocols = vec![protocol.to_vec()];
            let socket = TcpStream::connect(self.address).await.unwrap();
            let name = ServerName::try_from("localhost").unwrap();
            TlsConnector::from(Arc::new(config)).connect(name, socket).await.unwrap()
        }

        /// Tells it to stop, and waits until it accepts no more.
        async fn stop(&self) {
            self.stop.send_replace(true);
            while TcpStream::connect(self.address).await.is_ok() {
                tokio::task::yield_now().await;
            }
        }
    }

    /// The last answer on a connection; fails when the server does not close TLS as it should.
    async fn last_answer(stream: &mut TlsStream<TcpStream>) -> String {
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.expect("an end with close_notify");
        answer
    }

    #[tokio::test]
    async fn a_panic_fails_its_request_and_keeps_the_connection() {
        let server = Server::start().await;
        let mut stream = server.connect(b"http/1.1").await;
        stream.write_all(b"GET /panic HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
        stream
            .write_all(b"GET / HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n")
            .await
            .unwrap();
        let answers = last_answer(&mut stream).await;
        assert!(
            answers.starts_with("HTTP/1.1 500") && answers.contains("InternalError"),
            "{answers}"
        );
        assert!(answers.ends_with("here"), "{answers}");
    }

    #[tokio::test]
    async fn a_503_closes_the_connection_only_without_a_quorum() {
        let server = Server::start().await;
        for has_quorum in [true, false] {
            server.status.send_modify(|status| status.ready = has_quorum);
            let mut stream = server.connect(b"http/1.1").await;
            let requests =
                b"GET /unavailable HTTP/1.1\r\n\r\nGET / HTTP/1.1\r\nconnection: close\r\n\r\n";
            stream.write_all(requests).await.unwrap();
            assert_eq!(last_answer(&mut stream).await.ends_with("here"), has_quorum);
        }
        let stream = TokioIo::new(server.connect(b"h2").await);
        let (mut sender, connection) =
            http2::handshake(TokioExecutor::new(), stream).await.unwrap();
        let connection = tokio::spawn(connection);
        let request = http::Request::get("https://localhost/unavailable")
            .body(Empty::<Bytes>::new())
            .unwrap();
        assert_eq!(sender.send_request(request).await.unwrap().status(), 503);
        tokio::time::timeout(HANDSHAKE_LIMIT, connection)
            .await
            .expect("closed")
            .unwrap()
            .expect("an orderly end");
    }

    #[tokio::test]
    async fn a_refusal_before_the_body_keeps_the_connection() {
        let server = Server::start().await;
        let mut stream = server.connect(b"http/1.1").await;
        stream
            .write_all(b"POST / HTTP/1.1\r\nhost: localhost\r\ncontent-length: 2\r\n\r\n")
            .await
            .unwrap();
        let mut refusal = [0; 12];
        stream.read_exact(&mut refusal).await.unwrap();
        assert_eq!(&refusal, b"HTTP/1.1 405");
        stream
            .write_all(b"{}GET / HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n")
            .await
            .unwrap();
        assert!(last_answer(&mut stream).await.ends_with("here"));
    }

    #[tokio::test]
    async fn a_server_that_stops_answers_the_first_request_over_http1() {
        let server = Server::start().await;
        let mut stream = server.connect(b"http/1.1").await;
        server.stop().await;
        stream.write_all(REQUEST).await.unwrap();
        let answer = last_answer(&mut stream).await;
        assert!(
            answer.starts_with("HTTP/1.1 200") && answer.contains("connection: close"),
            "{answer}"
        );
        server.ended.await.unwrap();
    }

    #[tokio::test]
    async fn a_server_that_stops_answers_the_first_request_over_http2() {
        let server = Server::start().await;
        let stream = server.connect(b"h2").await;
        server.stop().await;
        let (mut sender, connection) =
            http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
        let connection = tokio::spawn(connection);
        let request = http::Request::get("https://localhost/").body(Empty::<Bytes>::new()).unwrap();
        let answer = sender.send_request(request).await.unwrap();
        assert_eq!(answer.into_body().collect().await.unwrap().to_bytes(), "here");
        connection.await.unwrap().expect("an orderly end");
        server.ended.await.unwrap();
    }

    #[tokio::test]
    async fn a_server_that_stops_answers_on_a_connection_that_was_used() {
        let server = Server::start().await;
        let mut stream = server.connect(b"http/1.1").await;
        stream.write_all(REQUEST).await.unwrap();
        let mut answer = Vec::new();
        while !answer.ends_with(b"here") {
            assert_ne!(stream.read_buf(&mut answer).await.unwrap(), 0, "closed too early");
        }
        assert!(!String::from_utf8(answer).unwrap().contains("connection:"));
        server.stop().await;
        stream.write_all(REQUEST).await.unwrap();
        let answer = last_answer(&mut stream).await;
        assert!(
            answer.starts_with("HTTP/1.1 200") && answer.contains("connection: close"),
            "{answer}"
        );
        server.ended.await.unwrap();
    }

    #[tokio::test]
    async fn a_server_that_stops_closes_idle_connections() {
        let server = Server::start().await;
        let (mut unused, mut idle) =
            (server.connect(b"http/1.1").await, server.connect(b"http/1.1").await);
        idle.write_all(REQUEST).await.unwrap();
        server.stop().await;
        assert_eq!(last_answer(&mut unused).await, "");
        assert!(last_answer(&mut idle).await.ends_with("here"));
        server.ended.await.unwrap();
    }

    #[tokio::test]
    async fn a_log_line_names_its_request_without_the_query() {
        let server = Server::start().await;
        let stream = TokioIo::new(server.connect(b"h2").await);
        let (mut sender, connection) =
            http2::handshake(TokioExecutor::new(), stream).await.unwrap();
        tokio::spawn(connection);
        let long = format!("/logs/{}", "x".repeat(LOGGED_BYTES_MAX));
        for (path, logged) in
            [(r#"/logs/a"b"#, r#"/logs/a\"b"#), (long.as_str(), &long[..LOGGED_BYTES_MAX])]
        {
            let request = http::Request::get(format!("https://localhost{path}?token=sesame"));
            let response =
                sender.send_request(request.body(Empty::<Bytes>::new()).unwrap()).await.unwrap();
            assert_eq!(response.status(), StatusCode::OK);
            let log = String::from_utf8(LOG.lock().unwrap().clone()).unwrap();
            assert!(log.contains(&format!(r#"request{{method="GET" path="{logged}"}}"#)), "{log}");
            assert!(!log.contains("sesame"), "{log}");
        }
    }
}
