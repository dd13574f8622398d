//! The master's end of the tunnels that agents keep open.
//!
//! An agent upgrades a request for `/trireme/tunnel`. Then the roles change: the agent serves HTTP/2 on that connection, and the
//! master asks it with `CONNECT` for connections to the node and its pods.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use api_rest::{Identity, Status};
use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::IntoResponse;
use axum::routing::get;
use http::{StatusCode, header};
use hyper::client::conn::http2::{self, SendRequest};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use raft_state::store::BoxFuture;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::tunnel::{Stream, Tunnel};

const PROTOCOL: &str = "trireme-tunnel";
/// A tunnel that is silent for so long is pinged, and closed when it stays silent for as long again.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// For so long after its start, a master waits for a missing tunnel: an agent dials again within 3 s.
const STARTUP_GRACE: Duration = Duration::from_secs(5);
/// The windows of HTTP/2: hundreds of clients must stall before they hold up the others.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;
const CONNECTION_WINDOW_BYTES: u32 = 128 << 20;
/// An agent refuses in one line.
const REFUSAL_BYTES_MAX: usize = 1024;

/// The open tunnels. Clones share them.
#[derive(Clone)]
pub struct AgentTunnels {
    by_node: watch::Sender<HashMap<String, Arc<SendRequest<Body>>>>,
    started: Instant,
}

impl Default for AgentTunnels {
    fn default() -> Self {
        Self { by_node: watch::Sender::default(), started: Instant::now() }
    }
}

impl AgentTunnels {
    /// The route that agents dial.
    pub fn router(self) -> Router {
        Router::new().route("/trireme/tunnel", get(accept)).with_state(self)
    }

    /// Offers a tunnel until it closes, or the node opens another.
    async fn hold(self, node: String, upgrade: OnUpgrade) -> hyper::Result<()> {
        let mut http = http2::Builder::new(TokioExecutor::new());
        http.timer(TokioTimer::new())
            .keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE)
            .keep_alive_while_idle(true);
        http.initial_stream_window_size(STREAM_WINDOW_BYTES).initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let (sender, connection) = http.handshake(upgrade.await?).await?;
        let sender = Arc::new(sender);
        let current = Arc::downgrade(&sender);
        self.by_node.send_modify(|tunnels| drop(tunnels.insert(node.clone(), sender)));
        let ended = connection.await;
        self.by_node.send_if_modified(|tunnels| current.strong_count() > 0 && tunnels.remove(&node).is_some());
        ended
    }

    async fn sender(&self, node: &str) -> Option<SendRequest<Body>> {
        let mut tunnels = self.by_node.subscribe();
        let opened = tunnels.wait_for(|tunnels| tunnels.contains_key(node));
        let found = tokio::time::timeout_at(self.started + STARTUP_GRACE, opened).await.ok()?.ok()?;
        found.get(node).map(|sender| SendRequest::clone(sender))
    }
}

impl Tunnel for AgentTunnels {
    fn open(&self, node: &str, host: &str, port: u16) -> BoxFuture<'static, io::Result<Option<Box<dyn Stream>>>> {
        let (tunnels, node, address) = (self.clone(), node.to_owned(), host.parse().ok());
        Box::pin(async move {
            let Some((sender, address)) = tunnels.sender(&node).await.zip(address) else { return Ok(None) };
            connect(sender, SocketAddr::new(address, port)).await.map_err(io::Error::other)
        })
    }
}

async fn connect(mut sender: SendRequest<Body>, target: SocketAddr) -> anyhow::Result<Option<Box<dyn Stream>>> {
    let response = sender.send_request(Request::connect(target.to_string()).body(Body::empty())?).await?;
    if response.status() != StatusCode::OK {
        let why = axum::body::to_bytes(Body::new(response.into_body()), REFUSAL_BYTES_MAX).await?;
        anyhow::bail!("{}", String::from_utf8_lossy(&why).trim());
    }
    Ok(Some(Box::new(TokioIo::new(hyper::upgrade::on(response).await?))))
}

/// A tunnel leads to the node that the client's certificate names.
async fn accept(State(tunnels): State<AgentTunnels>, request: Request) -> Result<impl IntoResponse, Status> {
    let identity = request.extensions().get::<Identity>().ok_or_else(Status::unauthorized)?;
    let node = identity.node().ok_or_else(|| Status::not_authorized("only nodes open tunnels".to_owned()))?;
    if request.headers().get(header::UPGRADE).is_none_or(|protocol| protocol != PROTOCOL) {
        return Err(Status::bad_request(format!("an upgrade to {PROTOCOL} is required")));
    }
    tokio::spawn(tunnels.hold(node.to_owned(), hyper::upgrade::on(request)));
    Ok((StatusCode::SWITCHING_PROTOCOLS, [(header::CONNECTION, "Upgrade"), (header::UPGRADE, PROTOCOL)]))
}
