//! The etcd port: sockets and TLS under the API of `server_etcd`, and the member behind it.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use http::Request;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use panic_boundary::{Part, contain_future};
use raft_node::{AdminError, Certificate, Feature, Node, Revocations, Validity};
use raft_state::store::{self, BoxFuture, MemberKind, Store};
use rustls::ServerConfig;
use server_etcd::{Certified, Code, EtcdApi, LocalMember, Membership, Status};
use server_wire::rewrite::authority::AuthorityRewriter;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

use crate::net::connection_task::{CallExecutor, ConnectionTask};
use crate::net::containment::is_grpc;
use crate::net::graceful_shutdown::{self, LastAnswer, first_bytes};
use crate::pki::{CertifiedKey, tls};
use crate::process::units;
use crate::traces::TraceSampler;

/// The group that may use the port where it asks for certificates.
const ADMINISTRATORS: &str = "system:masters";
/// A client that does not finish its handshake within this is dropped.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(10);
/// Headers of a request together. Go's servers take 1 MB.
const HEADERS_MAX: u32 = 1 << 20;
/// How long a connection of HTTP/1.1 may be silent between two requests. etcd sets no limit, and a client whose pool keeps
/// connections for minutes must not find them closed.
const SILENCE_MAX: Duration = Duration::from_secs(3600);
/// How long calls in flight may go on once the port is told to close.
const DRAIN_LIMIT: Duration = Duration::from_secs(3);

/// The port, which is bound and does not serve yet.
pub struct EtcdPort {
    listener: TcpListener,
    /// `None` listens in plain text.
    tls: Option<watch::Sender<Arc<ServerConfig>>>,
}

impl EtcdPort {
    /// Binds what a URL says: `https://host:port` asks every client for a certificate of the cluster's authority, in
    /// system:masters; `http://host:port` asks for nothing, and is for stores alone.
    ///
    /// # Errors
    /// When the URL is none, plain text is not allowed, or the port is taken.
    pub async fn bind(url: &str, plain_allowed: bool, ca_pem: &str, pair: &CertifiedKey) -> Result<Self> {
        let (is_plain, address) = parse(url)?;
        if is_plain && !plain_allowed {
            bail!("{url}: only a store alone (--store-only) may listen in plain text, use https://");
        }
        let tls = if is_plain { None } else { Some(watch::Sender::new(tls::mutual_server(ca_pem, pair)?)) };
        let listener =
            TcpListener::bind(address).await.with_context(|| format!("listening on {address} (etcd clients)"))?;
        tracing::info!(url, "serving etcd's API");
        Ok(Self { listener, tls })
    }

    /// Takes new certificates, which new connections get; `None` for plain text.
    pub fn tls_sender(&self) -> Option<watch::Sender<Arc<ServerConfig>>> {
        self.tls.clone()
    }

    /// Serves until `stop` turns true, then ends the streams and lets calls in flight finish.
    pub async fn serve(
        self,
        api: Arc<EtcdApi>,
        revocations: Revocations,
        tracing: Option<TraceSampler>,
        stop: watch::Receiver<bool>,
    ) {
        let Self { listener, tls } = self;
        let connections = graceful_shutdown::accept(listener, stop.clone(), |socket| {
            let tls = tls.as_ref().map(|latest| latest.borrow().clone());
            let service = ConnectionService { api: api.clone(), tracing: tracing.clone(), stop: stop.clone() };
            let revocations = revocations.clone();
            async move {
                match tls {
                    Some(tls) => secured(socket, tls, &revocations, service).await,
                    None => plain(socket, service).await,
                }
            }
        });
        let connections = connections.await;
        api.stop();
        connections.drain(DRAIN_LIMIT).await;
    }
}

/// Whether a URL asks for plain text, and its address.
fn parse(url: &str) -> Result<(bool, SocketAddr)> {
    let (scheme, address) =
        url.split_once("://").with_context(|| format!("{url}: expected https://<address>:<port>"))?;
    let is_plain = match scheme {
        "http" => true,
        "https" => false,
        _ => bail!("{url}: expected https:// or http://"),
    };
    let address = address.trim_end_matches('/');
    let address = address.parse().with_context(|| format!("{url}: {address} is no <ip address>:<port>"))?;
    Ok((is_plain, address))
}

/// What serves a connection.
struct ConnectionService {
    api: Arc<EtcdApi>,
    /// Chooses which calls are traced.
    tracing: Option<TraceSampler>,
    stop: watch::Receiver<bool>,
}

