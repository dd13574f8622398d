//! Autopilot: while this member leads, it makes the changes that [`next_change`] plans, one after
//! the other.

use std::sync::Arc;
use std::time::Duration;

use raft_state::store::MemberKind;

use crate::members::admin_handler::AdminHandler;
use crate::members::autopilot_plan::next_change;
use crate::members::executor::NotNow;
use crate::members::view::ClusterView;

/// Interval between checks. An order that changes the membership causes one at once.
const CHECK_EVERY: Duration = Duration::from_millis(50);
/// Interval between checks while all members are voting masters, and nothing is planned.
const SETTLED_CHECK_EVERY: Duration = Duration::from_secs(1);

/// Runs for as long as the member does.
pub(crate) async fn run(handler: Arc<AdminHandler>) {
    let AdminHandler { context, executor, .. } = &*handler;
    let mut status = context.status.clone();
    loop {
        if status.wait_for(|status| status.leads).await.is_err() {
            return;
        }

        let members = status.borrow().members.clone();
        let mut is_settled =
            members.iter().all(|member| member.voter && member.kind == MemberKind::Master);
        if let Some(view) = ClusterView::of_leader(context) {
            let next = next_change(&view);
            is_settled &= next.is_none() && view.is_committed();
            if let Some(change) = next {
                tracing::info!(?change, "autopilot changes the membership");
                if let Err(NotNow(why)) = executor.apply(&view, change).await {
                    tracing::info!("the membership does not change yet: {why}");
                }
            }
        }

        tokio::select! {
            biased;
            // A notification from before this call ends the wait at once.
            () = executor.ordered.notified() => {}
            _ = status.wait_for(|status| status.members != members) => {}
            () = tokio::time::sleep(if is_settled { SETTLED_CHECK_EVERY } else { CHECK_EVERY }) => {}
        }
    }
}
