//! Consistency check: the leader compares the hash of every member's state at the same log index,
//! several times a second, and once a second while it applies nothing.
//!
//! A member that differs from a majority fences itself. When no hash can have a majority, nobody
//! knows the right state, and writes are refused. The same requests carry other news: which disks
//! are full, whether writes are refused, feature levels, memory, and how much of the log each
//! member has stored.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::watch::WatchReceiver;
use raft_proto::peer as pb;
use raft_state::store::{RefusalReason, Store, StoreStatus, WriteRefusal};
use raft_state::{ClusterSetting, Command};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::maintenance::disk_space::{DiskSpace, FreeSpace};
use crate::maintenance::write_refusal::CurrentRefusal;
use crate::members::feature_level::FeatureLevels;
use crate::node::metrics::Metrics;
use crate::peer::connections::{Lane, Peers};
use crate::peer::discovery::send_hello;
use crate::peer::disk_reports::DiskReports;
use crate::peer::stored_logs::stored_entries;
use crate::raft::Raft;
use crate::repair::fence::Fence;
use crate::storage::state::applied::AppliedState;
use crate::storage::state::hash_history::HashHistory;

/// Interval between checks: divergence must be found within a second.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// How much longer the interval is at rest.
const REST_DELAY: Duration = Duration::from_millis(600);
/// How long a member may take to answer, over a new connection to a distant one. No check waits for
/// an earlier one.
const TIMEOUT: Duration = Duration::from_secs(3);
/// How long a member waits until it has applied the index. One that lags further is asked again.
const APPLY_WAIT: Duration = Duration::from_millis(150);
/// Hashes are kept for this many indexes, which covers all checks within [`TIMEOUT`].
const INDEXES_MAX: usize = 16;

/// Answers the consistency checks of the leader, and acts on what it says.
pub(crate) struct HashResponder {
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) hash_history: Arc<HashHistory>,
    pub(crate) disk_space: Arc<DiskSpace>,
    pub(crate) write_refusal: Arc<CurrentRefusal>,
    pub(crate) applied: watch::Receiver<AppliedState>,
    pub(crate) fence: Fence,
    pub(crate) levels: Arc<FeatureLevels>,
}

impl HashResponder {
    pub(crate) async fn respond(
        &self,
        request: &pb::CompareRequest,
        header: Option<pb::Header>,
    ) -> pb::CompareResponse {
        self.write_refusal.follow(request.refusing.as_ref());
        // A leader of 0.6.0 announces 1 until all members have reported to it.
        let is_known = request.level > 1;
        self.levels.observe(if is_known { request.level } else { request.lowest_reported_level });

        let mut applied = self.applied.clone();
        let reached = applied.wait_for(|applied| applied.index >= request.index);
        // A member that lags further is compared in a later check.
        let _ = timeout(APPLY_WAIT, reached).await;
        let hash = self.hash_history.at(request.index);
        if let Some(hash) = hash
            && let Ok(majority) = <[u8; 16]>::try_from(&request.whole_majority[..])
        {
            self.check_hash(request.index, hash, u128::from_be_bytes(majority));
        }
        pb::CompareResponse { header, ..self.report(hash) }
    }

    fn report(&self, hash: Option<u128>) -> pb::CompareResponse {
        pb::CompareResponse {
            header: None,
            memory_bytes: self.metrics.memory_limit_bytes.load(Ordering::Relaxed),
            whole: hash.map(|hash| hash.to_be_bytes().to_vec().into()).unwrap_or_default(),
            is_low: self.disk_space.free() != FreeSpace::Enough,
            level: self.levels.own(),
        }
    }

