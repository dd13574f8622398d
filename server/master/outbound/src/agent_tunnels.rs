//! The master's end of the tunnels that agents keep open.
//!
//! An agent upgrades a request for `/trireme/tunnel`. Then the roles change: the agent serves
//! HTTP/2 on that connection, and the master asks it with `CONNECT` for connections to the node and
//! its pods. An agent that adds the query `heartbeats` also serves `/heartbeats` and
//! `/probe/ADDRESS:PORT`, by which the leader finds dead nodes.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use api_http::Stream;
use api_rest::{Identity, Status, quorum};
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::response::IntoResponse;
use axum::routing::get;
use axum::{Extension, Json, Router};
use http::{Response, StatusCode, header};
use hyper::body::Incoming;
use hyper::client::conn::http2::{self, SendRequest};
use hyper::rt::Executor;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioIo, TokioTimer};
use raft_node::{MASTERS_GROUP, REPLICAS_GROUP};
use raft_state::store::{BoxFuture, StoreStatus};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::tunnel::Tunnel;

const PROTOCOL: &str = "trireme-tunnel";
/// A tunnel that is silent for this long is pinged, and closed when it stays silent for as long
/// again.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// For this long after its start, a master waits for a missing tunnel: an agent dials again within
/// 3 s.
const STARTUP_GRACE: Duration = Duration::from_secs(5);
/// The windows of HTTP/2: hundreds of clients must stall before they hold up the others.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;
const CONNECTION_WINDOW_BYTES: u32 = 128 << 20;
/// An agent refuses in one line.
const REFUSAL_BYTES_MAX: usize = 1024;
/// A master that is asked whether it hears a node waits this long for the agent: less than the
/// leader waits for the master.
const ANSWER_LIMIT: Duration = Duration::from_millis(700);

/// The tunnel of one node.
pub struct AgentTunnel {
    /// The name of the node.
    pub node: String,
    /// Whether its agent sends heartbeats and probes other nodes.
    pub has_heartbeats: bool,
    sender: SendRequest<Body>,
    is_suspected: AtomicBool,
}

impl AgentTunnel {
    /// The tunnel of a dead machine counts as open for another half minute.
    pub fn is_open(&self) -> bool {
        !self.sender.is_closed()
    }

    /// Records whether the node has fallen silent. A suspected node is not asked to probe others.
    pub fn set_suspected(&self, is_suspected: bool) {
        self.is_suspected.store(is_suspected, Ordering::Relaxed);
    }

    /// Asks for a stream of one byte a second.
    pub async fn heartbeats(&self) -> Option<Body> {
        let response = self.get("/heartbeats").await?;
        response.status().is_success().then(|| Body::new(response.into_body()))
    }

    /// Whether the node reaches the machine at an address; `None` when it cannot tell.
    pub async fn reaches(&self, address: SocketAddr) -> Option<bool> {
        match self.get(&format!("/probe/{address}")).await?.status() {
            StatusCode::OK => Some(true),
            StatusCode::GATEWAY_TIMEOUT => Some(false),
            _ => None,
        }
    }

    async fn get(&self, path: &str) -> Option<Response<Incoming>> {
        let request = Request::get(format!("http://agent{path}")).body(Body::empty()).ok()?;
        self.sender.clone().send_request(request).await.ok()
    }
}

/// The open tunnels. Clones share them.
#[derive(Clone)]
pub struct AgentTunnels {
    by_node: watch::Sender<BTreeMap<String, Arc<AgentTunnel>>>,
    /// Gets each new tunnel.
    opened: mpsc::UnboundedSender<Arc<AgentTunnel>>,
    started: Instant,
    executor: TunnelExecutor,
}

/// Runs the tasks of tunnels until the member loses its quorum. That closes each tunnel with all
/// its streams, so that their clients resume at another master. A tunnel that opens after the loss
/// stays: webhooks need it as soon as the quorum is back.
#[derive(Clone)]
struct TunnelExecutor(watch::Receiver<StoreStatus>);

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for TunnelExecutor {
    fn execute(&self, task: F) {
        let mut status = self.0.clone();
        let lost = async move {
            status.wait_for(|status| status.ready).await.ok()?;
            status.wait_for(quorum::is_lost).await.ok().map(drop)
        };
        tokio::spawn(async move {
            tokio::select! {
                biased;
                Some(()) = lost => {}
                () = task => {}
            }
        });
    }
}

impl Default for AgentTunnels {
    fn default() -> Self {
        Self::new(watch::Sender::default().subscribe()).0
    }
}

impl AgentTunnels {
    /// Also returns a receiver that gets each tunnel when it opens.
    pub fn new(
        status: watch::Receiver<StoreStatus>,
    ) -> (Self, mpsc::UnboundedReceiver<Arc<AgentTunnel>>) {
        let (opened, receiver) = mpsc::unbounded_channel();
        let tunnels = Self {
            by_node: watch::Sender::default(),
            opened,
            started: Instant::now(),
            executor: TunnelExecutor(status),
        };
        (tunnels, receiver)
    }

    /// The route that agents dial, and the one at [`AgentTunnels::path_of`].
    pub fn router(self) -> Router {
        Router::new()
            .route("/trireme/tunnel", get(accept))
            .route(&Self::path_of("{node}"), get(hears))
            .with_state(self)
    }

    /// The path at which a master tells another whether a node's agent answers through its tunnel.
    pub fn path_of(node: &str) -> String {
        format!("/trireme/tunnel/{node}")
    }

