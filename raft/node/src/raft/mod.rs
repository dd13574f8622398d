//! The handle of the Raft core.

pub(crate) mod runtime;
pub(crate) mod status;
pub(crate) mod types;

use openraft::RaftState;
use tokio::sync::oneshot;
use tonic::Status;

use crate::raft::types::TypeConfig;
use crate::storage::state::machine::StateMachine;

/// openraft, with the types and the state machine of this crate.
pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// Reads the state of the core; `None` when that has stopped. `Raft::with_raft_state` logs an error
/// when its caller is cancelled.
pub(crate) async fn read_state<T: Send + 'static>(
    raft: &Raft,
    read: impl FnOnce(&RaftState<TypeConfig>) -> T + Send + 'static,
) -> Option<T> {
    let (sender, answer) = oneshot::channel();
    raft.external_request(move |state| drop(sender.send(read(state)))).await.ok()?;
    answer.await.ok()
}

/// The status for a request that arrives while Raft stops.
pub(crate) fn raft_stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("this member is stopping: {error}"))
}
