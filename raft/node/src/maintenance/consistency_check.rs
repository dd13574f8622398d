//! Consistency check: the leader compares the hash of every member's state at the same log index, several times a
//! second, and once a second while it rests and applies nothing.
//!
//! A member that differs from a majority fences itself. When no hash can have a majority, nobody knows the right state,
//! and writes are refused. The same requests carry other news: which disks are full, whether writes are refused,
//! feature levels, and how much of the log each member has stored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api_proto::peer as pb;
use futures::future::join_all;
use openraft::async_runtime::watch::WatchReceiver;
use raft_state::store::{RefusalReason, StoreStatus, WriteRefusal};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::election::successor::choose_successor_except;
use crate::feature_level::FeatureLevels;
use crate::fence::Fence;
use crate::maintenance::disk_space::{DiskSpace, FreeSpace};
use crate::maintenance::write_refusal::CurrentRefusal;
use crate::peer::connections::{Lane, Peers};
use crate::peer::convert;
use crate::peer::stored_logs::stored_entries;
use crate::raft::Raft;
use crate::state::applied::AppliedState;
use crate::state::hash_history::HashHistory;

/// Interval between checks: divergence must be found within a second.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// How much longer the interval is at rest.
const REST_DELAY: Duration = Duration::from_millis(600);
/// How long a member may take to answer. It waits for half of that until it has applied the index.
const TIMEOUT: Duration = Duration::from_millis(300);

/// Answers the consistency checks of the leader, and acts on what it says.
pub(crate) struct HashResponder {
    pub(crate) hash_history: Arc<HashHistory>,
    pub(crate) disk_space: Arc<DiskSpace>,
    pub(crate) write_refusal: Arc<CurrentRefusal>,
    pub(crate) applied: watch::Receiver<AppliedState>,
    pub(crate) fence: Fence,
    pub(crate) levels: Arc<FeatureLevels>,
}

impl HashResponder {
    /// Answers a check.
    pub(crate) async fn respond(
        &self,
        request: &pb::CompareRequest,
        header: Option<pb::Header>,
    ) -> pb::CompareResponse {
        self.write_refusal.set(request.refusing.as_ref().map(convert::refusal_from_pb));
        self.levels.set_cluster(request.level);
        self.levels.lower_to(request.lowest_reported_level);
        let mut applied = self.applied.clone();
        let reached = applied.wait_for(|applied| applied.index >= request.index);
        // A member that lags further is compared in a later check.
        let _ = timeout(TIMEOUT / 2, reached).await;
        let hash = self.hash_history.at(request.index);
        if let (Some(hash), Ok(majority)) = (hash, <[u8; 16]>::try_from(&request.whole_majority[..])) {
            self.check_hash(request.index, hash, u128::from_be_bytes(majority));
        }
        pb::CompareResponse {
            header,
            whole: hash.map(|hash| hash.to_be_bytes().to_vec().into()).unwrap_or_default(),
            is_low: self.disk_space.free() != FreeSpace::Enough,
            level: self.levels.own(),
        }
    }

    /// Fences this member when its state differs from that of a majority.
    fn check_hash(&self, index: u64, hash: u128, majority: u128) {
        if hash != majority {
            let why = format!("its state at index {index} has hash {hash:032x}, that of a majority {majority:032x}");
            self.fence.fence(&why);
        }
    }
}

/// The result of comparing hashes.
#[derive(Debug, PartialEq, Eq)]
enum HashComparison {
    /// No known hash differs from a majority.
    Equal,
    /// A majority of all voters has this hash, and these members have another.
    Minority { majority: u128, minority: BTreeSet<u64> },
    /// No hash can have a majority.
    NoMajority,
}

/// Compares the hashes of the members that answered. Only voters count for a majority.
fn compare(hashes: &BTreeMap<u64, u128>, voters: &BTreeSet<u64>) -> HashComparison {
    let mut counts = BTreeMap::<u128, usize>::new();
    for (_, hash) in hashes.iter().filter(|(id, _)| voters.contains(id)) {
        *counts.entry(*hash).or_default() += 1;
    }
    let silent = voters.len() - counts.values().sum::<usize>();
    let quorum = voters.len() / 2 + 1;
    let Some((majority, count)) = counts.iter().max_by_key(|(_, count)| **count) else { return HashComparison::Equal };
    // The voters that did not answer could still make a majority.
    if count + silent < quorum {
        return HashComparison::NoMajority;
    }
    let minority: BTreeSet<u64> = hashes.iter().filter(|(_, hash)| *hash != majority).map(|(id, _)| *id).collect();
    match minority.is_empty() || *count < quorum {
        true => HashComparison::Equal,
        false => HashComparison::Minority { majority: *majority, minority },
    }
}

