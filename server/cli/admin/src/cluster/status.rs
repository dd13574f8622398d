//! `trireme cluster status`: the leader's view of the members, or without a leader what the
//! reachable masters know.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use api_client::{Client, v1};
use api_kube::Options;
use futures::future::{FutureExt, join};
use tokio::time::{sleep, timeout};
use trireme_operations::monitoring::cluster::ClusterReport;
use trireme_operations::monitoring::outage::Outage;

use super::print;
use crate::cluster_report::fetch_report;
use crate::output::Output;

/// A leader on a LAN answers within this time, also after a failover. A master takes up to 1.5 s
/// more to collect the reports.
const LEADER_WAIT: Duration = Duration::from_millis(700);
/// An outage is reported no sooner, because a majority that has just started needs up to two
/// seconds.
const ELECTION_WAIT: Duration = Duration::from_millis(2200);
/// A master waits up to 1.5 s for the report of a silent one.
const REPORT_WAIT: Duration = Duration::from_secs(3);
/// A voter that its leader has not heard from for this long may be gone.
const SILENT_MS: u64 = 1000;

/// Prints the status. It fails without a leader.
pub async fn run(client: &Client, access: &Options, output: Output) -> Result<()> {
    let confirmed_outage =
        join(sleep(LEADER_WAIT).then(|()| find_outage(access)), sleep(ELECTION_WAIT));
    let cluster = tokio::select! {
        biased;
        status = client.cluster_status() => {
            let status = status.context("getting the cluster's status")?;
            // A leader that has lost its quorum still answers.
            if !has_quorum(&status)
                && let Ok(cluster) = timeout(ELECTION_WAIT, find_outage(access)).await
            {
                cluster
            } else {
                return print::status(output, &status, &report_or_empty(access).await);
            }
        }
        (cluster, ()) = confirmed_outage => cluster,
    };

    let outage = Outage { members: &cluster.members };
    print::outage(output, &outage);
    bail!("{}. Next step: {}", outage.summary(), outage.next_step())
}

/// Without the masters' reports, lags are unknown. The list of members does not depend on them.
async fn report_or_empty(access: &Options) -> ClusterReport {
    let Ok(Ok(report)) = timeout(REPORT_WAIT, fetch_report(access)).await else {
        return ClusterReport::default();
    };
    api_json::from_value(report).unwrap_or_default()
}

fn has_quorum(status: &v1::ClusterStatusResponse) -> bool {
    let voters = || status.members.iter().filter(|member| member.voter);
    // A member has no timing until it has answered this leader.
    let answers =
        |member: &&v1::ClusterMember| member.timing.is_some() && member.silent_ms < SILENT_MS;
    voters().filter(answers).count() > voters().count() / 2
}

/// Asks until a report shows that no master leads.
async fn find_outage(access: &Options) -> ClusterReport {
    loop {
        let report =
            fetch_report(access).await.ok().and_then(|report| api_json::from_value(report).ok());
        if let Some(cluster) = report.filter(|cluster| Outage::of(cluster).is_some()) {
            return cluster;
        }
        sleep(LEADER_WAIT).await;
    }
}
