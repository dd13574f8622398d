//! Monitoring: `/metrics` for Prometheus, and `/trireme/…` as JSON for `trireme top`, `/ui` and
//! `./x status`.
//!
//! For administrators, other masters, clients in `system:monitoring`, and users whom a role gives
//! the path.

pub mod cluster;
pub mod comparison;
mod history;
pub mod lineage;
mod master_status;
mod memory_pools;
mod memory_share;
pub mod other_clusters;
pub mod outage;
pub mod quorum_periods;
pub mod report;
mod sampler;
mod store;
mod store_usage;
pub mod summary;
pub mod waiting;

use std::sync::Arc;

use axum::extract::{Query, State};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router, middleware};
use http::StatusCode;
use raft_state::store::Store;
use trireme_metrics::routes::{METRICS, encode, observers_only};

pub use master_status::{ManagerMetrics, MasterStatus, StatusParts};
pub use memory_pools::{MemoryPools, PoolUsage};

pub fn router(master: Arc<MasterStatus>) -> Router {
    Router::new()
        .route(METRICS, get(metrics))
        .route(report::PATH, get(master_report))
        .route(cluster::PATH, get(cluster::serve))
        .route(history::PATH, get(history))
        .layer(middleware::from_fn(observers_only))
        .with_state(master)
}

/// The health checks of a master without the Kubernetes API. They need no credentials.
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
    let page = tokio::task::spawn_blocking(move || encode(&master.registry)).await;
    page.unwrap_or_else(|error| {
        (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response()
    })
}

/// Serves this member's history.
async fn history(
    State(master): State<Arc<MasterStatus>>,
    Query(query): Query<history::HistoryQuery>,
) -> Json<history::HistoryReport> {
    Json(master.history.since(master.node.id(), query.after_ms))
}

async fn master_report(State(master): State<Arc<MasterStatus>>) -> Json<report::MasterReport> {
    Json(master.report())
}
