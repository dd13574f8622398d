//! Autopilot: while this member leads, it makes the changes that [`next_change`] plans, one after
//! the other.

use std::sync::Arc;
use std::time::Duration;

use raft_state::store::MemberKind;

use crate::members::autopilot_plan::next_change;
use crate::members::membership_changes::{MembershipChanges, NotNow};
use crate::members::observer::ClusterObserver;
use crate::node::context::Context;

/// Interval between checks. A change of a member's kind causes one at once.
const CHECK_EVERY: Duration = Duration::from_millis(50);
/// Interval between checks while all members are voting masters, and nothing is planned.
const SETTLED_CHECK_EVERY: Duration = Duration::from_secs(1);

/// Runs for as long as the member does.
pub(crate) async fn run(
    context: Context,
    changes: Arc<MembershipChanges>,
    observer: Arc<ClusterObserver>,
) {
    let mut status = context.status.clone();
    let policy = context.config.autopilot;
    loop {
        if status.wait_for(|status| status.leads).await.is_err() {
            return;
        }

        let members = status.borrow().members.clone();
        let next =
            observer.observe().and_then(|seen| Some((next_change(&seen.view, &policy)?, seen.at)));
        let is_settled = next.is_none()
            && members.iter().all(|member| member.voter && member.kind == MemberKind::Master);
        if let Some((change, at)) = next
            && let Err(NotNow(why)) = changes.apply_planned(&context, change, at).await
        {
            tracing::info!("the membership does not change yet: {why}");
        }

        tokio::select! {
            biased;
            // A notification from before this call ends the wait at once.
            () = changes.kind_changed.notified() => {}
            _ = status.wait_for(|status| status.members != members) => {}
            () = tokio::time::sleep(if is_settled { SETTLED_CHECK_EVERY } else { CHECK_EVERY }) => {}
        }
    }
}
