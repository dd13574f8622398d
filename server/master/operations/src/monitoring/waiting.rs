//! The routes of a master that has no usable data, and waits for a quorum to add it. It has no
//! store, and only says what is wrong.

use std::sync::Arc;

use api_json::{Value, json};
use api_kube::{Client, Options};
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use axum::{Json, Router, middleware};
use futures::future::join_all;
use trireme_https::catch_up::unavailable;
use trireme_metrics::routes::observers_only;
use trireme_pki::credentials::MasterIdentity;

use super::cluster::{self, ClusterQuery, ClusterReport, MemberReport, NO_DATA};
use super::report;

/// What such a master knows.
pub struct WaitingMaster {
    pub name: String,
    /// Why its data directory is not usable.
    pub why: String,
    /// The members of its cluster, by its member list or its settings.
    pub members: Vec<MemberReport>,
    /// The certificate for requests to them.
    pub identity: MasterIdentity,
}

pub fn router(master: WaitingMaster) -> Router {
    Router::new()
        .route(report::PATH, get(master_report))
        .route(cluster::PATH, get(cluster_report))
        .route_layer(middleware::from_fn(observers_only))
        .route("/livez", get(|| std::future::ready("ok")))
        .fallback(refuse)
        .with_state(Arc::new(master))
}

async fn refuse(request: Request) -> Response {
    unavailable(
        "this master has no usable data, and waits for the others; see `trireme doctor`",
        &request,
    )
}

/// An error, so that nobody counts this one as running.
async fn master_report(State(master): State<Arc<WaitingMaster>>) -> (StatusCode, Json<Value>) {
    let status = json!({
        "kind": "Status",
        "apiVersion": "v1",
        "status": "Failure",
        "code": 409,
        "reason": NO_DATA,
        "message": master.why.as_str(),
    });
    (StatusCode::CONFLICT, Json(status))
}

async fn cluster_report(State(master): State<Arc<WaitingMaster>>) -> Json<ClusterReport> {
    let members =
        join_all(master.members.iter().cloned().map(|member| report_of(&master, member))).await;
    Json(ClusterReport::new(0, members))
}

async fn report_of(master: &WaitingMaster, mut member: MemberReport) -> MemberReport {
    if member.name == master.name {
        member.set_lacks_data(master.why.clone());
        return member;
    }
    let MasterIdentity { ca_pem, pair } = master.identity.clone();
    let options =
        Options::new(vec![member.api_address.clone()], ca_pem, pair.cert_pem, pair.key_pem);
    cluster::ask(Client::new(options), member, &ClusterQuery::default()).await
}
