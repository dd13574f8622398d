//! Master discovery: front doors get the API addresses of all masters from any of them, at
//! `/trireme/masters`.
//!
//! With `?silence`, a front door asks instead how long the leader has not heard each member. A
//! master of 0.6.0 ignores that parameter.
//!
//! No certificate is needed, as with `cluster-info`: a client that reaches the port has one address
//! already, and without a certificate the others are worth no more.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api_json::{Value, json};
use axum::extract::{RawQuery, State};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use http::StatusCode;
use raft_node::{MemberStatus, Node};
use raft_state::store::{MemberKind, ReadLevel, Store};

/// How long a report waits for a leader. A front door gives up before, and counts that as silence.
const REPORT_LIMIT: Duration = Duration::from_secs(10);

pub fn router(node: Arc<Node>) -> Router {
    Router::new().route("/trireme/masters", get(respond)).with_state(node)
}

/// The route by which nodes learn the virtual address, or `null`. They find a restored cluster
/// there when all masters are lost.
pub fn virtual_address_router(address: Option<SocketAddr>) -> Router {
    Router::new().route("/trireme/virtual-address", get(move || async move { Json(address) }))
}

async fn respond(State(node): State<Arc<Node>>, RawQuery(query): RawQuery) -> Response {
    if query.as_deref() != Some("silence") {
        return list(&node).into_response();
    }
    silence(&node).await.map(Json).ok_or(StatusCode::SERVICE_UNAVAILABLE).into_response()
}

/// What the leader reports. The read proves that this master can serve, and that the leader has a
/// quorum: one that is cut off would report all others as silent.
async fn silence(node: &Node) -> Option<Value> {
    let until = Instant::now() + REPORT_LIMIT;
    node.read(ReadLevel::Linearizable, until).await.ok()?;

    // The request would wait for a leader that has stopped just now.
    let mut own = node.status();
    let term = own.borrow().term;
    let members = tokio::select! {
        cluster = node.cluster_status(until) => cluster.ok()?.members,
        _ = own.wait_for(|own| own.term != term) => return None,
    };

    let timings = members.iter().filter_map(|status| status.timing.as_ref());
    let election_timeout_us = timings.map(|timing| timing.election_timeout_us).max();
    let silence = |status: &MemberStatus| {
        let silent_ms = u64::try_from(status.silent.as_millis()).unwrap_or(u64::MAX);
        json!({"id": status.member.id, "silentMilliseconds": silent_ms})
    };
    Some(json!({
        "id": own.borrow().id,
        "electionTimeoutMilliseconds": election_timeout_us.unwrap_or(0) / 1000,
        "members": members.iter().map(silence).collect::<Vec<_>>(),
    }))
}

/// The masters that serve, without those that are leaving.
fn list(node: &Node) -> Json<Vec<String>> {
    let members = node.status().borrow().members.clone();
    let staying = members.into_iter().filter(|member| member.kind != MemberKind::Leaving);
    Json(staying.map(|member| member.api_address).filter(|address| !address.is_empty()).collect())
}
