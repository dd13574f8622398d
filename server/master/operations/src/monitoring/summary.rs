//! The conclusions from a cluster report: who leads, what is committed, and who lags.
//!
//! `trireme cluster status`, `trireme top` and the web page all show these. What is not known is
//! `None`.

use serde::{Deserialize, Serialize};

use super::cluster::{ClusterReport, MemberReport};
use super::outage::Outage;
use super::quorum_periods::{self, Witness};
use super::report::MasterReport;

/// The cluster as a whole.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Summary {
    /// The id of the member that leads, if it answers.
    pub leader: Option<u64>,
    /// The highest term of any member.
    pub term: Option<u64>,
    /// The highest index that any member knows to be committed.
    pub commit_index: Option<u64>,
    /// The number of members that answer.
    pub answering: usize,
}

/// What a member does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum MemberState {
    /// It gives no report.
    #[default]
    Silent,
    /// It leads.
    Leader,
    /// It serves, and does not lead.
    Ready,
    /// It runs, and does not serve.
    NotReady,
}

impl ClusterReport {
    /// Adds the summary, the outage, the periods, and each member's state and lag.
    #[must_use]
    pub fn summarized(mut self) -> Self {
        let reports = || self.members.iter().filter_map(|member| member.report.as_ref());
        let term = reports().map(|report| report.term).max();
        let commit_index =
            reports().map(|report| report.committed_index.max(report.applied_index)).max();
        // A leader that was deposed a moment ago may not know it yet.
        let leader = reports().find(|report| report.leads && Some(report.term) == term);
        let lags = leader.map(|leader| leader.lag.clone()).unwrap_or_default();
        let leader = leader.map(|leader| leader.id);
        self.summary = Summary { leader, term, commit_index, answering: reports().count() };

        let longest_of_term = reports()
            .filter(|report| Some(report.last_term) == term)
            .map(|report| report.last_index)
            .max();
        for member in &mut self.members {
            member.state = state(member, leader);
            member.lag = lags.get(&member.id).copied();
            // The leader's report may be the oldest. Its log has all that is committed, and all
            // entries of its term, so no follower is ever ahead of it.
            if let (MemberState::Leader, Some(report)) = (member.state, &mut member.report) {
                report.committed_index = commit_index.unwrap_or(0);
                report.last_index =
                    report.last_index.max(longest_of_term.max(commit_index).unwrap_or(0));
                member.lag = Some(0);
            }
        }

        self.outage = Outage::of(&self).as_ref().map(Outage::report);
        let witnesses = self
            .members
            .iter()
            .map(|member| Witness { voter: member.voter, history: member.history.as_ref() });
        self.periods = quorum_periods::of(&Vec::from_iter(witnesses));
        self
    }

    /// The report of the summary's leader.
    pub fn leader(&self) -> Option<&MasterReport> {
        self.members.iter().find(|member| member.state == MemberState::Leader)?.report.as_ref()
    }
}

fn state(member: &MemberReport, leader: Option<u64>) -> MemberState {
    match &member.report {
        None => MemberState::Silent,
        Some(_) if Some(member.id) == leader => MemberState::Leader,
        Some(report) if report.ready => MemberState::Ready,
        Some(_) => MemberState::NotReady,
    }
}

#[cfg(test)]
mod tests {
    use super::MemberState::{Leader, NotReady, Ready, Silent};
    use super::*;

    fn follower(term: u64, index: u64) -> MasterReport {
        MasterReport {
            ready: true,
            term,
            last_term: term,
            last_index: index,
            committed_index: index - 1,
            ..MasterReport::default()
        }
    }

    fn leader(term: u64, index: u64) -> MasterReport {
        MasterReport { leads: true, lag: [(2, 4)].into(), ..follower(term, index) }
    }

    fn cluster(reports: [Option<MasterReport>; 3]) -> ClusterReport {
        let members = (1..).zip(reports).map(|(id, report)| MemberReport {
            id,
            report: report.map(|report| MasterReport { id, ..report }),
            ..MemberReport::default()
        });
        ClusterReport { members: members.collect(), ..ClusterReport::default() }.summarized()
    }

    #[test]
    fn a_leader_is_of_the_highest_term_and_knows_only_some_lags() {
        let unready = MasterReport { ready: false, ..follower(3, 9) };
        for (reports, expected) in [
            (
                [Some(leader(3, 9)), Some(follower(3, 5)), None],
                [(Leader, Some(0)), (Ready, Some(4)), (Silent, None)],
            ),
            (
                [Some(leader(2, 9)), Some(follower(3, 9)), Some(leader(3, 9))],
                [(Ready, None), (Ready, Some(4)), (Leader, Some(0))],
            ),
            ([None, Some(unready), None], [(Silent, None), (NotReady, None), (Silent, None)]),
        ] {
            let members = cluster(reports).members;
            assert_eq!(Vec::from_iter(members.iter().map(|it| (it.state, it.lag))), expected);
        }
        assert_eq!(cluster([None, None, None]).summary, Summary::default());
    }

    #[test]
    fn no_follower_is_ahead_of_its_leader() {
        // The third has entries of a deposed leader, which are no part of the log.
        let diverged = MasterReport { committed_index: 5, ..follower(2, 900) };
        let report = cluster([Some(leader(3, 197)), Some(follower(3, 642)), Some(diverged)]);
        let leader = report.leader().unwrap();
        assert_eq!((leader.last_index, leader.committed_index), (642, 641));
    }
}
