//! The kubelet's HTTPS API: logs, exec, attach, port-forward, pods, statistics and metrics.

mod access;
mod container_logs;
pub mod healthz;
mod liveness;
mod node_logs;
mod request;
mod streaming;
pub mod tunnel;
mod websocket;

use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use api_json::Value;
use api_types::core::PodList;
use api_types::{View, typed};
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use futures::future::{BoxFuture, join_all};
use http::{Request, StatusCode, header};
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use panic_boundary::{Part, contain, contain_future};
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, watch};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use trireme_node_metrics::{CONTENT_TYPE, Page};

use crate::context::Context;
use crate::monitoring::{cadvisor, configz, metrics};
use crate::stats::{self, Sampler};
use crate::summary::Summary;
use crate::volumes::signing_key;
use request::{ACCEPT_RETRY, Query, Refusal};
use streaming::Call;

/// A client that has not finished TLS's handshake by then only holds a socket.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(10);
/// Collectors ask about this often.
const BIND_RETRY: Duration = Duration::from_secs(10);

/// A user's name and groups.
type Identity = (String, Vec<String>);

/// What the agent brings to the node's port: TLS, and routes of its own.
pub struct ServerTls {
    /// The present configuration. It verifies client certificates.
    pub config: watch::Receiver<Arc<ServerConfig>>,
    /// Finds out who the client of a connection is.
    pub identify: Box<dyn Fn(TlsStream<TcpStream>) -> BoxFuture<'static, PortClient> + Send + Sync>,
    /// Answers authorized requests below `/trireme`.
    pub routes: fn(Request<Body>) -> BoxFuture<'static, Response>,
}

/// A client of the node's port.
pub struct PortClient {
    /// Its connection, which ends when its certificate is revoked or expires.
    pub stream: Box<dyn PortStream>,
    /// Gives user and groups of its certificate, while that is good.
    pub identity: Box<dyn Fn() -> Option<Identity> + Send + Sync>,
}

/// A connection to the node's port.
pub trait PortStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> PortStream for S {}

struct Server {
    context: Arc<Context>,
    tls: ServerTls,
    sampler: Mutex<Sampler>,
}

pub async fn listen(address: IpAddr, port: u16) -> anyhow::Result<TcpListener> {
    TcpListener::bind((address, port))
        .await
        .with_context(|| format!("listening on {address}:{port} (--node-ip, --kubelet-port)"))
}

/// Serves at the node's address, and on loopback, where collectors with `hostNetwork` ask. The
/// kubelet listens at all addresses, but those may be public.
pub async fn serve(context: Arc<Context>, listener: TcpListener, tls: ServerTls) {
    let server = Arc::new(Server { context, tls, sampler: Mutex::default() });
    // Nodes with loopback addresses share a machine, and none may take another's.
    let own = listener.local_addr().ok().filter(|own| !own.ip().is_loopback());
    let loopbacks = [IpAddr::from(Ipv4Addr::LOCALHOST), Ipv6Addr::LOCALHOST.into()];
    let mut on_loopback = Vec::new();
    for address in loopbacks.into_iter().filter_map(|ip| Some(SocketAddr::new(ip, own?.port()))) {
        let server = server.clone();
        on_loopback.push(async move {
            if let Some(listener) = bind_when_free(address).await {
                server.accept(listener).await;
            }
        });
    }
    tokio::join!(server.clone().accept(listener), join_all(on_loopback));
}

/// Waits while another program has the port, such as the kubelet that this agent replaces. `None`
/// when the machine lacks the address.
async fn bind_when_free(address: SocketAddr) -> Option<TcpListener> {
    let mut has_warned = false;
    loop {
        match TcpListener::bind(address).await {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(%address, "another program has the node's port on loopback");
                }
                tokio::time::sleep(BIND_RETRY).await;
            }
            bound => return bound.inspect_err(|error| tracing::debug!(%error, %address)).ok(),
        }
    }
}

impl Server {
    async fn accept(self: Arc<Self>, listener: TcpListener) {
        loop {
            match listener.accept().await {
                Ok((socket, _)) => drop(tokio::spawn(contain_future(
                    Part::Request,
                    self.clone().serve_connection(socket),
                ))),
                Err(_) => tokio::time::sleep(ACCEPT_RETRY).await,
            }
        }
    }

    async fn serve_connection(self: Arc<Self>, socket: TcpStream) -> anyhow::Result<()> {
        socket.set_nodelay(true)?;
        let mut config = ServerConfig::clone(&self.tls.config.borrow());
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        let stream = tokio::time::timeout(
            HANDSHAKE_LIMIT,
            TlsAcceptor::from(Arc::new(config)).accept(socket),
        )
        .await??;
        let PortClient { stream, identity } = (self.tls.identify)(stream).await;

        let service = hyper::service::service_fn(move |request| {
            let server = self.clone();
            let identity = identity();
            async move {
                let answer =
                    contain_future(Part::Request, Box::pin(server.answer(request, identity))).await;
                Ok::<_, Infallible>(
                    answer.unwrap_or_else(|panic| Err(panic.into())).into_response(),
                )
            }
        });
        let mut http = hyper::server::conn::http1::Builder::new();
        Ok(http
            .timer(TokioTimer::new())
            .serve_connection(TokioIo::new(stream), service)
            .with_upgrades()
            .await?)
    }