    /// Fences this member if its state differs from the majority's.
    fn check_hash(&self, index: u64, hash: u128, majority: u128) {
        if hash != majority {
            let why = format!(
                "its state at index {index} has hash {hash:032x}, that of a majority {majority:032x}"
            );
            self.fence.diverged(&why);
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
    let quorum = raft_membership::majority(voters.len());
    let Some((majority, count)) = counts.iter().max_by_key(|(_, count)| **count) else {
        return HashComparison::Equal;
    };
    // The voters that did not answer could still make a majority.
    if count + silent < quorum {
        return HashComparison::NoMajority;
    }

    let minority: BTreeSet<u64> =
        hashes.iter().filter(|(_, hash)| *hash != majority).map(|(id, _)| *id).collect();
    if minority.is_empty() || *count < quorum {
        return HashComparison::Equal;
    }
    HashComparison::Minority { majority: *majority, minority }
}

/// What a leader has learned from its checks.
#[derive(Default)]
struct Reports {
    /// The latest answer of each member, also of the leader itself.
    latest: BTreeMap<u64, pb::CompareResponse>,
    /// The members whose latest check got no answer. One may return with another build.
    silent: BTreeSet<u64>,
    /// By log index, then by member.
    hashes: BTreeMap<u64, BTreeMap<u64, u128>>,
    /// The latest index at which no hash had a majority, and when that was found.
    diverged: Option<(u64, Instant)>,
    /// The lowest index in `hashes` that a member had not applied when it answered.
    missed: Option<u64>,
}

impl Reports {
    fn disks(&self, voters: &BTreeSet<u64>) -> DiskReports {
        let heard = voters.iter().filter(|id| self.latest.contains_key(id));
        let (full, with_room) = heard.partition(|id| self.latest[id].is_low);
        DiskReports { voters: voters.len(), full, with_room }
    }
}

/// Writes are refused when too many disks are full, or when the leader's is and it knows no voter
/// with room. If it knows one, its watchdog hands over.
fn refusal_for_full_disks(disks: &DiskReports, leader: u64) -> Option<WriteRefusal> {
    let which = if !disks.has_quorum_with_room() {
        let ids: Vec<String> = disks.full.iter().map(u64::to_string).collect();
        format!("members {}", ids.join(", "))
    } else if disks.full.contains(&leader) && disks.with_room.is_empty() {
        format!("member {leader}, which leads,")
    } else {
        return None;
    };
    let message =
        format!("the disk of {which} is nearly full; make room there, or delete and compact");
    Some(WriteRefusal { reason: RefusalReason::NoSpace, message })
}

/// Checks the members while this one leads.
pub(crate) struct ConsistencyChecker {
    pub(crate) raft: Raft,
    pub(crate) peers: Arc<Peers>,
    pub(crate) store: Weak<dyn Store>,
    pub(crate) status: watch::Receiver<StoreStatus>,
    /// This member's own responder.
    pub(crate) responder: Arc<HashResponder>,
}

impl ConsistencyChecker {
    /// Runs for as long as the member does.
    pub(crate) async fn run(self) {
        let mut status = self.status.clone();
        while let Ok(term) = status.wait_for(|status| status.leads).await.map(|status| status.term)
        {
            tokio::select! {
                biased;
                _ = status.wait_for(|status| !status.leads || status.term != term) => {}
                () = self.lead() => {}
            }
        }
    }

    /// Sends checks, and acts on each answer as it arrives, so that a silent or distant member
    /// delays nothing.
    async fn lead(&self) {
        let id = self.peers.headers.id;
        let mut reports = Reports::default();
        let mut answers = FuturesUnordered::new();
        let mut storing = FuturesUnordered::new();
        let mut status = self.status.clone();
        loop {
            self.peers.stored_logs.update(stored_entries(&self.raft.metrics().borrow_watched()));
            let latest = self.responder.hash_history.latest();
            let index = latest.map_or(0, |(index, _)| index);
            let own_report = self.responder.report(latest.map(|(_, hash)| hash));
            self.record(&mut reports, id, index, Some(own_report));

            let request = self.request(index);
            answers.extend(self.send(&request));
            // A member with a slow disk never has the latest index of a busy leader, so it is asked
            // again.
            if let Some(missed) = reports.missed.take().filter(|missed| *missed != index) {
                answers.extend(self.send(&self.request(missed)));
            }

            let mut pause = pin!(self.pause(index));
            loop {
                let is_ready = status.borrow_and_update().ready;
                let settings = self.update_settings(&reports);
                if storing.is_empty() && !settings.is_empty() {
                    storing.push(self.store_settings(settings));
                }

                // Followers admit their own writes, so they are told of a change at once.
                let next = self.request(index);
                if next.level != request.level
                    || next.refusing.is_some() != request.refusing.is_some()
                {
                    break;
                }

                tokio::select! {
                    biased;
                    () = &mut pause => break,
                    Some(()) = storing.next() => {}
                    // The settings are stored as soon as the leader is ready.
                    Ok(()) = status.changed(), if !is_ready => {}
                    Some((member, index, answer)) = answers.next() => self.record(&mut reports, member, index, answer),
                }
            }
        }
    }

    /// Waits for the next check: longer while writes are accepted and nothing is applied after
    /// `index`.
    async fn pause(&self, index: u64) {
        tokio::time::sleep(CHECK_EVERY).await;
        if self.responder.write_refusal.current().is_none() {
            let mut applied = self.responder.applied.clone();
            let _ = timeout(REST_DELAY, applied.wait_for(|applied| applied.index != index)).await;
        }
    }

    fn voters(&self) -> BTreeSet<u64> {
        self.raft.metrics().borrow_watched().membership_config.voter_ids().collect()
    }

    /// Derives the feature level and the smallest voter's memory. Returns the commands that store
    /// what has changed. Any report lowers a setting, and only the reports of all raise it.
    fn update_settings(&self, reports: &Reports) -> Vec<Command> {
        let HashResponder { levels, applied, .. } = &*self.responder;
        let stored = *applied.borrow();
        let members: Vec<u64> =
            self.status.borrow().members.iter().map(|member| member.id).collect();
        let voters = self.voters();
        let voter_reports = || voters.iter().filter_map(|voter| reports.latest.get(voter));
        if !self.status.borrow().ready || voter_reports().count() <= voters.len() / 2 {
            return Vec::new();
        }

        let has_reported =
            |member| reports.latest.contains_key(member) && !reports.silent.contains(member);
        let have_all_reported = members.iter().chain(&voters).all(has_reported);
        let reported = members.iter().filter_map(|member| reports.latest.get(member));
        let lowest = reported.map(|report| report.level).fold(levels.own(), u32::min);
        levels.observe(lowest);
        let level = levels.to_store(lowest, have_all_reported);

        // The stored value stands in for voters that have not reported. 0 means unknown.
        let has_silent_voter = voter_reports().count() < voters.len();
        let silent_memory = if has_silent_voter { stored.voter_memory_bytes } else { None };
        let reported_memory = voter_reports().map(|report| report.memory_bytes);
        let memory = reported_memory.filter(|bytes| *bytes > 0).chain(silent_memory).min();

        let mut commands = Vec::new();
        commands.extend(level.map(|level| ClusterSetting::FeatureLevel.command(level.into())));
        if memory != stored.voter_memory_bytes {
            commands.extend(memory.map(|bytes| ClusterSetting::VoterMemory.command(bytes)));
        }
        commands
    }

    async fn store_settings(&self, commands: Vec<Command>) {
        let deadline = (Instant::now() + TIMEOUT).into_std();
        if let Some(store) = self.store.upgrade()
            && store.propose(commands, deadline).await.is_ok()
        {
            return;
        }
        // The caller tries again as soon as this returns.
        tokio::time::sleep(CHECK_EVERY).await;
    }

    /// Records a member's answer to the check at `index`, or that it gave none, and decides whether
    /// writes are refused.
    fn record(
        &self,
        reports: &mut Reports,
        member: u64,
        index: u64,
        answer: Option<pb::CompareResponse>,
    ) {
        let voters = self.voters();
        if let Some(answer) = answer {
            match <[u8; 16]>::try_from(&answer.whole[..]) {
                Ok(hash) => {
                    let hashes = reports.hashes.entry(index).or_default();
                    hashes.insert(member, u128::from_be_bytes(hash));
                    self.compare_hashes(reports, index, &voters);
                }
                Err(_) if reports.hashes.contains_key(&index) => {
                    reports.missed = Some(reports.missed.unwrap_or(index).min(index));
                }
                Err(_) => {}
            }
            reports.latest.insert(member, answer);
            reports.silent.remove(&member);
        } else if let Some(earlier) = reports.latest.get_mut(&member) {
            earlier.is_low = false;
            reports.silent.insert(member);
        }

        let disks = reports.disks(&voters);
        let diverged = reports.diverged.filter(|(_, found)| found.elapsed() < TIMEOUT);
        let refusal = if let Some((index, _)) = diverged {
            let message = format!(
                "the members' states differ at index {index}, and none has a majority: restore a backup"
            );
            Some(WriteRefusal { reason: RefusalReason::Diverged, message })
        } else {
            refusal_for_full_disks(&disks, self.peers.headers.id)
        };
        *self.peers.followers.disks.lock() = disks;
        self.responder.write_refusal.set(refusal);
    }

    fn compare_hashes(&self, reports: &mut Reports, index: u64, voters: &BTreeSet<u64>) {
        let hashes = &reports.hashes[&index];
        match compare(hashes, voters) {
            HashComparison::Equal => {}
            HashComparison::Minority { majority, minority } => {
                tracing::error!(
                    index,
                    ?minority,
                    "the states of these members differ from that of a majority"
                );
                // Each member compares its hash with the majority's, and fences itself if it
                // differs.
                let whole_majority = majority.to_be_bytes().to_vec().into();
                let request = pb::CompareRequest { whole_majority, ..self.request(index) };
                tokio::spawn(join_all(self.send(&request)));
                if let Some(own) = hashes.get(&self.peers.headers.id) {
                    self.responder.check_hash(index, *own, majority);
                }
                reports.hashes.remove(&index);
            }
            HashComparison::NoMajority => {
                tracing::error!(index, ?hashes, "no state has a majority");
                reports.diverged = Some((index, Instant::now()));
                reports.hashes.remove(&index);
            }
        }

        if reports.hashes.len() > INDEXES_MAX {
            reports.hashes.pop_first();
        }
    }

    fn request(&self, index: u64) -> pb::CompareRequest {
        pb::CompareRequest {
            index,
            refusing: self.responder.write_refusal.announcement(),
            level: self.responder.levels.cluster(),
            logs: self.peers.stored_logs.to_pb(),
            term: self.status.borrow().term,
            ..pb::CompareRequest::default()
        }
    }

    /// Prepares a call to each other member. A call returns the member, the index, and the answer
    /// if one came in time.
    fn send(
        &self,
        request: &pb::CompareRequest,
    ) -> Vec<impl Future<Output = (u64, u64, Option<pb::CompareResponse>)> + use<>> {
        let membership = self.raft.metrics().borrow_watched().membership_config.clone();
        let others =
            membership.membership().nodes().filter(|(id, _)| **id != self.peers.headers.id);
        let calls = others.map(|(&member, address)| {
            let peers = self.peers.clone();
            let client = peers.client(member, &address.peer, Lane::Control).ok();
            let address = address.peer.clone();
            let index = request.index;
            let request =
                pb::CompareRequest { header: peers.headers.to(member), ..request.clone() };

            let call = async move {
                let Ok(answer) = timeout(TIMEOUT, client?.compare(request)).await.ok()? else {
                    // A member that has lost its data, or went back to an old disk, learns from
                    // this where its cluster is.
                    let _ = send_hello(&peers, member, &address, Lane::Control).await;
                    return None;
                };
                let answer = answer.into_inner();
                peers.headers.check(answer.header.as_ref()).is_ok().then_some(answer)
            };
            async move { (member, index, call.await) }
        });
        calls.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_of_all_voters_decides() {
        let check = |hashes: &[(u64, u128)], voters: u64, expected: HashComparison| {
            let hashes: BTreeMap<u64, u128> = hashes.iter().copied().collect();
            assert_eq!(
                compare(&hashes, &(1..=voters).collect()),
                expected,
                "{hashes:?} of {voters}"
            );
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
