//! The report: what a member tells a starting peer about itself, in JSON.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use raft_membership::conversion::{ListedMember, PeerState};
use raft_state::store::{Member, MemberKind, StoreStatus};
use serde::{Deserialize, Serialize};

use crate::move_in::source::{Position, Progress, Source};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The etcd data that its directory has, or had.
    etcd: Option<Position>,
    /// The id of its cluster, once it knows it.
    cluster: Option<String>,
    /// The peer addresses of the members; empty until the cluster has committed an entry.
    members: Vec<String>,
    progress: Progress,
    /// The ids of the members that have never served, by peer address.
    unstarted: BTreeMap<String, u64>,
    is_ready: bool,
}

impl Report {
    pub(crate) fn new(
        source: Option<Source>,
        cluster: Option<String>,
        status: &StoreStatus,
    ) -> Self {
        let members = listed_members(status);
        let (etcd, progress) = source.map(|source| (source.position, source.progress)).unzip();
        Self {
            etcd,
            cluster,
            progress: progress.unwrap_or_default(),
            unstarted: members
                .iter()
                .filter_map(|member| Some((member.address.clone(), member.unstarted_id?)))
                .collect(),
            members: members.into_iter().map(|member| member.address).collect(),
            is_ready: status.ready,
        }
    }

    /// The peer's position, which must have this nonce.
    pub(crate) fn into_position(self, nonce: u64) -> Result<Position> {
        self.etcd.filter(|position| position.nonce == nonce).context("its data have changed")
    }
}

impl From<Report> for PeerState {
    fn from(report: Report) -> Self {
        let listed = |address| ListedMember {
            unstarted_id: report.unstarted.get(&address).copied(),
            address,
        };
        Self {
            origin: report.etcd.map(|position| position.origin(&report.progress)),
            cluster: report.cluster,
            is_ready: report.is_ready,
            members: report.members.into_iter().map(listed).collect(),
        }
    }
}

/// The cluster's members, once it has committed an entry. A member publishes its client URLs when
/// it first serves.
pub(crate) fn listed_members(status: &StoreStatus) -> Vec<ListedMember> {
    if status.applied_index == 0 {
        return Vec::new();
    }
    let listed = |member: &Member| ListedMember {
        address: member.peer_address.clone(),
        unstarted_id: member.etcd_url.is_empty().then_some(member.id),
    };
    status.members.iter().filter(|member| member.kind != MemberKind::Leaving).map(listed).collect()
}