    /// The next nodes after one, by name, that can probe it.
    pub fn peers_of(&self, node: &str, max: usize) -> Vec<Arc<AgentTunnel>> {
        let all = self.by_node.borrow();
        let ring = all
            .range::<str, _>((Excluded(node), Unbounded))
            .chain(all.range::<str, _>((Unbounded, Excluded(node))));
        let can_probe = |peer: &&Arc<AgentTunnel>| {
            peer.has_heartbeats && !peer.is_suspected.load(Ordering::Relaxed)
        };
        ring.map(|(_, peer)| peer).filter(can_probe).take(max).cloned().collect()
    }

    /// Offers a tunnel until it closes, or the node opens another.
    async fn hold(
        self,
        node: String,
        has_heartbeats: bool,
        upgrade: OnUpgrade,
    ) -> hyper::Result<()> {
        let mut http = http2::Builder::new(self.executor.clone());
        http.timer(TokioTimer::new())
            .keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE)
            .keep_alive_while_idle(true);
        http.initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let (sender, connection) = http.handshake(upgrade.await?).await?;

        let tunnel = Arc::new(AgentTunnel {
            node: node.clone(),
            sender,
            has_heartbeats,
            is_suspected: false.into(),
        });
        let own = Arc::downgrade(&tunnel);
        self.by_node.send_modify(|tunnels| {
            // Under the lock, so that the receiver gets a node's tunnels in their order. There may
            // be no receiver.
            drop(self.opened.send(tunnel.clone()));
            tunnels.insert(node.clone(), tunnel);
        });

        let ended = connection.await;
        // The node may have opened another tunnel in the meantime.
        let is_own = |tunnel: &Arc<AgentTunnel>| Arc::as_ptr(tunnel) == own.as_ptr();
        self.by_node.send_if_modified(|tunnels| {
            let is_current = tunnels.get(&node).is_some_and(is_own);
            if is_current {
                tunnels.remove(&node);
            }
            is_current
        });
        ended
    }

    async fn sender(&self, node: &str) -> Option<SendRequest<Body>> {
        let mut tunnels = self.by_node.subscribe();
        let opened = tunnels.wait_for(|tunnels| tunnels.contains_key(node));
        let found =
            tokio::time::timeout_at(self.started + STARTUP_GRACE, opened).await.ok()?.ok()?;
        found.get(node).map(|tunnel| tunnel.sender.clone())
    }
}

impl Tunnel for AgentTunnels {
    fn open(
        &self,
        node: &str,
        host: &str,
        port: u16,
    ) -> BoxFuture<'static, io::Result<Option<Box<dyn Stream>>>> {
        let tunnels = self.clone();
        let node = node.to_owned();
        let address = host.parse().ok();
        Box::pin(async move {
            let Some((sender, address)) = tunnels.sender(&node).await.zip(address) else {
                return Ok(None);
            };
            connect(sender, SocketAddr::new(address, port)).await.map_err(io::Error::other)
        })
    }
}

async fn connect(
    mut sender: SendRequest<Body>,
    target: SocketAddr,
) -> anyhow::Result<Option<Box<dyn Stream>>> {
    let response =
        sender.send_request(Request::connect(target.to_string()).body(Body::empty())?).await?;
    if response.status() != StatusCode::OK {
        let why = axum::body::to_bytes(Body::new(response.into_body()), REFUSAL_BYTES_MAX).await?;
        anyhow::bail!("{}", String::from_utf8_lossy(&why).trim());
    }
    Ok(Some(Box::new(TokioIo::new(hyper::upgrade::on(response).await?))))
}

/// A tunnel leads to the node that the client's certificate names.
async fn accept(
    State(tunnels): State<AgentTunnels>,
    request: Request,
) -> Result<impl IntoResponse, Status> {
    let identity = request.extensions().get::<Identity>().ok_or_else(Status::unauthorized)?;
    let node = identity
        .node()
        .ok_or_else(|| Status::not_authorized("only nodes may open tunnels".to_owned()))?;
    if request.headers().get(header::UPGRADE).is_none_or(|protocol| protocol != PROTOCOL) {
        return Err(Status::bad_request(format!("an upgrade to {PROTOCOL} is required")));
    }

    let node = node.to_owned();
    let has_heartbeats = request.uri().query() == Some("heartbeats");
    tokio::spawn(tunnels.hold(node, has_heartbeats, hyper::upgrade::on(request)));
    Ok((
        StatusCode::SWITCHING_PROTOCOLS,
        [(header::CONNECTION, "Upgrade"), (header::UPGRADE, PROTOCOL)],
    ))
}

/// Whether a node's agent answers through its tunnel to this master.
async fn hears(
    State(tunnels): State<AgentTunnels>,
    identity: Option<Extension<Identity>>,
    Path(node): Path<String>,
) -> Result<Json<bool>, Status> {
    let identity = identity.ok_or_else(Status::unauthorized)?;
    if !identity.is_in(MASTERS_GROUP) && !identity.is_in(REPLICAS_GROUP) {
        return Err(Status::not_authorized("only masters may query tunnels".to_owned()));
    }

    let Some(tunnel) = tunnels.by_node.borrow().get(&node).cloned() else { return Ok(Json(false)) };
    // Any answer shows that the agent lives.
    let answer = tokio::time::timeout(ANSWER_LIMIT, tunnel.get("/heartbeats")).await;
    Ok(Json(matches!(answer, Ok(Some(_)))))
}