/// How a client is authenticated.
#[derive(Clone)]
enum Client {
    /// Plain text: by nothing. While etcd's authentication is on, tokens tell.
    Unknown,
    /// By a certificate in [`ADMINISTRATORS`], while that is good.
    Certified(Validity),
    /// By another certificate, which admits it to nothing.
    Refused,
}

async fn plain(socket: TcpStream, service: ConnectionService) -> Result<()> {
    socket.set_nodelay(true)?;
    serve(socket, service, Client::Unknown).await
}

async fn secured(
    socket: TcpStream,
    tls: Arc<ServerConfig>,
    revocations: &Revocations,
    service: ConnectionService,
) -> Result<()> {
    socket.set_nodelay(true)?;
    let handshake = TlsAcceptor::from(tls).accept(socket);
    let stream = tokio::time::timeout(HANDSHAKE_LIMIT, handshake).await.context("handshake")??;
    let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
    let certificate = certificate.and_then(|der| Certificate::parse(der)).context("an unreadable certificate")?;
    let (stream, validity) = revocations.guard(stream, &certificate);
    let is_administrator = !certificate.user.is_empty() && certificate.is_in(ADMINISTRATORS);
    serve(stream, service, if is_administrator { Client::Certified(validity) } else { Client::Refused }).await
}

async fn serve<S>(mut stream: S, service: ConnectionService, client: Client) -> Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let ConnectionService { api, tracing, mut stop } = service;
    let Some((protocol, first)) = first_bytes(&mut stream, SILENCE_MAX, &mut stop).await? else { return Ok(()) };
    let last_answer = LastAnswer::new(protocol, &stop);
    let service = service_fn(move |mut request: Request<Incoming>| {
        let (api, last_answer) = (api.clone(), last_answer.clone());
        let span = tracing.as_ref().and_then(|tracing| tracing.begin_call(&request));
        let (is_refused, is_certified) = match &client {
            Client::Unknown => (false, false),
            Client::Certified(validity) if validity.is_valid() => (false, true),
            Client::Certified(_) | Client::Refused => (true, false),
        };
        async move {
            if is_refused {
                return Ok::<_, Infallible>(EtcdApi::deny(&request));
            }
            if is_certified {
                request.extensions_mut().insert(Certified);
            }
            let is_grpc = is_grpc(&request);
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
    let mut builder = Builder::new(calls.clone());
    builder
        .http2()
        .timer(TokioTimer::new())
        // As etcd's servers: clients put all they do on one connection, and cancel watches by the thousand.
        .max_concurrent_streams(u32::MAX)
        .max_pending_accept_reset_streams(Some(1 << 16))
        .max_local_error_reset_streams(None)
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(8 << 20)
        .max_header_list_size(HEADERS_MAX)
        .keep_alive_interval(Duration::from_secs(30));
    builder.http1().timer(TokioTimer::new()).header_read_timeout(SILENCE_MAX).max_buf_size(HEADERS_MAX as usize);
    let stream = TokioIo::new(AuthorityRewriter::new(stream, &first));
    let connection = graceful_shutdown::serve(builder.serve_connection(stream, service).into_owned(), protocol, stop);
    ConnectionTask::new(Box::pin(connection), calls).await.map_err(|error| anyhow!(error))
}

/// The API of a member. Beside Kubernetes' API the objects of that API are for reading only.
pub fn api(store: Arc<dyn Store>, member: EtcdMember, cluster_id: String, registry_is_free: bool) -> Arc<EtcdApi> {
    let read_only = (!registry_is_free).then(|| Bytes::from_static(b"/registry/"));
    let member = Arc::new(member);
    EtcdApi::new(server_etcd::Options { store, member, cluster_id, read_only, peer_scheme: "https" })
}

/// The member behind the port.
pub struct EtcdMember {
    /// The Raft node.
    pub node: Arc<Node>,
    /// Holds log, state and snapshots.
    pub data_dir: PathBuf,
}

impl LocalMember for EtcdMember {
    fn disk_bytes(&self) -> u64 {
        folder_bytes(&self.data_dir)
    }

    fn memory_bytes(&self) -> u64 {
        let pages = std::fs::read_to_string("/proc/self/statm").ok();
        let resident = pages.and_then(|text| text.split(' ').nth(1)?.parse::<u64>().ok());
        resident.unwrap_or(0) * units::page_bytes()
    }

    fn move_leader(&self, to: u64, deadline: Instant) -> BoxFuture<'_, Result<(), Status>> {
        // A member that refuses takes over no later than one that does not answer.
        Box::pin(async move { self.node.transfer(to, deadline).await.map_err(|e| failed(&e, Status::TIMEOUT)) })
    }

    fn is_upgraded(&self) -> bool {
        self.node.levels().allow(Feature::EtcdUsers)
    }

    fn membership(&self) -> Option<&dyn Membership> {
        Some(self)
    }
}

impl Membership for EtcdMember {
    fn list(&self, deadline: Instant) -> BoxFuture<'_, Result<Vec<store::Member>, Status>> {
        Box::pin(async move {
            let status = self.node.cluster_status(deadline).await.map_err(|e| failed(&e, Status::TIMEOUT))?;
            Ok(status.members.into_iter().map(|m| m.member).collect())
        })
    }

    fn add(&self, peer_address: String, learner: bool, deadline: Instant) -> BoxFuture<'_, Result<u64, Status>> {
        let kind = if learner { MemberKind::Standby } else { MemberKind::Master };
        Box::pin(async move {
            let member = store::Member { peer_address, kind, ..store::Member::default() };
            self.node.add_member(&member, deadline).await.map_err(|e| failed(&e, Status::PEER_URL_EXISTS))
        })
    }

    fn remove(&self, id: u64, deadline: Instant) -> BoxFuture<'_, Result<(), Status>> {
        Box::pin(async move {
            let removed = self.node.remove(id, deadline).await;
            removed.map_err(|e| failed(&e, Status::MEMBER_NOT_ENOUGH_STARTED))
        })
    }

    fn promote(&self, id: u64, deadline: Instant) -> BoxFuture<'_, Result<(), Status>> {
        Box::pin(async move {
            let status = self.node.cluster_status(deadline).await.map_err(|e| failed(&e, Status::TIMEOUT))?;
            let member = status.members.iter().find(|m| m.member.id == id).ok_or(Status::MEMBER_NOT_FOUND)?;
            let policy = self.node.autopilot();
            let behind = status.last_index.saturating_sub(member.matched_index);
            if member.member.name.is_empty() || member.silent >= policy.fresh || behind > policy.lag_entries {
                return Err(Status::LEARNER_NOT_READY);
            }
            let promoted = self.node.promote(id, deadline).await;
            let note =
                promoted.map_err(|e| failed(&e, Status::new(Code::FailedPrecondition, format!("etcdserver: {e}"))))?;
            // It votes as soon as that keeps the number of voters odd.
            if note.is_empty() {
                Ok(())
            } else {
                Err(Status::new(Code::FailedPrecondition, format!("etcdserver: {note}")))
            }
        })
    }

    fn update(&self, id: u64, peer_address: String, deadline: Instant) -> BoxFuture<'_, Result<(), Status>> {
        Box::pin(async move {
            let updated = self.node.set_peer_address(id, &peer_address, deadline).await;
            updated.map_err(|e| failed(&e, Status::PEER_URL_EXISTS))
        })
    }
}

