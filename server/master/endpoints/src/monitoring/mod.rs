//! Monitoring: `/metrics` for Prometheus, and `/trireme/…` as JSON for `trireme top`, `/ui` and `./x status`.
//!
//! For administrators, other masters, clients in `system:monitoring`, and users whom a role gives the path.

pub mod cluster;
mod history;
mod master_status;
mod memory_limit;
mod process;
pub mod report;
mod sampler;
mod store;
mod store_usage;

use std::sync::Arc;

use api_rest::{Api, Identity, Status};
use axum::extract::{Query, Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use http::{StatusCode, header};
use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;
use raft_state::store::Store;

pub use master_status::{ManagerMetrics, MasterStatus, StatusParts};
pub use memory_limit::report_memory_limit;
pub use process::{register as register_process, usage as process_usage};

/// The path of the metrics.
pub const METRICS: &str = "/metrics";

/// Groups that may read metrics and reports.
const OBSERVERS: [&str; 4] =
    ["system:masters", "system:monitoring", raft_node::MASTERS_GROUP, raft_node::REPLICAS_GROUP];

/// A master's routes.
pub fn router(master: Arc<MasterStatus>) -> Router {
    Router::new()
        .route(METRICS, get(metrics))
        .route(report::PATH, get(master_report))
        .route(cluster::PATH, get(cluster::serve))
        .route(history::PATH, get(history))
        .layer(middleware::from_fn(observers_only))
        .with_state(master)
}

/// The routes of a process that serves nothing but metrics: a front door, or nodes.
pub fn metrics_router(registry: Registry) -> Router {
    let registry = Arc::new(registry);
    Router::new()
        .route(METRICS, get(move || std::future::ready(in_text(&registry))))
        .layer(middleware::from_fn(observers_only))
        .route("/livez", get(|| std::future::ready("ok")))
}

/// Health checks of a master without the Kubernetes API, for everybody.
pub fn health_router(store: Arc<dyn Store>) -> Router {
    let ready = move || {
        let is_ready = store.status().borrow().ready;
        std::future::ready(if is_ready {
            (StatusCode::OK, "ok")
        } else {
            (StatusCode::SERVICE_UNAVAILABLE, "not ready")
        })
    };
    Router::new().route("/readyz", get(ready)).route("/livez", get(|| std::future::ready("ok")))
}

async fn metrics(State(master): State<Arc<MasterStatus>>) -> Response {
    // Counting a large store by namespace takes too long for a thread that serves requests.
    let page = tokio::task::spawn_blocking(move || in_text(&master.registry)).await;
    page.unwrap_or_else(|error| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response())
}

fn in_text(registry: &Registry) -> Response {
    let mut body = String::new();
    match text::encode(&mut body, registry) {
        Ok(()) => {
            let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
            ([(header::CONTENT_TYPE, kind)], body).into_response()
        }
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

/// Serves this member's history.
async fn history(
    State(master): State<Arc<MasterStatus>>,
    Query(asked): Query<history::HistoryQuery>,
) -> Json<history::HistoryReport> {
    Json(master.history.since(master.node.id(), asked.after_ms))
}

async fn master_report(State(master): State<Arc<MasterStatus>>) -> Json<report::MasterReport> {
    Json(master.report())
}

/// Refuses clients that are in none of [`OBSERVERS`], unless a role gives them the path.
async fn observers_only(request: Request, next: Next) -> Result<Response, Status> {
    let (path, extensions) = (request.uri().path(), request.extensions());
    let identity = extensions.get::<Identity>().ok_or_else(Status::unauthorized)?;
    let is_allowed = match extensions.get::<Arc<Api>>() {
        _ if OBSERVERS.iter().any(|group| identity.is_in(group)) => true,
        Some(api) => api.may_get(identity, path).await,
        None => false,
    };
    if !is_allowed {
        return Err(Status::not_authorized(format!("forbidden: User {:?} cannot get path {path:?}", identity.user)));
    }
    Ok(next.run(request).await)
}
