//! Watchdog: takes leadership from a leader that commits nothing, though its heartbeats are answered.
//!
//! A leader whose disk is stuck goes on sending heartbeats, and so keeps its followers while nothing commits. So does a
//! leader on a network that comes and goes: enough heartbeats get through, while each lost entry waits for TCP to send
//! it again. The watchdog hands leadership to another member, or makes the leader pause so that the others can elect
//! one.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use raft_state::store::StoreStatus;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::config::Timing;
use crate::election::failure_detector;
use crate::election::stall_timer::StallTimer;
use crate::election::successor::{HandoverAttempts, choose_successor, hand_across};
use crate::exit::Exit;
use crate::log::pending_writes::PendingWrites;
use crate::peer::connections::Peers;
use crate::raft::Raft;
use crate::types::{LogId, RaftMetrics};

/// What the watchdog reads at a time, as indexes of the log.
#[derive(Clone, Copy, Default)]
struct Sample {
    /// Whether this member leads, with a quorum or without: nobody else is to blame for what is not committed.
    is_leader: bool,
    /// The oldest write that the disk has not finished, by its ticket.
    oldest_write: Option<u64>,
    applied: Option<u64>,
    committed: Option<u64>,
    last: Option<u64>,
}

/// How long a member has been waiting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Stall {
    /// For its disk: a write does not end, or no entry is applied although there are some to apply.
    disk: Duration,
    /// For a quorum: no entry is committed although there are some to commit.
    quorum: Duration,
}

/// Counts stalls only while this process was awake. One that was stopped, or whose machine was, finds its writes late
/// when it goes on, and its disk is not to blame.
struct StallDetector {
    interval: Duration,
    last: Instant,
    write: StallTimer<Option<u64>>,
    apply: StallTimer<Option<u64>>,
    commit: StallTimer<Option<u64>>,
}

impl StallDetector {
    fn new(interval: Duration, now: Instant) -> Self {
        let (write, apply, commit) = (StallTimer::default(), StallTimer::default(), StallTimer::default());
        Self { interval, last: now, write, apply, commit }
    }

    fn update(&mut self, now: Instant, sample: Sample) -> Stall {
        let awake = now.saturating_duration_since(self.last).min(self.interval * 2);
        self.last = now;
        let write = self.write.update(sample.oldest_write, sample.oldest_write.is_some(), awake);
        let apply = self.apply.update(sample.applied, sample.applied < sample.committed, awake);
        let quorum = self.commit.update(sample.committed, sample.is_leader && sample.committed < sample.last, awake);
        Stall { disk: write.max(apply), quorum }
    }
}

/// In election timeouts: a leader that commits nothing for so long, though a quorum answers it, must give way.
/// Followers wait as long for a silent leader, and to clients it is the same.
const UNCOMMITTED_MAX: u32 = 2;
/// In stalls: a leader whose disk hangs for so long ends its process, whatever the others have.
const HANGING_MAX: u32 = 10;

/// Watches the progress of a leader: writes of its log, what it applies, and what a quorum commits.
pub(crate) struct Watchdog {
    pub(crate) raft: Raft,
    pub(crate) peers: Arc<Peers>,
    pub(crate) pending_writes: Arc<PendingWrites>,
    pub(crate) status: watch::Receiver<StoreStatus>,
    pub(crate) timing: Timing,
    /// Set to make the leader pause for one election.
    pub(crate) pause_request: Arc<AtomicBool>,
    pub(crate) exit: Exit,
}

