//! Drawing the cluster's lineage: the first leader after a founding, restore, recovery, conversion
//! or upgrade does it.
//!
//! A restore or a conversion cannot draw it, because it runs on each member and must give all of
//! them the same state.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use raft_state::{Lineage, LineageId, LineageRecord, MetadataRecord};

use crate::environment::simulation::RandomSource;
use crate::node::context::Context;
use crate::raft::types::{Commands, RaftMetrics};
use crate::storage::log::payload;
use crate::storage::state::proposal::{self, ProposalIds};

/// All leaders propose under this boot id, numbered by generation. So the retry window lets only
/// the first draw take effect.
const SHARED_BOOT_ID: u64 = u64::from_be_bytes(*b"lineage\0");
/// The pause after an attempt, in which a deposed leader learns that it is deposed. Nodes wait
/// meanwhile.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// Runs until this member leads a cluster that has its lineage.
pub(super) async fn draw(context: Context) {
    let Context { raft, peers, reader, mut status, .. } = { context };
    let cluster_id = &peers.headers.cluster;
    while status.wait_for(|status| status.leads).await.is_ok() {
        // The parent's lineage may be in an entry of an earlier term.
        let is_current = |metrics: &RaftMetrics| {
            metrics.last_applied.is_some_and(|id| id.leader_id == metrics.vote.leader_id)
        };
        if raft.metrics().wait_until(is_current).await.is_err() {
            return;
        }
        let metadata = reader.snapshot().cluster_metadata().clone();
        if let Some(lineage) = metadata.lineage(cluster_id) {
            return tracing::debug!(id = %lineage.id, "the cluster has its lineage");
        }

        let parent = metadata.record::<LineageRecord>();
        let ancestors: Vec<LineageId> =
            parent.iter().flat_map(|parent| parent.lineage.ids()).collect();
        let ids =
            ProposalIds { boot: SHARED_BOOT_ID, first: ancestors.len() as u64 + 1, low_water: 0 };
        let lineage = Lineage { id: LineageId(RandomSource.id()), ancestors };
        let command = LineageRecord { lineage, drawn_by: Some(cluster_id.clone()) }.command();
        let entry = payload::join([&proposal::encode(ids, &[command])].into_iter());
        if let Err(error) = raft.client_write(Commands(entry)).await {
            tracing::debug!(%error, "the lineage is not stored yet");
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}
