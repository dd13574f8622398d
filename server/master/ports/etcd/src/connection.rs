//! One client connection: its TLS handshake, its HTTP server, and the dispatch of requests to the
//! API.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use api_memory::Account;
use http::Request;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use panic_boundary::{Part, contain_future};
use raft_node::{Certificate, Guarded, Revocations};
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;
use trireme_etcd_api::{CommonName, EtcdApi};
use trireme_https::drained_body;
use trireme_net::cork::cork;
use trireme_net::graceful_shutdown::{self, LastAnswer, first_bytes};
use trireme_net::is_grpc;
use trireme_traces::TraceSampler;
use trireme_wire::rewrite::authority::AuthorityRewriter;

use crate::audience::{Audience, Client};
use crate::connection_task::{CallExecutor, ConnectionTask};
use crate::counted::Counted;
use crate::listener::Socket;
use crate::websocket;

/// The group that may do everything on a master's port.
const ADMINISTRATORS: &str = "system:masters";
/// A client that does not finish its handshake within this time is dropped.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(10);
/// The total size of a request's headers. Go's servers take 1 MB.
const HEADERS_MAX: u32 = 1 << 20;
/// What a client may send on a stream before the member has read it.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;
/// h2 closes a connection whose unread frames, at 256 bytes each, fill half of this window. A
/// renewal has as few as 7 bytes, and a client may fill a stream's window with them.
const CONNECTION_WINDOW_BYTES: u32 = 80 * STREAM_WINDOW_BYTES;
/// How long a connection of HTTP/1.1 may be silent between two requests. etcd sets no limit, and a
/// client whose pool keeps connections for minutes must not find them closed.
const SILENCE_MAX: Duration = Duration::from_secs(3600);

/// What the requests of one connection share.
pub(crate) struct ConnectionService {
    pub(crate) api: Arc<EtcdApi>,
    pub(crate) account: Account,
    pub(crate) audience: Audience,
    /// Chooses which calls are traced.
    pub(crate) tracing: Option<TraceSampler>,
    pub(crate) stop: watch::Receiver<bool>,
}

pub(crate) async fn serve_tls(
    socket: Socket,
    tls: Arc<ServerConfig>,
    revocations: &Revocations,
    service: ConnectionService,
) -> Result<()> {
    let handshake = TlsAcceptor::from(tls).accept(socket);
    let stream = tokio::time::timeout(HANDSHAKE_LIMIT, handshake).await.context("handshake")??;
    let Some([der, ..]) = stream.get_ref().1.peer_certificates() else {
        return serve(Guarded::anonymous(stream), service, None).await;
    };

    let certificate = Certificate::parse(der).context("an unreadable certificate")?;
    let (stream, validity) = revocations.guard(stream, &certificate);
    service.account.set_user(&certificate.user);
    let has_name = !certificate.user.is_empty();
    let is_administrator = has_name && certificate.is_in(ADMINISTRATORS);
    let name = has_name.then(|| CommonName(certificate.user.into()));
    serve(stream, service, Some(Arc::new(Client { validity, is_administrator, name }))).await
}

pub(crate) async fn serve<S>(
    stream: S,
    service: ConnectionService,
    client: Option<Arc<Client>>,
) -> Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let ConnectionService { api, account, audience, tracing, mut stop } = service;
    let mut stream = Counted::new(stream, api.traffic.clone());
    let Some((protocol, first)) = first_bytes(&mut stream, SILENCE_MAX, &mut stop).await? else {
        return Ok(());
    };

    let streams_max = api.streams_max();
    let last_answer = LastAnswer::new(protocol, &stop);
    let service = service_fn(move |request: Request<Incoming>| {
        let is_grpc = is_grpc(&request);
        // gRPC's clients expect the reset that follows an early answer.
        let mut request = request.map(|body| drained_body::drain_if(!is_grpc, body));
        let api = api.clone();
        let last_answer = last_answer.clone();
        let client = client.clone();
        request.extensions_mut().insert(account.for_request());
        let span = tracing.as_ref().and_then(|tracing| tracing.begin_call(&request));

        async move {
            if audience == Audience::Monitoring {
                let path = request.uri().path();
                let query = request.uri().query().unwrap_or_default();
                return Ok(Box::pin(api.http_endpoint(path, query)).await);
            }

            if let Some(held) = api.hold(&request)
                && let Some(refusal) = held.await
            {
                return Ok::<_, Infallible>(refusal);
            }
            if !audience.admit(client.as_deref(), &api, request.extensions_mut()) {
                return Ok(EtcdApi::deny(&request));
            }
            if websocket::is_requested(&request) {
                return Ok(websocket::accept(api, request));
            }

            let call = pin!(api.call(request));
            let call = contain_future(Part::Request, call);
            let response = match &span {
                Some(span) => raft_trace::within(span.context(), call).await,
                None => call.await,
            };
            let mut response = response.unwrap_or_else(|panic| EtcdApi::panicked(is_grpc, panic));
            last_answer.mark(&mut response);
            Ok(response)
        }
    });

    let calls = CallExecutor::default();
    let builder = http_server(calls.clone(), streams_max);
    let (stream, cork) = cork(stream, protocol);
    let stream = TokioIo::new(AuthorityRewriter::new(stream, &first));
    let connection = builder.serve_connection_with_upgrades(stream, service).into_owned();
    let connection = graceful_shutdown::serve(connection, protocol, stop);
    ConnectionTask::new(Box::pin(cork.run(connection)), calls).await.map_err(|error| anyhow!(error))
}

