//! The cluster report: any master collects the reports of all.

use std::sync::Arc;
use std::time::Duration;

use api_kube::Client;
use axum::Json;
use axum::extract::{Query, State};
use futures::future::join_all;
use raft_state::store::{Member, Store};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::history::{self, HistoryReport};
use super::master_status::MasterStatus;
use super::outage::OutageReport;
use super::quorum_periods::QuorumPeriod;
use super::report::{self, MasterReport};
use super::summary::{MemberState, Summary};

pub const PATH: &str = "/trireme/cluster";

/// The reason with which a master without data refuses to report.
pub(super) const NO_DATA: &str = "NoData";

/// A master that does not answer within this is shown as unreachable. TCP, TLS and two calls take
/// four round trips of up to 300 ms.
const ANSWER_LIMIT: Duration = Duration::from_millis(1500);

/// What [`PATH`] answers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ClusterReport {
    /// The id of the master that was asked; 0 if it has none.
    pub asked: u64,
    /// Milliseconds since the epoch, by that master's clock.
    pub at_ms: i64,
    /// By id.
    pub members: Vec<MemberReport>,
    /// What follows from their reports.
    pub summary: Summary,
    /// The diagnosis, while no master leads.
    pub outage: Option<OutageReport>,
    /// The periods with a quorum, oldest first, when the history was asked for.
    pub periods: Vec<QuorumPeriod>,
}

impl ClusterReport {
    pub(super) fn new(asked: u64, members: Vec<MemberReport>) -> Self {
        let at_ms = trireme_process::clock::now_us() / 1000;
        Self { asked, at_ms, members, ..Self::default() }.summarized()
    }
}

/// A member, as the master that was asked knows it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct MemberReport {
    pub id: u64,
    /// `m1`
    pub name: String,
    /// host:port of its peer port.
    pub peer_address: String,
    /// host:port of its API.
    pub api_address: String,
    /// Where its etcd clients connect; empty when it serves none.
    pub etcd_url: String,
    /// False for a learner.
    pub voter: bool,
    /// Its report; `None` when it does not answer, or lacks its data.
    pub report: Option<MasterReport>,
    /// What it does, by the reports of all.
    pub state: MemberState,
    /// The entries that it lacks; `None` unless a leader has heard from it.
    pub lag: Option<u64>,
    /// Why there is no report.
    pub error: Option<String>,
    /// Whether it runs without usable data, and waits for a quorum to add it.
    pub lacks_data: bool,
    /// Its history, when that was asked for.
    pub history: Option<HistoryReport>,
}

impl MemberReport {
    pub(super) fn set_lacks_data(&mut self, why: String) {
        self.lacks_data = true;
        self.error = Some(why);
    }
}

impl From<Member> for MemberReport {
    fn from(member: Member) -> Self {
        let Member { id, name, peer_address, api_address, etcd_url, voter, .. } = member;
        Self { id, name, peer_address, api_address, etcd_url, voter, ..Self::default() }
    }
}

/// The query of [`PATH`].
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ClusterQuery {
    /// Adds every member's history after this moment.
    history_after_ms: Option<i64>,
}

pub(super) async fn serve(
    State(master): State<Arc<MasterStatus>>,
    Query(query): Query<ClusterQuery>,
) -> Json<ClusterReport> {
    let status = master.node.status().borrow().clone();
    let mut members =
        join_all(status.members.into_iter().map(|member| report_of(&master, member, &query))).await;

    // While this master waited for a silent member, it may have seen an election or lost its
    // quorum. Otherwise it keeps its first report, which is of the same moment as the others'.
    let own = members.iter_mut().find(|member| member.id == status.id);
    if let Some(report) = own.and_then(|own| own.report.as_mut()) {
        let raft_state =
            |report: &MasterReport| (report.term, report.leads, report.ready, report.hears_quorum);
        let latest = master.report();
        if raft_state(&latest) != raft_state(report) {
            *report = latest;
        }
    }
    Json(ClusterReport::new(master.node.id(), members))
}

async fn report_of(master: &MasterStatus, member: Member, query: &ClusterQuery) -> MemberReport {
    let id = member.id;
    let mut member = MemberReport::from(member);
    if id == master.node.id() {
        member.report = Some(master.report());
        member.history = query.history_after_ms.map(|after| master.history.since(id, after));
        return member;
    }
    ask(master.client(&member.api_address), member, query).await
}

/// Adds another member's report, or why there is none.
pub(super) async fn ask(
    client: Result<Client, api_kube::Error>,
    mut member: MemberReport,
    query: &ClusterQuery,
) -> MemberReport {
    let asking = async {
        let client = client?;
        let report: MasterReport = get(&client, report::PATH).await?;
        let mut history = None;
        if let Some(after) = query.history_after_ms {
            let path = format!("{}?afterMs={after}", history::PATH);
            history = Some(get::<HistoryReport>(&client, &path).await?);
        }
        Ok::<_, api_kube::Error>((report, history))
    };

    match tokio::time::timeout(ANSWER_LIMIT, asking).await {
        Ok(Err(api_kube::Error::Refused { reason, message, .. })) if reason == NO_DATA => {
            member.set_lacks_data(message)
        }
        Ok(Ok((report, history))) => {
            member.report = Some(report);
            member.history = history;
        }
        Ok(Err(error)) => member.error = Some(error.to_string()),
        Err(_) => member.error = Some(format!("no answer within {} ms", ANSWER_LIMIT.as_millis())),
    }
    member
}

async fn get<T: DeserializeOwned>(client: &Client, path: &str) -> Result<T, api_kube::Error> {
    let value = client.get(path).await?;
    api_json::from_value(value).map_err(|error| api_kube::Error::Malformed(error.to_string()))
}
