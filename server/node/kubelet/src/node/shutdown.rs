//! Graceful node shutdown: pods end with their hooks before the machine does, and controllers replace them at once.

use std::time::Duration;

use futures::future::join_all;
use server_pod_planner::spec::limits::is_critical;
use server_pod_planner::sync::Kill;

use crate::context::Context;
use crate::host::clock::seconds;
use crate::pod_table::{PodHandle, is_unfinished};

/// After the grace period: for killing what is left, and for writing the status.
const MARGIN: Duration = Duration::from_secs(5);

/// Ends ordinary pods in two thirds of the time, then the critical ones, which serve the others.
pub async fn end_pods(context: &Context) {
    context.node_state.send_modify(|state| state.shutting_down = true);
    for (critical, thirds) in [(false, 2), (true, 1)] {
        let (pods, grace_s) = (context.pods.active(), i64::from(context.flags.shutdown_grace_seconds) * thirds / 3);
        let ends =
            pods.iter().filter(|handle| is_critical(&handle.pod()) == critical).map(|handle| end(handle, grace_s));
        let _ = tokio::time::timeout(seconds(grace_s) + MARGIN, join_all(ends)).await;
    }
}

async fn end(handle: &PodHandle, grace_s: i64) {
    let kill = Kill::new("Terminated", "Pod was terminated in response to imminent node shutdown.");
    handle.end(Kill { grace_max_s: Some(grace_s), disruption: true, ..kill });
    handle.released().await;
    let _ = handle.stored.subscribe().wait_for(|pod| !is_unfinished(pod)).await;
}
