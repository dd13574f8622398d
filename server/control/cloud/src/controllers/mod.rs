//! The controllers, and the loops that run them. Each pass looks at all objects of its concern.

mod attempts;
mod nodes;
mod objects;
mod routes;
mod services;
mod set_aside;

use std::time::Duration;

use panic_boundary::{Part, restarting};
use tokio::time::{sleep, timeout};

use self::attempts::{Attempts, RETRY_PERIOD};
use self::set_aside::SetAside;
use crate::cluster::{BALANCED_SERVICES, Cluster, MACHINES, Selection};
use crate::provider::Provider;

/// The pause between passes, so that a burst of changes is one pass.
const PAUSE: Duration = Duration::from_millis(200);

/// Never returns. The two loops are separate, so that a slow load balancer does not delay a node.
pub async fn run(cluster: &Cluster, provider: &dyn Provider) {
    tokio::join!(
        restarting(Part::Controller, sleep, || run_services(cluster, provider)),
        restarting(Part::Controller, sleep, || run_nodes_and_routes(cluster, provider)),
    );
}

async fn run_services(cluster: &Cluster, provider: &dyn Provider) {
    let mut attempts = Attempts::default();
    let mut set_aside = SetAside::default();
    let mut warnings = services::Warnings::new();
    loop {
        let revision = cluster.store.snapshot().revision();
        match services::pass(cluster, provider, &mut attempts, &mut set_aside, &mut warnings).await
        {
            Some(selections) => wait_for_next_pass(cluster, &selections, revision).await,
            None => {
                sleep(PAUSE).await;
                cluster.changed(&[BALANCED_SERVICES], revision).await;
            }
        }
    }
}

async fn run_nodes_and_routes(cluster: &Cluster, provider: &dyn Provider) {
    let mut node_attempts = Attempts::default();
    let mut route_attempts = Attempts::default();
    let mut set_aside = SetAside::default();
    while provider.has_resources() {
        let revision = cluster.store.snapshot().revision();
        nodes::pass(cluster, provider, &mut node_attempts, &mut set_aside).await;
        routes::pass(cluster, provider, &mut route_attempts).await;
        wait_for_next_pass(cluster, &[MACHINES], revision).await;
    }
}

/// Waits until a selected object changes after `revision`, or a retry may be due.
async fn wait_for_next_pass(
    cluster: &Cluster,
    selections: &[Selection],
    revision: raft_state::Revision,
) {
    sleep(PAUSE).await;
    let _ = timeout(RETRY_PERIOD, cluster.changed(selections, revision)).await;
}
