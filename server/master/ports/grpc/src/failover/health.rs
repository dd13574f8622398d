//! The service `grpc.health.v1.Health`: readiness, and the sign of life of the client libraries.
//!
//! The sign of life is a watch of [`LEADER`]. It reports a lost leader within a second, where
//! readiness takes several, and it repeats its status, so that a client notices silence without
//! sending anything.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use raft_node::Node;
use raft_state::store::Store as _;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

/// The services that serve while the master is ready.
const SERVICES: [&str; 5] =
    ["", "trireme.v1.Objects", "trireme.v1.Store", "trireme.v1.Maintenance", "trireme.v1.Cluster"];
/// Serves while the master is ready and has just heard a leader with a quorum.
const LEADER: &str = "trireme.v1.Leader";
/// How often a watch of [`LEADER`] repeats its status. The libraries rely on this interval.
const REPEAT_EVERY: Duration = Duration::from_secs(1);
/// How often the contact with the leader is checked for such watches: about once a heartbeat.
const CHECK_EVERY: Duration = Duration::from_millis(100);

pub(crate) struct Service {
    node: Arc<Node>,
    /// Wakes all watches of [`LEADER`] together, which costs less than a timer for each.
    beats: watch::Sender<()>,
}

impl Service {
    pub(crate) fn new(node: Arc<Node>) -> Self {
        let beats = watch::Sender::new(());
        tokio::spawn(beat(node.clone(), beats.clone()));
        Self { node, beats }
    }

    fn readiness(&self, service: &str) -> Result<BoxStream<'static, bool>, Status> {
        if !SERVICES.contains(&service) {
            return Err(Status::not_found("service not registered"));
        }
        let changes = stream::unfold((self.node.status(), None), async |(mut status, sent)| {
            let is_ready = status.wait_for(|status| Some(status.ready) != sent).await.ok()?.ready;
            Some((is_ready, (status, Some(is_ready))))
        });
        Ok(changes.boxed())
    }

    fn signs_of_life(&self) -> BoxStream<'static, bool> {
        let beats = stream::unfold(self.beats.subscribe(), async |mut beats| {
            beats.changed().await.ok().map(|()| ((), beats))
        });
        let node = self.node.clone();
        let signs = stream::iter([()]).chain(beats).map(move |()| has_leader(&node));
        let node = self.node.clone();
        signs.take_until(async move { node.wait_for_end_of_watches().await }).boxed()
    }

    /// The present status of a service, and then the later ones.
    fn statuses(&self, service: &str) -> Result<BoxStream<'static, HealthCheckResponse>, Status> {
        let serves =
            if service == LEADER { self.signs_of_life() } else { self.readiness(service)? };
        let response = |serves| {
            let status = if serves { ServingStatus::Serving } else { ServingStatus::NotServing };
            HealthCheckResponse { status: status.into() }
        };
        Ok(serves.map(response).boxed())
    }
}

#[tonic::async_trait]
impl Health for Service {
    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        let first = self.statuses(&request.get_ref().service)?.next().await;
        let stopping = HealthCheckResponse { status: ServingStatus::NotServing.into() };
        Ok(Response::new(first.unwrap_or(stopping)))
    }

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        Ok(Response::new(self.statuses(&request.get_ref().service)?.map(Ok).boxed()))
    }
}

fn has_leader(node: &Node) -> bool {
    let is_ready = node.status().borrow().ready;
    is_ready && node.hears_quorum()
}

/// Sends a beat at each change and each [`REPEAT_EVERY`], until the master stops.
async fn beat(node: Arc<Node>, beats: watch::Sender<()>) {
    let mut sent = None;
    let mut due = Instant::now();
    let beating = async {
        loop {
            let status = Some(has_leader(&node));
            let now = Instant::now();
            if status != sent || now >= due {
                beats.send_replace(());
                sent = status;
                due = now + REPEAT_EVERY;
            }
            let pause = if beats.receiver_count() == 0 { REPEAT_EVERY } else { CHECK_EVERY };
            sleep(pause.min(due - now)).await;
        }
    };
    tokio::select! {
        () = beating => {}
        () = node.wait_for_end_of_watches() => {}
    }
}
