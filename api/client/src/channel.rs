//! The connection to one master, which records whether each request was sent.

use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper_util::rt::TokioIo;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::transport::{self, Certificate, ClientTlsConfig, Endpoint, Identity};
use tower::Service;

use crate::proxy::HttpProxy;
use crate::{Config, Error};

/// A master that does not accept within this is passed over.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);
/// The kernel accepts connections for a master that is frozen. Masters give a handshake as long.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(10);
/// A connection on which nothing has been heard for so long is asked, and given up when it stays silent.
const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// Makes connections to one master.
#[derive(Debug)]
pub(crate) struct Connector {
    endpoint: Endpoint,
    proxy: Option<HttpProxy>,
}

impl Connector {
    pub(crate) fn new(master: &str, config: &Config) -> Result<Self, Error> {
        let setup = |error: transport::Error| {
            let cause = std::error::Error::source(&error).map(|cause| format!(": {cause}")).unwrap_or_default();
            Error::Setup(format!("{master}: {error}{cause}"))
        };
        let scheme = if config.options.tls.is_some() { "https" } else { "http" };
        let mut endpoint = Endpoint::from_shared(format!("{scheme}://{master}"))
            .map_err(setup)?
            .http2_keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(1 << 20)
            .initial_connection_window_size(8 << 20);

        if let Some(pem) = &config.options.tls {
            let mut tls =
                ClientTlsConfig::new().ca_certificate(Certificate::from_pem(&pem.ca_pem)).timeout(HANDSHAKE_LIMIT);
            if !pem.cert_pem.is_empty() || !pem.key_pem.is_empty() {
                tls = tls.identity(Identity::from_pem(&pem.cert_pem, &pem.key_pem));
            }
            if let Some(name) = &config.server_name {
                tls = tls.domain_name(name);
            }
            endpoint = endpoint.tls_config(tls).map_err(setup)?;
        }
        let proxy = config.proxy_url.as_deref().map(HttpProxy::parse).transpose()?;
        Ok(Self { endpoint, proxy })
    }

    /// A channel that connects when it is first used.
    pub(crate) fn connect(&self) -> Channel {
        let Some(proxy) = self.proxy.clone() else {
            return Channel(self.endpoint.clone().connect_timeout(CONNECT_LIMIT).connect_lazy());
        };
        Channel(self.endpoint.connect_with_connector_lazy(tower::service_fn(move |master| {
            let tunnel = tokio::time::timeout(HANDSHAKE_LIMIT, proxy.clone().tunnel(master));
            async move { tunnel.await?.map(TokioIo::new) }
        })))
    }
}

/// Whether an attempt's message was sent. Either the connection takes the message first, or the caller withdraws it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Delivery(Arc<OnceLock<bool>>);

impl Delivery {
    /// Whether the message may be sent.
    pub(crate) fn begin(&self) -> bool {
        *self.0.get_or_init(|| true)
    }

    /// Whether the message was not sent. If so, it never will be.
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
        let Some(delivery) = request.extensions_mut().remove::<Delivery>() else { return self.0.call(request) };
        // A master refuses a call without a message.
        let unless_withdrawn = move |data| if delivery.begin() { data } else { Bytes::new() };
        self.0.call(request.map(|body| Body::new(body.map_frame(move |frame| frame.map_data(&unless_withdrawn)))))
    }
}
