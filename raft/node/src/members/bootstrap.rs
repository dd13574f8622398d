//! Bootstrap: the first start of a cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::error::{InitializeError, RaftError};

use crate::raft::Raft;
use crate::raft::types::Address;

/// Time for one member to form the cluster before the next tries: four slow syncs, and the round
/// trips of a vote.
const TURN: Duration = Duration::from_secs(3);

/// Forms the cluster. This happens once, when the data directories of all first members are empty.
/// Any of them can do it, all with the same membership. The lowest id goes first, because the
/// member that forms the cluster stands for election at once, and would depose an existing leader.
pub(crate) async fn form_cluster(raft: Raft, members: BTreeMap<u64, Address>) {
    let id = *raft.node_id();
    let rank = members.keys().filter(|other| **other < id).count();
    let turn = TURN * u32::try_from(rank).unwrap_or(u32::MAX);
    if rank > 0 {
        let wait = raft.wait(Some(turn));
        let begun = wait.metrics(|metrics| metrics.last_log_index.is_some(), "the log begins");
        if begun.await.is_ok() {
            return;
        }
    }

    match raft.initialize(members).await {
        Ok(()) => tracing::info!("created a new cluster"),
        // This member has a log already, or another one was faster.
        Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
        Err(error) => tracing::error!("forming the cluster: {error}"),
    }
}
