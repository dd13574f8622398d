//! The node's end of the tunnels: it keeps a connection to each master, on which that master asks
//! with HTTP/2's CONNECT for connections to the node and its pods. So masters need no route to
//! either.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use axum::response::{IntoResponse, Response};
use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use hyper::upgrade::Upgraded;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use panic_boundary::{Part, contain_future};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::liveness;
use super::request::Refusal;
use crate::context::Context;

/// How often the node fetches the masters' addresses and pings each tunnel. A new or dead master is
/// noticed within this time.
const PERIOD: Duration = Duration::from_secs(10);
/// The pause before a closed tunnel is opened again: a master restarts in about this time.
const RETRY: Duration = Duration::from_secs(1);
/// The windows of HTTP/2. Hundreds of streams must stall before they hold up the others.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;
const CONNECTION_WINDOW_BYTES: u32 = 128 << 20;

/// Keeps one tunnel open to each of the cluster's masters.
pub async fn run(context: Arc<Context>) {
    // Each set holds one task, and aborts it when the master is removed from the map.
    let mut tunnels: BTreeMap<String, JoinSet<()>> = BTreeMap::new();
    let mut virtual_address = None;
    loop {
        let answer = context.client.get("/trireme/masters").await;
        if let Ok(Ok(masters)) = answer.map(api_json::from_value::<Vec<String>>) {
            let have_changed = tunnels.len() != masters.len()
                || masters.iter().any(|master| !tunnels.contains_key(master));
            if have_changed
                && let Ok(address) = context.client.get("/trireme/virtual-address").await
            {
                virtual_address = address.as_str().map(str::to_owned);
            }
            context.client.set_fallbacks(masters.iter().chain(&virtual_address).cloned().collect());

            tunnels.retain(|master, _| masters.contains(master));
            for master in masters {
                tunnels
                    .entry(master.clone())
                    .or_insert_with(|| JoinSet::from_iter([keep_open(context.clone(), master)]));
            }
        }
        sleep(if tunnels.is_empty() { RETRY } else { PERIOD }).await;
    }
}

/// A master cuts a tunnel when its certificate expires, so each new certificate opens another. The
/// master sends new streams through the newest, and closes an earlier one when its last stream has
/// ended.
async fn keep_open(context: Arc<Context>, master: String) {
    let mut renewals = context.client.renewals();
    let mut draining = JoinSet::new();
    loop {
        renewals.mark_unchanged();
        let outcome = async {
            let connection = context
                .client
                .upgrade(&master, "/trireme/tunnel?heartbeats", "trireme-tunnel")
                .await?;
            let mut tunnel = Box::pin(serve(context.clone(), connection));
            tokio::select! {
                outcome = &mut tunnel => outcome?,
                Ok(()) = renewals.changed() => drop(draining.spawn(tunnel)),
            }
            anyhow::Ok(())
        };
        if let Err(error) = outcome.await {
            tracing::debug!(master, "no tunnel: {error:#}");
        }
        while draining.try_join_next().is_some() {}
        sleep(RETRY).await;
    }
}

async fn serve(context: Arc<Context>, connection: Upgraded) -> Result<()> {
    let service = hyper::service::service_fn(move |request| {
        let connecting = contain_future(Part::Request, answer(context.clone(), request));
        async {
            let result = connecting.await.unwrap_or_else(|panic| Err(panic.into()));
            Ok::<_, Infallible>(result.into_response())
        }
    });

    let mut http = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
    http.timer(TokioTimer::new())
        .keep_alive_interval(PERIOD)
        .keep_alive_timeout(PERIOD)
        .max_concurrent_streams(None);
    http.initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
    Ok(http.serve_connection(connection, service).await?)
}

async fn answer(context: Arc<Context>, request: Request<Incoming>) -> Result<Response, Refusal> {
    let path = request.uri().path();
    if path == "/heartbeats" {
        Ok(liveness::heartbeats().into_response())
    } else if let Some(target) = path.strip_prefix("/probe/").and_then(|target| target.parse().ok())
    {
        Ok(liveness::probe(target).await.into_response())
    } else {
        connect(context, request).await.map(IntoResponse::into_response)
    }
}

async fn connect(context: Arc<Context>, request: Request<Incoming>) -> Result<(), Refusal> {
    let target = request
        .uri()
        .authority()
        .and_then(|authority| authority.as_str().parse::<SocketAddr>().ok());
    let is_allowed = |target: &SocketAddr| {
        request.method() == Method::CONNECT && is_local(&context, &target.ip().to_string())
    };
    let Some(target) = target.filter(is_allowed) else {
        return Err(Refusal(
            StatusCode::FORBIDDEN,
            format!("{} is neither this node nor one of its pods", request.uri()),
        ));
    };

    let mut socket = TcpStream::connect(target)
        .await
        .map_err(|error| Refusal(StatusCode::BAD_GATEWAY, error.to_string()))?;
    socket.set_nodelay(true)?;
    tokio::spawn(async move {
        let mut master = TokioIo::new(hyper::upgrade::on(request).await?);
        anyhow::Ok(tokio::io::copy_bidirectional(&mut master, &mut socket).await?)
    });
    Ok(())
}

fn is_local(context: &Context, ip: &String) -> bool {
    *ip == context.address
        || context.pods.all().iter().any(|handle| {
            handle.report().observed.sandbox().is_some_and(|sandbox| sandbox.ips.contains(ip))
        })
}
