//! The diagnosis of a cluster without a leader: which masters run, which lack their data, which has
//! the latest log, and the safe next step.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::cluster::{ClusterReport, MemberReport};

/// Whether a member can take part in a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    Running,
    NoData,
    Silent,
}

impl Presence {
    pub fn of(member: &MemberReport) -> Self {
        match member.report {
            Some(_) => Self::Running,
            None if member.lacks_data => Self::NoData,
            None => Self::Silent,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::NoData => "no-data",
            Self::Silent => "silent",
        }
    }
}

/// An [`Outage`] in words, for clients that do not link this crate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct OutageReport {
    /// Whether too few voters run for an election.
    pub lacks_quorum: bool,
    pub summary: String,
    pub next_step: String,
    /// [`Outage::describe`], by the member's id.
    pub notes: BTreeMap<u64, String>,
}

/// A cluster in which no reachable master leads.
pub struct Outage<'a> {
    pub members: &'a [MemberReport],
}

impl<'a> Outage<'a> {
    /// `None` if a master leads. If the leader's API port is closed, its followers' reports show
    /// that it leads.
    pub fn of(cluster: &'a ClusterReport) -> Option<Self> {
        let has_leader = cluster
            .members
            .iter()
            .filter_map(|member| member.report.as_ref())
            .any(|report| report.hears_quorum);
        (!has_leader).then_some(Self { members: &cluster.members })
    }

    /// The running member with the latest log.
    pub fn latest(&self) -> Option<&'a MemberReport> {
        let running =
            self.members.iter().filter_map(|member| Some((member, member.report.as_ref()?)));
        let latest = running
            .rev()
            .max_by_key(|(member, report)| (report.last_term, report.last_index, member.voter));
        latest.map(|(member, _)| member)
    }

    /// What is known of a member, as the rest of a sentence that begins with its name.
    pub fn describe(&self, member: &MemberReport) -> String {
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

    pub fn summary(&self) -> String {
        if self.members.is_empty() {
            return "the master that was asked has no data, and knows no members".to_owned();
        }
        let running = self.voters(Presence::Running).count();
        format!(
            "no master leads: {running} of {} voters run with their data, and {} are needed",
            self.size(),
            self.quorum()
        )
    }

    /// The next step that cannot lose data, and the last resort that can.
    pub fn next_step(&self) -> String {
        const RECOVERY: &str = "docs/operate/lost-quorum.md";
        let names = |state| {
            self.voters(state).map(|member| member.name.as_str()).collect::<Vec<_>>().join(", ")
        };
        if self.members.is_empty() {
            return "ask another master, with --server".to_owned();
        }

        if !self.lacks_quorum() {
            let ports: Vec<&str> =
                self.voters(Presence::Running).map(|member| member.peer_address.as_str()).collect();
            return format!(
                "if they have just started, ask again. Otherwise open {} between them, and read their logs",
                ports.join(", ")
            );
        }

        let silent = names(Presence::Silent);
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
            names(Presence::NoData)
        )
    }

    pub(super) fn report(&self) -> OutageReport {
        OutageReport {
            lacks_quorum: self.lacks_quorum(),
            summary: self.summary(),
            next_step: self.next_step(),
            notes: self.members.iter().map(|member| (member.id, self.describe(member))).collect(),
        }
    }

    fn lacks_quorum(&self) -> bool {
        self.voters(Presence::Running).count() < self.quorum()
    }

    fn voters(&self, state: Presence) -> impl Iterator<Item = &MemberReport> {
        self.members.iter().filter(move |member| member.voter && Presence::of(member) == state)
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
    use super::*;
    use crate::monitoring::report::MasterReport;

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

    #[test]
    fn the_report_tells_an_election_from_a_lost_quorum() {
        let outage = |members| cluster(members).summarized().outage.unwrap();
        assert!(!outage("1/9 1/9 silent").lacks_quorum);
        let lost = outage("1/9 empty silent");
        assert!(lost.lacks_quorum && lost.next_step.starts_with("start or reconnect m3"));
        assert!(lost.notes[&1].starts_with("has data up to entry 9"));
    }
}
