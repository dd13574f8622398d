//! Gets the cluster report from the master that knows most.

use std::time::Duration;

use api_json::Value;
use api_kube::{Client, Error, Options};
use futures::FutureExt;
use futures::future::select_ok;
use tokio::time::{Instant, timeout_at};
use trireme_install::Installation;
use trireme_operations::monitoring::cluster::{self, ClusterReport};
use trireme_operations::monitoring::outage::Outage;

/// A master answers within this time, of which it waits 1.5 s for silent ones.
const REPORT_WAIT: Duration = Duration::from_millis(1900);

/// Gets the cluster report, which needs no quorum. A master that sees no leader may be cut off, so
/// this also waits for the other addresses.
pub(crate) async fn fetch_report(access: &Options) -> Result<Value, Error> {
    let mut endpoints = access.endpoints.clone();
    // Only a leader holds the virtual address.
    if let Ok(Some(own)) = Installation::read()
        && own.is_master
        && own.virtual_api().is_some_and(|address| endpoints.contains(&address.to_string()))
    {
        endpoints.push(own.api().to_string());
    }
    if endpoints.is_empty() {
        return Err(Error::Broken("no API server is configured".to_owned()));
    }

    let ask = async |endpoint| {
        Client::new(Options { endpoints: vec![endpoint], ..access.clone() })?
            .get(cluster::PATH)
            .await
    };
    let deadline = Instant::now() + REPORT_WAIT;
    let (mut best, mut pending) =
        select_ok(endpoints.into_iter().map(|endpoint| ask(endpoint).boxed_local())).await?;
    while !rank(&best).has_leader
        && !pending.is_empty()
        && let Ok(Ok((report, rest))) = timeout_at(deadline, select_ok(pending)).await
    {
        best = std::cmp::max_by_key(report, best, rank);
        pending = rest;
    }
    Ok(best)
}

/// How much a report shows. A leader counts more than any number of running masters.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ReportRank {
    has_leader: bool,
    running: usize,
}

fn rank(report: &Value) -> ReportRank {
    let cluster: ClusterReport = api_json::from_value(report.clone()).unwrap_or_default();
    ReportRank {
        has_leader: Outage::of(&cluster).is_none(),
        running: cluster.members.iter().filter(|member| member.report.is_some()).count(),
    }
}