impl Watchdog {
    /// Runs for as long as the member does.
    ///
    /// A leader that was deposed while its disk is stuck cannot even save the new term, and its Raft core still says
    /// that it leads. Its published status does not, for no quorum answers it. It harms nobody, and goes on when its
    /// disk does.
    pub(crate) async fn run(self) {
        let (stall_max, uncommitted_max) = (self.timing.fsync_stall, self.timing.election_max * UNCOMMITTED_MAX);
        let mut metrics = self.raft.metrics();
        let interval = (stall_max / 10).min(uncommitted_max / 6).max(Duration::from_millis(5));
        let mut ticks = tokio::time::interval(interval);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut detector = StallDetector::new(interval, Instant::now());
        // The successor gets its chance before the next attempt, and so does this leader's quorum after a pause.
        let mut next_attempt = Instant::now();
        let (mut attempts, mut has_transferred) = (HandoverAttempts::default(), false);
        loop {
            ticks.tick().await;
            if !self.has_work(&metrics.borrow_watched()) {
                if metrics.wait_until(|now| self.has_work(now)).await.is_err() {
                    return;
                }
                detector = StallDetector::new(interval, Instant::now());
            }
            let now = metrics.borrow_watched().clone();
            let index = |id: Option<LogId>| id.map(|id| id.index);
            // Not the published status: on a network that comes and goes the lease lapses each time, while the entries
            // wait on.
            let is_leader = now.state == ServerState::Leader;
            let sample = Sample {
                is_leader,
                oldest_write: self.pending_writes.oldest(),
                applied: index(now.last_applied),
                committed: index(now.local_committed),
                last: now.last_log_index,
            };
            let stall = detector.update(Instant::now(), sample);
            // Each stall of commits begins with a transfer, which costs the least.
            has_transferred &= !stall.quorum.is_zero();
            // The only voter has nobody to give way to, and a restart would wait for the same disk.
            let is_alone = now.membership_config.voter_ids().all(|id| id == now.id);
            if !is_leader || is_alone || !self.status.borrow().leads {
                continue;
            }
            // Where the disks of the others are as slow, another leader would not do better.
            let is_stuck = stall.disk >= stall_max && is_behind(&now);
            if is_stuck && stall.disk > stall_max * 3 || stall.disk > stall_max * HANGING_MAX {
                let stuck_ms = stall.disk.as_millis();
                self.exit.now(&format!("the disk has not finished a write for {stuck_ms} ms, and nobody takes over"));
                return;
            }
            if Instant::now() < next_attempt {
                continue;
            }
            // A new leader may first have to send snapshots to members that it needs for a quorum.
            let is_new = now.local_committed.is_none_or(|last| last.leader_id.term < now.current_term);
            let quorum_max = if is_new { uncommitted_max * 2 } else { uncommitted_max };
            // When this member's disk is slow too, all may be, and any leader would wait for the disks of a quorum.
            let is_uncommitted =
                stall.quorum >= quorum_max && stall.disk * 2 < stall.quorum && !self.waits_for_disks(&now);
            if is_stuck {
                next_attempt = Instant::now() + stall_max / 2;
                let Some(to) = choose_successor(&now) else { continue };
                tracing::warn!(to, waiting_ms = stall.disk.as_millis(), "the disk is stuck: handing leadership over");
                if self.raft.trigger().transfer_leader(to).await.is_err() {
                    return;
                }
            } else if is_uncommitted && attempts.begin(Instant::now()) {
                let may_transfer = !std::mem::replace(&mut has_transferred, true);
                next_attempt = self.give_way(&now, stall.quorum, may_transfer).await + uncommitted_max;
            }
        }
    }

    /// Hands leadership to a member that this leader's entries do not reach, or else pauses. Returns when that is over.
    async fn give_way(&self, now: &RaftMetrics, waiting: Duration, may_transfer: bool) -> Instant {
        let waiting_ms = waiting.as_millis();
        if may_transfer
            && let Some(to) =
                hand_across(&self.raft, &self.peers, &reached(now), self.timing.election_max * UNCOMMITTED_MAX).await
        {
            tracing::warn!(to, waiting_ms, "no quorum gets this leader's entries: handing leadership over");
            return Instant::now();
        }
        if self.raft.metrics().borrow_watched().local_committed > now.local_committed {
            return Instant::now();
        }
        tracing::warn!(waiting_ms, "no quorum gets this leader's entries: pausing for an election");
        self.pause_request.store(true, Ordering::Relaxed);
        Instant::now() + failure_detector::election_pause(&self.timing)
    }

    /// Whether this member leads, and has entries to write, commit or apply. Nothing else can stall.
    fn has_work(&self, now: &RaftMetrics) -> bool {
        let is_applied = now.last_applied.map(|id| id.index) >= now.last_log_index;
        now.state == ServerState::Leader && (!is_applied || self.pending_writes.oldest().is_some())
    }

    /// Whether a quorum has received the next entry to be committed, and is writing it.
    fn waits_for_disks(&self, now: &RaftMetrics) -> bool {
        let next = now.local_committed.map_or(0, |id| id.index + 1);
        let voters = now.membership_config.membership().get_joint_config();
        self.peers.acks.is_received_by_quorum(next, now.vote.leader_id, now.id, voters)
    }
}

/// Whether another member has entries on its disk that this one has not, or a quorum has entries that are not applied
/// here.
fn is_behind(now: &RaftMetrics) -> bool {
    let matched = |id: &u64| now.replication.as_ref()?.get(id).copied().flatten().map(|matched| matched.index);
    let own = matched(&now.id);
    let others = now.membership_config.voter_ids().filter(|id| *id != now.id);
    now.last_applied < now.local_committed || others.map(|id| matched(&id)).any(|other| other > own)
}

