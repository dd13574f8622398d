//! Step down: a member that finds its own disk damaged while it serves leaves, as soon as the
//! others are a quorum without it.
//!
//! It serves from memory, which is sound; but it can neither send its files to others nor start
//! from them again. It goes on voting until it can be spared: a cluster with one member down must
//! not lose another for a bit that nobody needs yet.
//!
//! It reports the damage with each answer to a heartbeat, and asks the leader whether it may stop
//! (`members/orders.rs`). If it leads, its watchdog hands over first. Then it fences itself, and is
//! rebuilt as any fenced member.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::election::quorum_loss::Reminder;
use crate::members::admin::AdminClient;
use crate::node::context::Context;
use crate::repair::fence::Fence;

/// Interval between requests to leave.
const ASK_EVERY: Duration = Duration::from_millis(200);
/// How long the leader may take to answer.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Waits for a report of damage, then steps down.
pub(crate) struct StepDown {
    pub(crate) admin: AdminClient,
    pub(crate) context: Context,
    pub(crate) fence: Fence,
}

impl StepDown {
    pub(crate) async fn run(self, mut damage_reports: mpsc::UnboundedReceiver<String>) {
        let Some(why) = damage_reports.recv().await else { return };
        // Later reports are only logged.
        drop(damage_reports);
        self.context.is_damaged.store(true, Ordering::Relaxed);

        let mut reminder = Reminder::new();
        let mut status = self.context.status.clone();
        while let Err(obstacle) = self.admin.step_down(Instant::now() + TIMEOUT).await {
            if reminder.is_due() {
                tracing::error!(
                    "this member is damaged ({why}), and keeps running until it can be rebuilt: {obstacle}"
                );
            }

            // A change of the status ends the wait.
            status.mark_unchanged();
            if let Ok(Err(_)) = tokio::time::timeout(ASK_EVERY, status.changed()).await {
                return;
            }
        }
        self.fence.fence(&why);
    }
}
