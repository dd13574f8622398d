//! The backup scheduler: runs the election of the writer, the scheduled backups, the continuous
//! backup and the probe of one master.

mod claims;
mod election;
mod node_requests;
mod probe;
mod schedule;

use std::sync::Arc;
use std::time::Duration;

use raft_state::store::Store;
use tokio::sync::watch;
use tokio::task::JoinSet;
use trireme_process::backup_socket::Request;

use crate::continuous::ContinuousBackup;
use crate::plan::{BackupContext, BackupPlan};
use crate::source::BackupSource;
use crate::status::BackupStatus;

/// How long a stopping master waits for its last segment. A distant bucket needs less, and one that
/// is down must not delay the stop.
const FLUSH_LIMIT: Duration = Duration::from_secs(3);

/// Makes backups while its master is the location's writer, until it is dropped.
pub struct BackupScheduler {
    context: Arc<BackupContext>,
    periodic: JoinSet<()>,
    continuous: JoinSet<()>,
    stop: watch::Sender<bool>,
}

impl BackupScheduler {
    /// Starts the tasks, which report to `status`. `place` is the target's location as text.
    pub fn start(
        store: Arc<dyn Store>,
        source: BackupSource,
        plan: BackupPlan,
        place: String,
        status: Arc<BackupStatus>,
    ) -> Self {
        status.set_plan(place, plan.every);
        let context = Arc::new(BackupContext {
            store,
            source,
            plan,
            status,
            writes: watch::Sender::new(false),
            timeline_lock: tokio::sync::Mutex::default(),
            node_threshold_bytes: 0.into(),
        });

        let mut periodic = JoinSet::new();
        periodic.spawn(election::run(context.clone()));
        periodic.spawn(probe::run(context.clone()));
        periodic.spawn(schedule::run(context.clone()));

        let (stop, stopping) = watch::channel(false);
        let mut continuous = JoinSet::new();
        if context.plan.continuous_bytes > 0 {
            continuous.spawn(ContinuousBackup::new(context.clone(), stopping).run());
        }
        Self { context, periodic, continuous, stop }
    }

    /// Serves the node of this machine on the backup socket, if the backups are in a directory.
    pub fn serve_node(&mut self) {
        self.periodic.spawn(node_requests::run(self.context.clone()));
    }

    /// Carries out one request of a node, and returns the size that it asks for.
    ///
    /// # Errors
    /// When the backups cannot be listed, read or deleted.
    pub async fn answer_node(&self, request: Request) -> anyhow::Result<u64> {
        node_requests::answer(&self.context, request).await
    }

    /// Saves the changes that the continuous backup lacks, and ends. The store must still serve
    /// watches.
    pub async fn stop(mut self) {
        self.periodic.abort_all();
        self.stop.send_replace(true);
        if tokio::time::timeout(FLUSH_LIMIT, self.continuous.join_next()).await.is_err() {
            tracing::warn!("the last changes may not have reached the backup location");
        }
    }
}