/// The members that have entries which no quorum has. They are likely to be on this member's side of a partition.
fn reached(now: &RaftMetrics) -> BTreeSet<u64> {
    let replication = now.replication.iter().flatten();
    replication.filter(|(_, matched)| **matched > now.local_committed).map(|(id, _)| *id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The stalls of disk and quorum, ms, after samples at these moments, ms. The interval is 100 ms.
    fn stall(samples: &[(u64, Sample)]) -> (u64, u64) {
        let begun = Instant::now();
        let mut detector = StallDetector::new(Duration::from_millis(100), begun);
        let update = |(at, sample): &(u64, Sample)| detector.update(begun + Duration::from_millis(*at), *sample);
        let stall = samples.iter().map(update).last().unwrap_or_default();
        (stall.disk.as_millis() as u64, stall.quorum.as_millis() as u64)
    }

    /// The stall of the disk, by (moment, oldest write, applied), of 9 committed entries.
    fn disk(samples: &[(u64, Option<u64>, u64)]) -> u64 {
        let sample = |(at, oldest_write, applied): &(u64, Option<u64>, u64)| {
            let (oldest_write, applied) = (*oldest_write, Some(*applied));
            (*at, Sample { is_leader: true, oldest_write, applied, committed: Some(9), last: Some(9) })
        };
        stall(&samples.iter().map(sample).collect::<Vec<_>>()).0
    }

    /// The stall of the quorum, by (moment, committed, last).
    fn quorum(samples: &[(u64, u64, u64)]) -> u64 {
        quorum_of_leader_since(0, samples)
    }

    /// The same for a member that leads from a moment on.
    fn quorum_of_leader_since(since: u64, samples: &[(u64, u64, u64)]) -> u64 {
        let sample = |(at, committed, last): &(u64, u64, u64)| {
            let (is_leader, committed, last) = (*at >= since, Some(*committed), Some(*last));
            (*at, Sample { is_leader, oldest_write: None, applied: committed, committed, last })
        };
        stall(&samples.iter().map(sample).collect::<Vec<_>>()).1
    }

    #[test]
    fn the_disk_stalls_while_one_write_or_apply_does_not_move() {
        assert_eq!(disk(&[(100, Some(1), 9), (200, Some(1), 9), (300, Some(1), 9)]), 200);
        assert_eq!(disk(&[(100, Some(1), 9), (200, Some(1), 9), (300, Some(2), 9)]), 0, "another write");
        assert_eq!(disk(&[(100, Some(1), 9), (200, None, 9), (300, None, 9)]), 0, "no write");
        assert_eq!(disk(&[(100, None, 3), (200, None, 3), (300, None, 3)]), 200, "nothing is applied");
        assert_eq!(disk(&[(100, None, 3), (200, None, 3), (300, None, 4)]), 0, "an entry is applied");
        assert_eq!(disk(&[(100, None, 9), (200, None, 9), (300, None, 9)]), 0, "all is applied");
    }

    #[test]
    fn the_quorum_stalls_while_no_entry_is_committed() {
        assert_eq!(quorum(&[(100, 3, 5), (200, 3, 5), (300, 3, 8)]), 200);
        assert_eq!(quorum(&[(100, 3, 5), (200, 3, 5), (300, 4, 8)]), 0, "an entry is committed");
        assert_eq!(quorum(&[(100, 5, 5), (200, 5, 5), (300, 5, 5)]), 0, "all is committed");
        assert_eq!(quorum(&[(100, 3, 5), (200, 3, 5), (300, 5, 5)]), 0, "all is committed in the end");
        let stall = quorum_of_leader_since(300, &[(100, 3, 5), (200, 3, 5), (300, 3, 6)]);
        assert_eq!(stall, 0, "before it led");
        let stall = quorum_of_leader_since(200, &[(100, 3, 5), (200, 3, 6), (300, 3, 6)]);
        assert_eq!(stall, 100, "since it leads");
    }

    #[test]
    fn a_stall_does_not_count_time_in_which_the_process_was_stopped() {
        assert_eq!(disk(&[(100, Some(1), 9), (200, Some(1), 9), (3300, Some(1), 9)]), 300);
        assert_eq!(disk(&[(100, None, 3), (200, None, 3), (3300, None, 3)]), 300);
        assert_eq!(quorum(&[(100, 3, 5), (200, 3, 5), (3300, 3, 5)]), 300);
    }
}
