//! The connection to one master, which records whether each request was sent.

use std::io;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use api_http::{Address, Proxy, ProxyRules, Route, Stream};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::transport::{self, Endpoint};
use tower::{BoxError, Service};

use crate::Config;
use crate::certificates::Certificates;

/// A master that does not accept within this is passed over.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);
/// The limit for all handshakes, because the kernel accepts connections for a master that is
/// frozen. Masters have the same limit.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(10);
/// A connection that is silent for this long is pinged, and closed when it stays
/// silent.
const KEEP_ALIVE: Duration = Duration::from_secs(5);
/// What a master may send on a stream that the program does not read.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// h2 closes a connection whose unread frames, at 256 bytes each, fill half of this window. A watch
/// of tiny events needs a dozen times its own window there. Memory is limited by the streams.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;

/// Makes connections to one master.
#[derive(Debug)]
pub(crate) struct Connector {
    /// The address, for the log.
    pub(crate) master: String,
    endpoint: Endpoint,
    server: Address,
    /// `None` without TLS.
    server_name: Option<String>,
    pub(crate) certificates: Certificates,
    proxy: Option<Proxy>,
    uses_environment_proxy: bool,
}

impl Connector {
    pub(crate) fn new(master: &str, config: &Config) -> Result<Arc<Self>, BoxError> {
        let is_tls = config.options.tls.is_some();
        let (scheme, default_port) = if is_tls { ("https", 443) } else { ("http", 80) };
        let origin: http::Uri = format!("{scheme}://{master}").parse()?;
        let port = origin.port_u16().unwrap_or(default_port);
        let server = Address::new(origin.host().unwrap_or_default(), port);
        let server_name =
            is_tls.then(|| config.server_name.as_ref().unwrap_or(&server.host).clone());
        if let Some(name) = &server_name {
            ServerName::try_from(name.as_str())?;
        }

        // The route makes the TLS handshake, so tonic must not.
        let endpoint = Endpoint::from_shared(format!("http://{master}"))?
            .origin(origin)
            .http2_keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            // h2 counts each late answer to a cancelled attempt as an error of the master.
            .http2_max_local_error_reset_streams(None);

        let tls = config.options.tls.clone().unwrap_or_default();
        let certificates = Certificates::new(tls, config.files.clone())?;
        let proxy = config.proxy_url.as_deref().map(str::parse::<Proxy>).transpose();
        let proxy = proxy.map_err(|error| format!("proxy-url: {error}"))?;
        Ok(Arc::new(Self {
            master: master.to_owned(),
            endpoint,
            server,
            server_name,
            certificates,
            proxy: proxy.map(Proxy::tunneling),
            uses_environment_proxy: config.uses_environment_proxy,
        }))
    }

    /// A channel that connects when it is first used, and again after its connection has ended.
    pub(crate) fn connect(self: &Arc<Self>) -> Channel {
        let connector = self.clone();
        let service = tower::service_fn(move |_| dial(connector.route()));
        Channel(self.endpoint.connect_with_connector_lazy(service))
    }

    fn route(&self) -> Route {
        let config = self.certificates.current();
        let mut route = Route::direct(self.server.clone(), None);
        if let Some(server_name) = self.server_name.clone() {
            route.tls = Some(api_http::Tls { config: config.clone(), server_name });
        }

        match &self.proxy {
            Some(proxy) => route.through(proxy.clone(), &config),
            None if self.uses_environment_proxy => {
                route.or_through(&ProxyRules::from_environment())
            }
            None => route,
        }
    }
}

async fn dial(route: Route) -> io::Result<TokioIo<Box<dyn Stream>>> {
    let limit = if route.proxy.is_some() { HANDSHAKE_LIMIT } else { CONNECT_LIMIT };
    match route.connect_over(Box::pin(route.first_hop().dial(limit)), HANDSHAKE_LIMIT).await {
        Ok(stream) => Ok(TokioIo::new(stream)),
        // `is_untrusted` looks for rustls' error directly inside the I/O error.
        Err(api_http::Error::Tls(error)) => Err(error),
        Err(error) => Err(io::Error::other(error)),
    }
}

/// Whether an attempt's message was sent. Either the connection takes the message first, or the
/// caller withdraws it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Delivery(Arc<OnceLock<bool>>);

impl Delivery {
    /// Marks the message as sent, unless it was withdrawn. Returns whether it may be sent.
    pub(crate) fn begin(&self) -> bool {
        *self.0.get_or_init(|| true)
    }

    /// Withdraws the message, unless it was sent. Returns whether it is withdrawn: it then is never
    /// sent.
    pub(crate) fn withdraw(&self) -> bool {
        !*self.0.get_or_init(|| false)
    }
}

/// tonic's channel, which also follows the [`Delivery`] in a request's extensions.
#[derive(Clone, Debug)]
pub(crate) struct Channel(transport::Channel);

impl Service<http::Request<Body>> for Channel {
    type Response = http::Response<Body>;
    type Error = transport::Error;
    type Future = transport::channel::ResponseFuture;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let Some(delivery) = request.extensions_mut().remove::<Delivery>() else {
            return self.0.call(request);
        };

        // A withdrawn message is sent as an empty body. A master refuses a call without a message.
        let unless_withdrawn = move |data| if delivery.begin() { data } else { Bytes::new() };
        let request = request
            .map(|body| Body::new(body.map_frame(move |frame| frame.map_data(&unless_withdrawn))));
        self.0.call(request)
    }
}
