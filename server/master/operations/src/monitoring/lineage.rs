//! The lineage route, by which nodes and masters tell clusters apart, and the leader's search for
//! other clusters.
//!
//! GET needs no certificate: a node takes a refusal for kube-apiserver's, and would then use a
//! cluster that has revoked it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use api_kube::lineage::{LineageReport, PATH};
use api_rest::{Identity, Status};
use axum::extract::{Request, State};
use axum::routing::get;
use axum::{Json, Router};
use futures::future::join_all;
use raft_node::{MASTERS_GROUP, Node, REVISION_BUMP};
use raft_state::LineageRecord;
use raft_state::store::Store;

use super::master_status::MasterStatus;
use crate::request_body;

/// The interval of searches, and the timeout of each: about as often as Prometheus reads the
/// result.
const SEARCH_INTERVAL: Duration = Duration::from_secs(15);
/// Room for thousands of ancestors.
const BODY_BYTES_MAX: usize = 64 << 10;
/// How long a report may take to arrive: it is sent in one piece.
const BODY_LIMIT: Duration = Duration::from_secs(10);

pub fn router(master: Arc<MasterStatus>) -> Router {
    Router::new().route(PATH, get(serve).post(receive)).with_state(master)
}

fn own_report(node: &Node) -> Result<LineageReport, Status> {
    let status = node.status().borrow().clone();
    let snapshot = node.snapshot();
    let metadata = snapshot.cluster_metadata();
    match metadata.lineage(node.cluster_id()) {
        Some(lineage) => {
            let ancestors = lineage.ancestors.iter().map(ToString::to_string).collect();
            // Every restore raises the revision, also one from a backup without a lineage.
            let founded = lineage.ancestors.is_empty() && snapshot.revision() < REVISION_BUMP;
            Ok(LineageReport {
                id: Some(lineage.id.to_string()),
                ancestors,
                founded,
                ready: status.ready,
            })
        }
        None if status.leads || metadata.record::<LineageRecord>().is_some() => {
            Err(Status::unavailable("this cluster has not stored its lineage yet"))
        }
        None => Ok(LineageReport { ready: status.ready, ..LineageReport::default() }),
    }
}

async fn serve(State(master): State<Arc<MasterStatus>>) -> Result<Json<LineageReport>, Status> {
    own_report(&master.node).map(Json)
}

async fn receive(
    State(master): State<Arc<MasterStatus>>,
    request: Request,
) -> Result<Json<bool>, Status> {
    let sender =
        request.extensions().get::<Identity>().cloned().ok_or_else(Status::unauthorized)?;
    if sender.node().is_none() && !sender.is_in(MASTERS_GROUP) {
        return Err(Status::not_authorized(
            "only nodes and masters may report another cluster".to_owned(),
        ));
    }

    let other = request_body::read_json(request, BODY_BYTES_MAX, BODY_LIMIT).await?;
    let own = own_report(&master.node)?;
    Ok(Json(master.other_clusters.record(&own, &other, &sender.user, Instant::now())))
}

/// While this master leads, looks for other clusters at its members' addresses. A restore in place
/// or a recovery puts one there.
pub async fn search(master: Arc<MasterStatus>) {
    let mut updates = master.node.status();
    while let Ok(status) =
        updates.wait_for(|status| status.leads).await.map(|status| status.clone())
    {
        let others = status
            .members
            .iter()
            .filter(|member| member.id != status.id && !member.api_address.is_empty());
        let comparisons = join_all(others.map(|member| compare(&master, &member.api_address)));
        // Members that do not answer have alerts of their own.
        let _ = tokio::time::timeout(SEARCH_INTERVAL, comparisons).await;
        tokio::time::sleep(SEARCH_INTERVAL).await;
    }
}

/// Compares lineages with the master at this address. If it belongs to another cluster, both sides
/// learn of it. `None` when the exchange fails.
async fn compare(master: &MasterStatus, address: &str) -> Option<()> {
    let own = own_report(&master.node).ok()?;
    let client = master.client(address).ok()?;
    let other = api_json::from_value(client.get(PATH).await.ok()?).ok()?;
    if master.other_clusters.record(&own, &other, address, Instant::now()) {
        client.create(PATH, &api_json::to_value(&own).ok()?).await.ok()?;
    }
    Some(())
}