/// What a member reports in a check.
#[derive(Clone, Copy, Debug)]
struct MemberReport {
    /// `None` when it has not applied the index yet.
    hash: Option<u128>,
    is_disk_low: bool,
    level: u32,
}

/// Checks the members while this one leads.
pub(crate) struct ConsistencyChecker {
    pub(crate) raft: Raft,
    pub(crate) peers: Arc<Peers>,
    pub(crate) status: watch::Receiver<StoreStatus>,
    /// That of this member itself.
    pub(crate) responder: Arc<HashResponder>,
}

impl ConsistencyChecker {
    /// Runs for as long as the member does.
    pub(crate) async fn run(self) {
        let mut ticks = tokio::time::interval(CHECK_EVERY);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut refusal = None;
        let mut levels = BTreeMap::new();
        // The index of the last check, if the next one has nothing new to tell.
        let mut settled_at = None;
        loop {
            ticks.tick().await;
            if let Some(index) = settled_at.take() {
                self.rest(index).await;
                ticks.reset();
            }
            let (id, leads) = {
                let status = self.status.borrow();
                (status.id, status.leads)
            };
            if !leads {
                refusal = None;
                levels.clear();
                // Members that have just started know no level, and their writes name no author, until the first checks.
                if self.status.clone().wait_for(|status| status.leads).await.is_ok() {
                    ticks.reset_immediately();
                }
                continue;
            }
            self.peers.stored_logs.update(stored_entries(&self.raft.metrics().borrow_watched()));
            let Some((index, own_hash)) = self.responder.hash_history.latest() else { continue };
            let mut reports = self.send(index, refusal.as_ref(), None).await;
            let known = || (self.responder.levels.cluster(), self.responder.levels.lowest_reported());
            let before = known();
            self.update_level(id, &reports, &mut levels);
            if known() != before {
                // Followers encode their own writes: they must know of a lower level before an older build starts.
                ticks.reset_immediately();
            }
            let is_disk_low = self.responder.disk_space.free() != FreeSpace::Enough;
            let own = MemberReport { hash: Some(own_hash), is_disk_low, level: self.responder.levels.own() };
            reports.insert(id, own);
            let was_refusing = refusal.is_some();
            refusal = self.handle_reports(id, index, &reports).await;
            if refusal.is_some() && !was_refusing {
                // The others take writes, out of the reserve, until the next check tells them.
                ticks.reset_immediately();
            }
            settled_at = (known() == before && refusal.is_none() && !was_refusing).then_some(index);
            self.responder.write_refusal.set(refusal.clone());
        }
    }

    /// Waits a little longer while nothing is applied after an index.
    async fn rest(&self, index: u64) {
        let mut applied = self.responder.applied.clone();
        let _ = timeout(REST_DELAY, applied.wait_for(|applied| applied.index != index)).await;
    }

    /// Sets the feature level of the cluster, by what each other member reported last.
    fn update_level(&self, id: u64, reports: &BTreeMap<u64, MemberReport>, last: &mut BTreeMap<u64, u32>) {
        last.extend(reports.iter().map(|(id, report)| (*id, report.level)));
        let others = self
            .status
            .borrow()
            .members
            .iter()
            .map(|member| member.id)
            .filter(|other| *other != id)
            .collect::<Vec<_>>();
        let others = others.into_iter().map(|other| (other, last.get(&other).copied())).collect();
        self.responder.levels.set_lowest(&others);
    }

    /// Acts on the reports. Returns why writes must be refused, if they must.
    async fn handle_reports(&self, id: u64, index: u64, reports: &BTreeMap<u64, MemberReport>) -> Option<WriteRefusal> {
        let voters: BTreeSet<u64> = self.raft.metrics().borrow_watched().membership_config.voter_ids().collect();
        let hashes = reports.iter().filter_map(|(id, report)| Some((*id, report.hash?))).collect();
        match compare(&hashes, &voters) {
            HashComparison::Equal => {}
            HashComparison::Minority { majority, minority } => {
                tracing::error!(index, ?minority, "the states of these members differ from that of a majority");
                self.send(index, None, Some(majority)).await;
                if minority.contains(&id) {
                    self.responder.check_hash(index, reports[&id].hash.unwrap_or_default(), majority);
                }
            }
            HashComparison::NoMajority => {
                tracing::error!(index, ?hashes, "no state has a majority");
                let message =
                    format!("the members' states differ at index {index}, and none has a majority: restore a backup");
                return Some(WriteRefusal { reason: RefusalReason::Diverged, message });
            }
        }
        let low = reports.iter().filter(|(id, report)| report.is_disk_low && voters.contains(id));
        let low: BTreeSet<u64> = low.map(|(id, _)| *id).collect();
        self.act_on_full_disks(id, &voters, &low)
    }

