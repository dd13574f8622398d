//! The transport of peer requests: a connection with TLS, or the simulator's network.

use std::sync::Arc;
use std::task::Poll;

use futures::future::{BoxFuture, TryFutureExt};
use tower::Service;

use crate::environment::{Environment, PeerRequest, PeerResponse};
use crate::peer::transport::tls_channel::TlsChannel;

/// Carries requests to one peer. Clones share the connection.
#[derive(Clone)]
pub(crate) enum PeerChannel {
    /// A connection with TLS.
    Tls(Arc<TlsChannel>),
    /// The simulator's network: to an address, in a lane.
    Environment(Arc<dyn Environment>, String, usize),
}

impl PeerChannel {
    /// Whether the latest attempt to connect is under way or has failed.
    pub(crate) fn is_down(&self) -> bool {
        matches!(self, Self::Tls(channel) if channel.is_down())
    }
}

impl Service<PeerRequest> for PeerChannel {
    type Response = PeerResponse;
    type Error = tonic::codegen::StdError;
    type Future = BoxFuture<'static, Result<PeerResponse, Self::Error>>;

    fn poll_ready(&mut self, _: &mut std::task::Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: PeerRequest) -> Self::Future {
        match self {
            Self::Tls(channel) => Box::pin(channel.clone().call(request).map_err(Into::into)),
            Self::Environment(environment, address, lane) => {
                Box::pin(environment.call(address, *lane, request).map_err(Into::into))
            }
        }
    }
}