/// Why the membership did not change, in etcd's words; `refused` is what a refusal means here.
fn failed(error: &AdminError, refused: Status) -> Status {
    match error {
        AdminError::Unknown(_) => Status::MEMBER_NOT_FOUND,
        AdminError::Refused(why) => {
            tracing::info!(why, "a change of the members was refused");
            refused
        }
        AdminError::DeadlineExceeded(_) => Status::TIMEOUT,
        AdminError::Stopping => Status::STOPPED,
    }
}

/// The size of a folder's files. Files come and go meanwhile: one that is gone counts nothing.
fn folder_bytes(folder: &std::path::Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(folder) else { return 0 };
    let size = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => folder_bytes(&entry.path()),
        Ok(metadata) => metadata.len(),
        Err(_) => 0,
    };
    entries.filter_map(Result::ok).map(size).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_says_where_and_how() {
        let check = |url: &str, expected: Option<(bool, &str)>| {
            let parsed = parse(url).ok().map(|(is_plain, address)| (is_plain, address.to_string()));
            assert_eq!(parsed, expected.map(|(is_plain, address)| (is_plain, address.to_owned())), "{url}");
        };
        check("https://127.0.0.1:2379", Some((false, "127.0.0.1:2379")));
        check("http://0.0.0.0:2379/", Some((true, "0.0.0.0:2379")));
        check("127.0.0.1:2379", None);
        check("ftp://127.0.0.1:2379", None);
        check("https://127.0.0.1", None);
    }
}