    /// Refuses writes when too many disks are full. A leader with a full disk hands over while the voters with free
    /// space are a quorum.
    fn act_on_full_disks(&self, id: u64, voters: &BTreeSet<u64>, low: &BTreeSet<u64>) -> Option<WriteRefusal> {
        let refuse = |which: &str| {
            let message = format!("the disk of {which} is nearly full; make room there, or delete and compact");
            Some(WriteRefusal { reason: RefusalReason::NoSpace, message })
        };
        if voters.len() - low.len() <= voters.len() / 2 {
            let ids: Vec<String> = low.iter().map(u64::to_string).collect();
            return refuse(&format!("members {}", ids.join(", ")));
        }
        if !low.contains(&id) {
            return None;
        }
        // Writes go on meanwhile: the reserve is large enough for them.
        let Some(to) = choose_successor_except(&self.raft.metrics().borrow_watched(), low) else {
            return refuse(&format!("member {id}, which leads,"));
        };
        tracing::warn!(to, "the disk is nearly full: handing leadership over");
        let raft = self.raft.clone();
        tokio::spawn(async move { raft.trigger().transfer_leader(to).await });
        None
    }

    /// Sends a check to all other members, with the hash of the majority when that is known. Returns the reports of
    /// those that answer in time.
    async fn send(
        &self,
        index: u64,
        refusal: Option<&WriteRefusal>,
        majority: Option<u128>,
    ) -> BTreeMap<u64, MemberReport> {
        let others: Vec<(u64, String)> = {
            let metrics = self.raft.metrics();
            let now = metrics.borrow_watched();
            let members = now.membership_config.membership().nodes();
            members.filter(|(id, _)| **id != now.id).map(|(id, address)| (*id, address.peer.clone())).collect()
        };
        let majority = majority.map(|hash| hash.to_be_bytes().to_vec()).unwrap_or_default();
        let reports = others.iter().map(|(peer, address)| {
            let request = pb::CompareRequest {
                header: self.peers.headers.to(*peer),
                index,
                refusing: refusal.map(convert::refusal_to_pb),
                whole_majority: majority.clone().into(),
                level: self.responder.levels.cluster(),
                lowest_reported_level: self.responder.levels.lowest_reported(),
                logs: self.peers.stored_logs.to_pb(),
            };
            async move {
                let mut client = self.peers.client(*peer, address, Lane::Control).ok()?;
                let answer = timeout(TIMEOUT, client.compare(request)).await.ok()?.ok()?.into_inner();
                self.peers.headers.check(answer.header.as_ref()).ok()?;
                let hash = <[u8; 16]>::try_from(&answer.whole[..]).ok().map(u128::from_be_bytes);
                Some((*peer, MemberReport { hash, is_disk_low: answer.is_low, level: answer.level }))
            }
        });
        join_all(reports).await.into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_of_all_voters_decides() {
        let check = |hashes: &[(u64, u128)], voters: u64, expected: HashComparison| {
            let hashes: BTreeMap<u64, u128> = hashes.iter().copied().collect();
            assert_eq!(compare(&hashes, &(1..=voters).collect()), expected, "{hashes:?} of {voters}");
        };
        let differ = |majority, minority: &[u64]| HashComparison::Minority {
            majority,
            minority: minority.iter().copied().collect(),
        };
        check(&[(1, 7)], 1, HashComparison::Equal);
        check(&[(1, 7), (2, 7), (3, 7)], 3, HashComparison::Equal);
        check(&[(1, 7), (2, 7), (3, 8)], 3, differ(7, &[3]));
        check(&[(1, 9), (2, 7), (3, 7)], 3, differ(7, &[1]));
        check(&[(1, 7), (2, 8)], 3, HashComparison::Equal);
        check(&[(1, 7), (2, 8), (3, 9)], 3, HashComparison::NoMajority);
        check(&[(1, 7), (2, 7), (3, 8), (4, 8)], 5, HashComparison::Equal);
        check(&[(1, 7), (2, 7), (3, 8), (4, 8)], 4, HashComparison::NoMajority);
        check(&[(1, 7), (2, 7), (3, 7), (4, 8), (5, 9)], 5, differ(7, &[4, 5]));
        check(&[(1, 7), (2, 8)], 2, HashComparison::NoMajority);
        // A learner does not count for a majority, and is found out all the same.
        check(&[(1, 7), (2, 7), (3, 7), (4, 8)], 3, differ(7, &[4]));
        check(&[(1, 7), (2, 8), (4, 8), (5, 8)], 3, HashComparison::Equal);
    }
}
