//! Transfer of the controllers' timers from the leader to a master that has started, so that they
//! survive a rolling restart.

use std::sync::Arc;
use std::time::Duration;

use api_rest::{Identity, Status};
use axum::extract::State;
use axum::routing::get;
use axum::{Extension, Json, Router};
use raft_node::{MASTERS_GROUP, REPLICAS_GROUP};
use raft_state::store::Store;
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::time::timeout;
use trireme_manager::TimerAge;
use trireme_operations::monitoring::MasterStatus;

const PATH: &str = "/trireme/timers";
/// How long a request waits for the control loop. A leader on slow disks opens its epoch within
/// this.
const EPOCH_LIMIT: Duration = Duration::from_secs(5);

type Reply = oneshot::Sender<Vec<TimerAge>>;

/// Both ends of the transfer.
pub(crate) struct TimerTransfer {
    store: Arc<dyn Store>,
    /// Has the clients of the other masters.
    masters: Arc<MasterStatus>,
    requests: Mutex<mpsc::Receiver<Reply>>,
}

impl TimerTransfer {
    /// Also returns the route at which other masters ask.
    pub(crate) fn new(store: Arc<dyn Store>, masters: Arc<MasterStatus>) -> (Self, Router) {
        let (sender, requests) = mpsc::channel(1);
        let router = Router::new().route(PATH, get(serve)).with_state(sender);
        (Self { store, masters, requests: Mutex::new(requests) }, router)
    }

    /// Asks the leader; `None` when it does not answer.
    pub(crate) async fn fetch(&self) -> Option<Vec<TimerAge>> {
        let status = self.store.status().borrow().clone();
        let leader = status
            .members
            .iter()
            .find(|member| Some(member.id) == status.leader && member.id != status.id)?;
        let ages = self.masters.client(&leader.api_address).ok()?.get(PATH).await.ok()?;
        Some(api_json::from_value(ages).unwrap_or_default())
    }

    /// Waits until another master asks.
    pub(crate) async fn next_request(&self) -> Reply {
        let Some(reply) = self.requests.lock().await.recv().await else {
            return std::future::pending().await;
        };
        reply
    }
}

async fn serve(
    State(requests): State<mpsc::Sender<Reply>>,
    identity: Option<Extension<Identity>>,
) -> Result<Json<Vec<TimerAge>>, Status> {
    let identity = identity.ok_or_else(Status::unauthorized)?;
    if !identity.is_in(MASTERS_GROUP) && !identity.is_in(REPLICAS_GROUP) {
        return Err(Status::not_authorized(
            "only masters may read the controllers' timers".to_owned(),
        ));
    }

    let (reply, ages) = oneshot::channel();
    let asking = async {
        requests.send(reply).await.ok()?;
        ages.await.ok()
    };
    match timeout(EPOCH_LIMIT, asking).await {
        Ok(Some(ages)) => Ok(Json(ages)),
        _ => Err(Status::timeout("this master does not run the controllers")),
    }
}
