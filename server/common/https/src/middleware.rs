//! The middleware of the API port. Each function puts one layer around the routes that a router has
//! so far.

use std::sync::Arc;

use api_rest::Api;
use api_rest::request_id::{self, Arrival};
use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::Response;
use raft_node::Node;
use raft_state::Feature;
use raft_state::store::Store;
use tower::util::MapRequestLayer;
use trireme_traces::TraceSampler;

/// Authenticates requests as the Kubernetes API does, for routes beside it.
pub fn authenticate(router: Router, api: Arc<Api>) -> Router {
    router.layer(from_fn_with_state(api, api_rest::identified))
}

/// Applies impersonation, on a master without the Kubernetes API.
pub fn impersonate(router: Router) -> Router {
    router.layer(from_fn(api_rest::impersonated))
}

/// Gives requests with an id their [`Arrival`]. It must come before any layer that waits: a master
/// that wakes from a pause catches up meanwhile.
pub fn note_arrival(router: Router, node: Arc<Node>) -> Router {
    router.layer(MapRequestLayer::new(move |mut request: Request| {
        if request.headers().contains_key(&request_id::HEADER)
            && node.levels().allow(Feature::REQUEST_POSITIONS)
        {
            request.extensions_mut().insert(Arrival(node.snapshot().request_position()));
        }
        request
    }))
}

/// Traces the requests that the sampler chooses.
pub fn trace(router: Router, sampler: TraceSampler) -> Router {
    router.layer(from_fn_with_state(Arc::new(sampler), trace_request))
}

async fn trace_request(
    State(sampler): State<Arc<TraceSampler>>,
    request: Request,
    next: Next,
) -> Response {
    let Some(mut span) = sampler.begin(&request, || request.method().to_string()) else {
        return next.run(request).await;
    };
    let response = raft_trace::within(span.context(), next.run(request)).await;
    span.set_attribute("http.response.status_code", u64::from(response.status().as_u16()));
    if response.status().is_server_error() {
        span.set_error(response.status().to_string());
    }
    response
}
