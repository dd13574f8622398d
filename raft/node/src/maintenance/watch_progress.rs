//! Watch progress: watchers without events learn the current revision if they ask for it, so that
//! their clients can resume after a compaction.
//!
//! The same task trims old events from memory.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use crate::storage::state::applied::AppliedState;
use crate::storage::state::reader::StateReader;

/// How long a watcher may lag behind the store's revision. Each report costs a message for each
/// watch of `trireme.v1`. kubeadm gives etcd the same interval.
const WAKE_EVERY: Duration = Duration::from_secs(5);
/// Events stay in memory for at least this long, and at most twice as long, when there is room for
/// them. A watch resumes from its last bookmark, which is up to a minute old.
const TRIM_EVERY: Duration = Duration::from_secs(75);

/// Runs for as long as the state is applied.
pub(crate) async fn run(reader: Arc<StateReader>, mut applied: watch::Receiver<AppliedState>) {
    let mut ticks = tokio::time::interval(WAKE_EVERY);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut trimmed = Instant::now();
    while applied.changed().await.is_ok() {
        ticks.tick().await;
        reader.report_progress();
        if trimmed.elapsed() >= TRIM_EVERY {
            reader.drop_old();
            trimmed = Instant::now();
        }
    }
}