    async fn answer(
        &self,
        request: Request<Incoming>,
        identity: Option<Identity>,
    ) -> Result<Response, Refusal> {
        let context = &*self.context;
        let uri = request.uri().clone();
        let path: Vec<_> = uri.path().trim_matches('/').split('/').collect();
        let query = Query::of(&uri);

        access::check(context, identity, request.headers(), path[0]).await?;
        let is_for_debugging = matches!(
            path[0],
            "exec" | "attach" | "portForward" | "containerLogs" | "runningpods" | "logs"
        );
        if is_for_debugging && !context.flags.enable_debugging_handlers {
            return Err(Refusal(
                StatusCode::METHOD_NOT_ALLOWED,
                "Debug endpoints are disabled.".to_owned(),
            ));
        }

        let pod = |namespace, name| request::pod(context, namespace, name);
        let (handle, call) = match path[..] {
            ["exec", namespace, name, container] => (pod(namespace, name)?, Call::Exec(container)),
            ["attach", namespace, name, container] => {
                (pod(namespace, name)?, Call::Attach(container))
            }
            ["portForward", namespace, name] => (pod(namespace, name)?, Call::PortForward),
            ["containerLogs", namespace, name, container] => {
                return container_logs::serve(context, pod(namespace, name)?, container, &query);
            }
            ["logs", ..] if context.flags.enable_system_log_handler => {
                return node_logs::serve(Path::new(node_logs::DIRECTORY), uri.path());
            }
            ["logs", ..] => {
                return Err(Refusal(
                    StatusCode::METHOD_NOT_ALLOWED,
                    "logs endpoint is disabled.".to_owned(),
                ));
            }
            ["trireme", "token-keys"] => {
                return Ok(axum::Json(signing_key::ids_in_use(context)).into_response());
            }
            ["trireme", ..] => return Ok((self.tls.routes)(request.map(Body::new)).await),
            _ => return self.document(&path, &query).await,
        };
        streaming::serve(&context.runtime, &handle, call, &query, request).await
    }

    async fn document(&self, path: &[&str], query: &Query) -> Result<Response, Refusal> {
        Ok(match path {
            ["healthz"] => "ok".into_response(),
            ["pods" | "runningpods"] => axum::Json(self.pods()).into_response(),
            ["stats", "summary"] => axum::Json(self.summary(query).await?).into_response(),
            ["configz"] => axum::Json(configz::document(&self.context)).into_response(),
            // Unlike the kubelet's, it has the series of `/metrics/resource` too: the releases
            // serve them here.
            ["metrics"] => {
                self.scrape(metrics::of_node, self.resource_metrics().await.unwrap_or_default())
                    .await?
            }
            ["metrics", "cadvisor"] => self.scrape(cadvisor::scrape, String::new()).await?,
            ["metrics", "probes"] => self.scrape(metrics::of_probes, String::new()).await?,
            ["metrics", "resource"] => self.resource_metrics().await?.into_response(),
            _ => return Err(Refusal::not_found()),
        })
    }

    /// Assembles a page on a thread that may block.
    async fn scrape(
        &self,
        assemble: fn(&Context) -> Page,
        appendix: String,
    ) -> anyhow::Result<Response> {
        let context = self.context.clone();
        let page =
            tokio::task::spawn_blocking(move || contain(Part::Request, || assemble(&context)))
                .await??;
        let chunks =
            futures::stream::iter(page.into_chunks().chain([appendix]).map(Ok::<_, Infallible>));
        Ok(([(header::CONTENT_TYPE, CONTENT_TYPE)], Body::from_stream(chunks)).into_response())
    }

    async fn summary(&self, query: &Query) -> anyhow::Result<Summary> {
        let mut sampler = self.sampler.lock().await;
        let containers = sampler.warm_up(&self.context).await?;
        let mut summary = sampler.summary(&self.context, &containers);
        // Autoscalers do not wait for the disks to be measured.
        drop(sampler);

        if !query.flag("only_cpu_and_memory") {
            stats::add_details(&self.context, &mut summary, &containers).await?;
        }
        Ok(summary)
    }

    /// Counters alone, which need no earlier sample.
    async fn resource_metrics(&self) -> anyhow::Result<String> {
        let containers = self.context.runtime.stats().await?;
        Ok(stats::resource_metrics(&Sampler::default().summary(&self.context, &containers)))
    }

    fn pods(&self) -> Value {
        let mut pods = Vec::new();
        for handle in self.context.pods.all().iter().filter(|handle| !handle.is_removed()) {
            let mut pod = handle.pod();
            pod.set_status(handle.report().status());
            pods.push(pod);
        }
        typed!(PodList { api_version: "v1", kind: "PodList", metadata: {}, items: pods })
            .into_json()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_taken_port_is_bound_once_it_is_free() {
        // No other test has this address, so none takes the port in between.
        let other = TcpListener::bind("127.0.102.50:0").await.unwrap();
        let address = other.local_addr().unwrap();
        let mut bound = std::pin::pin!(bind_when_free(address));
        assert!(tokio::time::timeout(3 * BIND_RETRY, &mut bound).await.is_err());
        drop(other);
        assert_eq!(bound.await.unwrap().local_addr().unwrap(), address);
    }
}
