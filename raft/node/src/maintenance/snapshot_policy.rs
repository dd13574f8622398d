//! Snapshot policy: when snapshots are made and the log is purged. It counts bytes, and keeps
//! entries for followers that lag a little. Before a downgrade it purges what the older build could
//! not read.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use raft_state::OLDEST_LEVEL;

use crate::environment::simulation::run_blocking;
use crate::maintenance::disk_space::{disk_headroom_bytes, free_bytes, size_bytes};
use crate::node::context::Context;
use crate::node::metrics::increment;
use crate::raft::types::LogId;
use crate::storage::log::retention::LogRetention;
use crate::storage::log::size::LogSize;
use crate::storage::state::health::StateHealth;

/// Interval between checks of the log.
const CHECK_EVERY: Duration = Duration::from_millis(500);
/// Interval between checks while nothing is applied. Only the end of a transfer can then free more
/// of the log.
const IDLE_PAUSE: Duration = Duration::from_secs(3);

/// The log kept for members that are being sent a snapshot may be this many times as large as the
/// log that is kept in any case, or else as large as the state.
const RETAINED_MAX_TIMES: u64 = 4;

/// `keep_log_bytes` are kept for every this many bytes of the store. By default that is an eighth
/// of a large store.
const STORE_UNIT_BYTES: u64 = 512 << 20;

/// The log to keep before the snapshot. A member with a large store takes long to start, and if the
/// log has moved on by then, it needs a snapshot, and memory for two states.
fn kept_bytes(keep_log_bytes: u64, store_bytes: u64) -> u64 {
    keep_log_bytes.saturating_mul((store_bytes / STORE_UNIT_BYTES).max(1))
}

/// Whether so much log is less to send than another snapshot, and the disk has room for more.
async fn is_worth_keeping(data_dir: &Path, reserve_bytes: u64, log_bytes: u64) -> bool {
    let directory = data_dir.to_owned();
    let headroom = disk_headroom_bytes(reserve_bytes);
    let check = move || {
        Ok(log_bytes <= size_bytes(&directory.join("state"))
            && free_bytes(&directory) > Some(headroom))
    };
    run_blocking(check).await.unwrap_or(false)
}

/// The last entry in the log that the release before cannot read, if the cluster is at its level.
/// It would send that entry to a member that joins, which could then never start.
pub(crate) fn blocks_downgrade(context: &Context) -> Option<u64> {
    let last_new_command = context.applied.borrow().last_new_command?;
    let purged = context.raft.metrics().borrow_watched().purged.map(|id| id.index);
    let is_lowered = context.peers.headers.levels.cluster() == OLDEST_LEVEL;
    (is_lowered && purged < Some(last_new_command)).then_some(last_new_command)
}

/// Runs for as long as Raft does.
pub(crate) async fn run(
    context: Context,
    size: Arc<LogSize>,
    retention: LogRetention,
    health: StateHealth,
) {
    let Context { raft, metrics, .. } = &context;
    let limits = context.config.limits;
    let mut progress = context.applied.clone();
    let raft_metrics = raft.metrics();
    let mut ticks = tokio::time::interval(CHECK_EVERY);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    // The applied index at which a snapshot was requested that is not made yet.
    let mut requested: Option<u64> = None;

    loop {
        if requested.is_none() && blocks_downgrade(&context).is_none() {
            tokio::select! {
                biased;
                _ = progress.changed() => {}
                () = tokio::time::sleep(IDLE_PAUSE) => {}
            }
        }
        ticks.tick().await;
        if health.needs_log() {
            continue;
        }
        let (snapshot, applied, purged) = {
            let current = raft_metrics.borrow_watched();
            let index = |id: &Option<LogId>| id.map(|id| id.index);
            (index(&current.snapshot), index(&current.last_applied), index(&current.purged))
        };

        // Request a snapshot when enough log has grown since the last one.
        if requested.is_some_and(|requested| snapshot >= Some(requested)) {
            increment(&metrics.snapshots_built);
            requested = None;
        }
        let blocking = blocks_downgrade(&context);
        let is_due = blocking > snapshot || size.bytes_after(snapshot) >= limits.snapshot_log_bytes;
        if requested.is_none() && applied > snapshot && is_due {
            requested = applied;
            if raft.trigger().snapshot().await.is_err() {
                return;
            }
        }

        // Purge the log before the snapshot, except what followers may still need.
        let keep = kept_bytes(limits.keep_log_bytes, context.applied.borrow().size_bytes);
        let retained_max =
            keep.saturating_add(limits.snapshot_log_bytes).saturating_mul(RETAINED_MAX_TIMES);
        let Some(mut upto) = size.purgeable(snapshot, keep).max(blocking.min(snapshot)) else {
            continue;
        };
        if let Some(retained) = retention.lowest().filter(|retained| *retained < upto) {
            let bytes = size.bytes_after(Some(retained));
            if bytes <= retained_max
                || is_worth_keeping(&context.config.data_dir, limits.reserve_bytes, bytes).await
            {
                upto = retained;
            } else {
                tracing::debug!(
                    retained,
                    bytes,
                    "the log that a member needs after its snapshot is too large to keep"
                );
            }
        }
        if Some(upto) > purged && raft.trigger().purge_log(upto).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn log_is_kept_up_to_the_size_of_the_state_while_there_is_room() {
        const STATE_BYTES: u64 = 1 << 20;
        let directory = tempfile::tempdir().expect("a directory");
        let data_dir = directory.path();
        for part in ["state", "log"] {
            std::fs::create_dir(data_dir.join(part)).expect("a directory");
            let table = vec![1; STATE_BYTES as usize];
            std::fs::write(data_dir.join(part).join("1.sst"), table).expect("a table");
        }

        assert!(is_worth_keeping(data_dir, 0, STATE_BYTES).await);
        assert!(!is_worth_keeping(data_dir, 0, STATE_BYTES * 3 / 2).await, "a snapshot is smaller");
        assert!(!is_worth_keeping(data_dir, 1 << 60, STATE_BYTES).await, "the disk has no room");
    }

    #[test]
    fn the_kept_log_grows_with_a_large_store() {
        assert_eq!(
            [0, 1000 << 20, 5 << 30].map(|store| kept_bytes(64 << 20, store)),
            [64 << 20, 64 << 20, 640 << 20]
        );
    }
}
