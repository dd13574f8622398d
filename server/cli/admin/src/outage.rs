//! The diagnosis of a cluster without a leader: which masters run, which lack their data, which has
//! the latest log, and the safe next step.

use std::time::Duration;

use api_json::Value;
use api_kube::{Client, Error, Options};
use futures::FutureExt;
use futures::future::select_ok;
use tokio::time::{Instant, timeout_at};
use trireme_install::Installation;
use trireme_operations::monitoring::cluster::{self, ClusterReport, MemberReport};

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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberState {
    Running,
    NoData,
    Silent,
}

impl MemberState {
    pub(crate) fn of(member: &MemberReport) -> Self {
        match member.report {
            Some(_) => Self::Running,
            None if member.lacks_data => Self::NoData,
            None => Self::Silent,
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::NoData => "no-data",
            Self::Silent => "silent",
        }
    }
}

/// A cluster in which no reachable master leads.
pub(crate) struct Outage<'a> {
    pub(crate) members: &'a [MemberReport],
}

impl<'a> Outage<'a> {
    /// `None` if a master leads. If the leader's API port is closed, its followers' reports show
    /// that it leads.
    pub(crate) fn of(cluster: &'a ClusterReport) -> Option<Self> {
        let has_leader = cluster
            .members
            .iter()
            .filter_map(|member| member.report.as_ref())
            .any(|report| report.hears_quorum);
        (!has_leader).then_some(Self { members: &cluster.members })
    }

    /// The running member with the latest log.
    pub(crate) fn latest(&self) -> Option<&'a MemberReport> {
        let running =
            self.members.iter().filter_map(|member| Some((member, member.report.as_ref()?)));
        let latest = running
            .rev()
            .max_by_key(|(member, report)| (report.last_term, report.last_index, member.voter));
        latest.map(|(member, _)| member)
    }

    /// What is known of a member, as the rest of a sentence that begins with its name.
    pub(crate) fn describe(&self, member: &MemberReport) -> String {
        let why = member.error.as_deref().unwrap_or_default();
        let Some(report) = &member.report else {
            return if member.lacks_data {
                format!("runs, but {why}")
            } else {
                format!("does not answer: {why}")
            };
        };

        let is_latest = self.latest().is_some_and(|latest| latest.id == member.id);
        let rank = if is_latest { ", the latest among the running masters" } else { "" };
        format!("has data up to entry {} of term {}{rank}", report.last_index, report.last_term)
    }

    pub(crate) fn summary(&self) -> String {
        if self.members.is_empty() {
            return "the master that was asked has no data, and knows no members".to_owned();
        }
        let running = self.voters(MemberState::Running).count();
        format!(
            "no master leads: {running} of {} voters run with their data, and {} are needed",
            self.size(),
            self.quorum()
        )
    }

    /// The next step that cannot lose data, and the last resort that can.
    pub(crate) fn next_step(&self) -> String {
        const RECOVERY: &str = "docs/operate/lost-quorum.md";
        let names = |state| {
            self.voters(state).map(|member| member.name.as_str()).collect::<Vec<_>>().join(", ")
        };
        if self.members.is_empty() {
            return "ask another master, with --server".to_owned();
        }

        if self.voters(MemberState::Running).count() >= self.quorum() {
            let ports: Vec<&str> = self
                .voters(MemberState::Running)
                .map(|member| member.peer_address.as_str())
                .collect();
            return format!(
                "if they have just started, ask again. Otherwise open {} between them, and read their logs",
                ports.join(", ")
            );
        }

        let silent = names(MemberState::Silent);
        if !silent.is_empty() {
            return format!(
                "start or reconnect {silent}, which may have later data. Only if that is impossible, see {RECOVERY}"
            );
        }

        let otherwise = match self.latest() {
            Some(latest) => {
                format!(
                    "stop all masters and run `trireme cluster recover` on {}: {RECOVERY}",
                    latest.name
                )
            }
            None => "restore a backup: docs/operate/lost-cluster.md".to_owned(),
        };
        format!(
            "if the disks of {} are only unmounted, stop those masters, mount the disks, and start them. Otherwise {otherwise}",
            names(MemberState::NoData)
        )
    }

    fn voters(&self, state: MemberState) -> impl Iterator<Item = &MemberReport> {
        self.members.iter().filter(move |member| member.voter && MemberState::of(member) == state)
    }

    fn size(&self) -> usize {
        self.members.iter().filter(|member| member.voter).count()
    }

    fn quorum(&self) -> usize {
        raft_node::majority(self.size())
    }
}

#[cfg(test)]
mod tests {
    use trireme_operations::monitoring::report::MasterReport;

    use super::*;

    /// Each word is a voter: `silent`, `empty`, or the term and the index of its last entry.
    fn cluster(words: &str) -> ClusterReport {
        let member = |(id, word): (u64, &str)| MemberReport {
            id,
            name: format!("m{id}"),
            peer_address: format!("m{id}:2380"),
            voter: true,
            lacks_data: word == "empty",
            report: word.split_once('/').map(|(term, index)| MasterReport {
                last_term: term.parse().unwrap(),
                last_index: index.parse().unwrap(),
                ..MasterReport::default()
            }),
            ..MemberReport::default()
        };
        ClusterReport {
            members: (1..).zip(words.split_whitespace()).map(member).collect(),
            ..ClusterReport::default()
        }
    }

    #[test]
    fn the_next_step_risks_data_only_as_the_last_resort() {
        for (members, expected) in [
            ("1/9 silent silent", "start or reconnect m2, m3,"),
            ("1/9 empty silent", "start or reconnect m3,"),
            ("empty empty silent", "start or reconnect m3,"),
            ("1/9 1/9 silent", "open m1:2380, m2:2380 between"),
            ("empty 1/9 empty", "recover` on m2"),
            ("1/9 2/7 empty empty empty", "recover` on m2"),
            ("empty empty empty", "restore a backup"),
            ("", "ask another master"),
        ] {
            let step = Outage::of(&cluster(members)).unwrap().next_step();
            assert!(step.contains(expected) && !step.contains("remove"), "{members}: {step}");
        }
    }
}