fn http_server(calls: CallExecutor, streams_max: u32) -> Builder<CallExecutor> {
    // h2 remembers twice as many reset streams as its limit allows open ones, so the largest limit
    // would be no bound. Without a limit it remembers 8,192.
    let streams_limit = (streams_max != u32::MAX).then_some(streams_max);

    let mut builder = Builder::new(calls);
    builder
        .http2()
        .timer(TokioTimer::new())
        // As etcd's servers: clients put all they do on one connection, and cancel watches by the
        // thousand.
        .max_concurrent_streams(streams_limit)
        .max_pending_accept_reset_streams(Some(1 << 16))
        .max_local_error_reset_streams(None)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_header_list_size(HEADERS_MAX)
        .keep_alive_interval(Duration::from_secs(30));
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(SILENCE_MAX)
        .max_buf_size(HEADERS_MAX as usize);
    builder
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// SETTINGS_MAX_CONCURRENT_STREAMS in the server's first frame (RFC 9113, 6.5).
    async fn announced_limit(streams_max: u32) -> Option<u32> {
        let (mut client, socket) = tokio::io::duplex(1 << 10);
        let service =
            service_fn(|_| async { Ok::<_, Infallible>(http::Response::new(String::new())) });
        let builder = http_server(CallExecutor::default(), streams_max);
        let settings = async {
            client.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
            let mut head = [0; 9];
            client.read_exact(&mut head).await.unwrap();
            assert_eq!(head[3], 4, "the type of a SETTINGS frame");
            let mut settings = vec![0; head[2].into()];
            client.read_exact(&mut settings).await.unwrap();
            settings
        };
        let settings = tokio::select! {
            settings = settings => settings,
            end = builder.serve_connection(TokioIo::new(socket), service) => panic!("{end:?}"),
        };
        let limit = settings.chunks(6).find_map(|setting| setting.strip_prefix(&[0, 3]))?;
        Some(u32::from_be_bytes(limit.try_into().unwrap()))
    }

    #[tokio::test]
    async fn a_window_full_of_unread_renewals_closes_no_connection() {
        const RENEWAL: [u8; 7] = [0, 0, 0, 0, 2, 8, 1];
        let frame = |kind: u8, flags: u8, stream: u8, payload: &[u8]| {
            let length = u8::try_from(payload.len()).unwrap();
            [&[0, 0, length, kind, flags, 0, 0, 0, stream], payload].concat()
        };
        let preface = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(4, 0, 0, &[])].concat();
        // The acknowledgement of the server's settings, and the headers of `POST /`.
        let mut sent = [frame(4, 1, 0, &[]), frame(1, 4, 1, &[0x83, 0x86, 0x84])].concat();
        sent.extend(frame(0, 0, 1, &RENEWAL).repeat(STREAM_WINDOW_BYTES as usize / RENEWAL.len()));
        sent.extend(frame(6, 0, 0, b"the end."));

        let (mut client, socket) = tokio::io::duplex(sent.len());
        let never_reads = service_fn(|request: Request<Incoming>| async move {
            let _unread = request;
            std::future::pending::<Result<http::Response<String>, Infallible>>().await
        });
        let builder = http_server(CallExecutor::default(), u32::MAX);
        let pong = async {
            let window_update = [0, 0, 4, 8, 0, 0, 0, 0];
            for (request, answer) in [(preface, &window_update), (sent, b"the end.")] {
                client.write_all(&request).await.unwrap();
                let mut received = Vec::new();
                while !received.windows(8).any(|bytes| bytes == answer) {
                    assert_ne!(client.read_buf(&mut received).await.unwrap(), 0, "it was closed");
                }
            }
        };
        tokio::select! {
            () = pong => {}
            end = builder.serve_connection(TokioIo::new(socket), never_reads) => panic!("{end:?}"),
        }
    }

    /// h2 has a fixed bound on the resets that it remembers only while it announces no limit.
    #[tokio::test]
    async fn only_a_configured_limit_of_streams_is_announced() {
        let default = trireme_etcd_api::Settings::default().streams_max;
        assert_eq!(announced_limit(default).await, None);
        assert_eq!(announced_limit(100).await, Some(100));
    }
}
