//! The leader's watchdog: it gives way when another member would serve clients better.
//!
//! Heartbeats alone keep followers from electing another leader. So a leader must notice by itself
//! that it has no quorum, that its disk is stuck, that its entries reach nobody, that its links
//! keep failing, or that followers cannot connect to it. Slowness that all members share is no
//! reason.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::ServerState;
use openraft::alias::InstantOf;
use openraft::async_runtime::watch::WatchReceiver;
use raft_state::store::MemberKind;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::context::Context;
use crate::election::reach::Reach;
use crate::election::stall_timer::StallTimer;
use crate::election::successor::{HandoverAttempts, choose_successor_except, hand_across, matched};
use crate::metrics::increment;
use crate::peer::followers::{Follower, GAP_MEMORY};
use crate::types::{LogId, RaftMetrics, TypeConfig};

/// A preferred member leads after it has kept up for this long, so that one that keeps crashing
/// does not.
const PREFERRED_AFTER: Duration = Duration::from_secs(5);

/// A full link drops packets, and TCP then backs off. Entries may stand still this many times as
/// long as on an empty one.
const BULK_PATIENCE: u32 = 8;

/// The other voters.
type Voters = BTreeMap<u64, Follower>;

/// Watches one term. Stalls count only the time in which this process ran.
#[derive(Default)]
struct Watchdog {
    /// How long this process has run since the last check.
    awake: Duration,
    quorum: StallTimer<Option<InstantOf<TypeConfig>>>,
    has_lapsed: bool,
    /// When the last two lapses were seen.
    lapses: [Option<Instant>; 2],
    write: StallTimer<Option<u64>>,
    apply: StallTimer<Option<LogId>>,
    /// The commit index, and the bytes that the voters behind it have received.
    replication: StallTimer<(Option<LogId>, u64)>,
    preferred: StallTimer<Option<u64>>,
    /// For how long some voter has been unable to connect to this leader, and some voter would have
    /// served more.
    lockout: StallTimer<()>,
    outreached: StallTimer<()>,
    /// Until when the leader pauses for an election, unless the commit index moves.
    pause: Option<(Instant, Option<LogId>)>,
    /// Whether a hand-over was tried for the current stall of replication.
    has_tried: bool,
    handover: JoinSet<()>,
    /// A successor gets its chance before the next attempt.
    next_attempt: Option<Instant>,
}

/// Runs until Raft stops.
pub(super) async fn run(context: Context) {
    let Context { raft, peers, config, .. } = &context;
    let mut server = raft.server_metrics();
    // Flapping links have an allowance of their own.
    let mut attempts = Default::default();
    while let Ok(elected) = server
        .wait_until(|now| {
            now.state == ServerState::Leader && now.membership_config.nodes().count() > 1
        })
        .await
    {
        // Late messages of the last leader would otherwise count as a long silence, and lengthen
        // the next election.
        context.leader_contact.record(elected.vote.leader_id);
        let mut watchdog = Watchdog::default();
        let mut last_index = None;
        let watch = async {
            loop {
                let now = raft.metrics().borrow_watched().clone();
                watchdog.check(&context, &now, &mut attempts);
                let is_idle = last_index == now.last_log_index
                    && now.last_applied.map(|id| id.index) == last_index;
                last_index = now.last_log_index;
                if is_idle {
                    increment(&context.metrics.heartbeats_at_rest);
                }
                let interval =
                    if is_idle { config.timing.heartbeat } else { config.timing.heartbeat / 4 };
                let begun = Instant::now();
                sleep(interval).await;
                watchdog.awake = begun.elapsed().min(interval * 2);
            }
        };
        tokio::select! {
            biased;
            over = server.wait_until(|now| now.state != ServerState::Leader || now.vote != elected.vote) => {
                if over.is_err() {
                    return;
                }
            }
            () = watch => {}
        }
        peers.pause.set_silent(false);
        peers.followers.lacks_quorum.store(false, Ordering::Relaxed);
        peers.followers.clear();
    }
}

impl Watchdog {
    fn check(
        &mut self,
        context: &Context,
        now: &RaftMetrics,
        attempts: &mut [HandoverAttempts; 2],
    ) {
        let Context { peers, raft, .. } = context;
        let others = now.membership_config.voter_ids().filter(|id| *id != now.id);
        let voters: Voters = others.map(|id| (id, peers.followers.get(id))).collect();
        measure_round_trips(context, now, &voters);
        let has_quorum = self.check_quorum(context, now, &voters);
        let faster_disk = self.faster_disk(context, now, &voters);
        let is_stalled = self.is_replication_stalled(context, now, &voters);
        let reach = reach(context, now, &voters);
        let reachable = self.more_reachable(context, now, &reach);
        let preferred = self.preferred(context, now, &voters, &reach);
        while self.handover.try_join_next().is_some() {}
        if !has_quorum || !self.handover.is_empty() || self.next_attempt > Some(Instant::now()) {
            return;
        }
        // Lost packets also leave gaps, but seldom on most links at once.
        let keeps_lapsing = self.lapses[1].is_some_and(|seen| seen.elapsed() < GAP_MEMORY);
        let flapping = if keeps_lapsing && !peers.followers.is_sending_bulk() {
            near_side(&voters)
        } else {
            None
        };
        let attempts = &mut attempts[usize::from(flapping.is_some())];
        let is_failing =
            faster_disk.is_some() || reachable.is_some() || is_stalled || flapping.is_some();
        if !(is_failing || preferred.is_some())
            || (faster_disk.is_none() && !attempts.begin(Instant::now()))
        {
            return;
        }
        self.next_attempt = Some(Instant::now() + peers.timeouts.round(0));
        if is_failing {
            peers.pause.decline_leadership();
        }
        if let Some(to) = faster_disk.or(reachable).or(preferred) {
            match (faster_disk, reachable) {
                (Some(_), _) => tracing::warn!(to, "the disk is stuck: handing leadership over"),
                (_, Some(_)) => tracing::warn!(
                    to,
                    "another master would serve more voters: handing leadership over"
                ),
                _ => tracing::info!(to, "handing leadership to a master with a higher priority"),
            }
            let raft = raft.clone();
            self.handover.spawn(async move { drop(raft.trigger().transfer_leader(to).await) });
        } else if let Some(near) = flapping {
            self.hand_across(context, near, "links to a majority keep failing");
        } else if !std::mem::replace(&mut self.has_tried, true) {
            let reached = voters.into_keys().filter(|id| matched(now, *id) > now.local_committed);
            self.hand_across(context, reached.collect(), "no quorum gets this leader's entries");
        } else {
            tracing::warn!("no quorum gets this leader's entries: pausing for an election");
            let until = Instant::now() + election_pause(context);
            self.pause = Some((until, now.local_committed));
            self.next_attempt = Some(until + peers.timeouts.election());
        }
    }

    fn hand_across(&mut self, context: &Context, near: BTreeSet<u64>, why: &'static str) {
        tracing::warn!("{why}: handing leadership over");
        let Context { raft, peers, .. } = context.clone();
        self.handover.spawn(async move {
            hand_across(&raft, &peers, &near).await;
        });
    }

    /// Returns whether a quorum answers. A leader without one falls silent, because it would keep
    /// the members that it reaches from voting. It calls again after each pause: its log may be the
    /// only one that can win.
    fn check_quorum(&mut self, context: &Context, now: &RaftMetrics, voters: &Voters) -> bool {
        let timeouts = &context.peers.timeouts;
        let silent =
            self.quorum.update(now.last_quorum_acked.map(|at| *at), !voters.is_empty(), self.awake);
        // A single lapse has no effect. It is counted as an early sign of a bad link.
        let age = now.last_quorum_acked.map(|at| openraft::Instant::elapsed(&*at));
        let has_lapsed =
            !silent.is_zero() && age >= Some(timeouts.election() / 2 + timeouts.round_trip() * 2);
        if has_lapsed && !self.has_lapsed {
            increment(&context.metrics.lease_lapses);
            tracing::warn!(term = now.current_term, "no quorum has answered within the lease");
        }
        // While the others have no quorum without this member, one lost packet is a lapse, and no
        // successor would do better.
        let alive = voters.values().filter(|voter| voter.has_answered_within(GAP_MEMORY)).count();
        if alive * 2 <= voters.len() + 1 {
            self.lapses = [None; 2];
        } else if has_lapsed {
            self.lapses = [Some(Instant::now()), self.lapses[usize::from(self.has_lapsed)]];
        }
        self.has_lapsed = has_lapsed;
        // Followers of a new leader may have to save their vote and truncate their logs before they
        // answer.
        let patience =
            timeouts.election() + if is_new(now) { timeouts.round(0) } else { Duration::ZERO };
        let pause = election_pause(context);
        let cycle = pause + timeouts.lease();
        let overdue = silent.checked_sub(patience);
        self.pause.take_if(|(until, committed)| {
            *until <= Instant::now() || *committed < now.local_committed
        });
        let is_pausing =
            overdue.is_some_and(|overdue| overdue.as_nanos() % cycle.as_nanos() < pause.as_nanos());
        context.peers.pause.set_silent(is_pausing || self.pause.is_some());
        context.peers.followers.lacks_quorum.store(overdue.is_some(), Ordering::Relaxed);
        overdue.is_none()
    }

    /// The best successor, if this member's disk is stuck and those of a quorum are not.
    fn faster_disk(
        &mut self,
        context: &Context,
        now: &RaftMetrics,
        voters: &Voters,
    ) -> Option<u64> {
        let timeouts = &context.peers.timeouts;
        let oldest = timeouts.writes.oldest();
        let write = self.write.update(oldest, oldest.is_some(), self.awake);
        let stuck = write.max(self.apply.update(
            now.last_applied,
            now.last_applied < now.local_committed,
            self.awake,
        ));
        if stuck < timeouts.timing.fsync_stall {
            return None;
        }
        let is_slow = |id: u64, voter: &Follower| {
            let sync_us =
                voter.report.writing_us.max(voter.report.timing.map(|timing| timing.sync_us));
            Duration::from_micros(sync_us.unwrap_or(0)) * 4 > stuck
                || !voter.has_answered_within(timeouts.election())
                || (!write.is_zero() && matched(now, id) <= matched(now, now.id))
        };
        let slow: BTreeSet<u64> =
            voters.iter().filter(|(id, voter)| is_slow(**id, voter)).map(|(id, _)| *id).collect();
        if voters.len() - slow.len() > slow.len() + 1 {
            choose_successor_except(now, &slow)
        } else {
            None
        }
    }

    /// Whether the next entry to commit is neither arriving anywhere nor being written.
    fn is_replication_stalled(
        &mut self,
        context: &Context,
        now: &RaftMetrics,
        voters: &Voters,
    ) -> bool {
        let peers = &context.peers;
        let behind = || {
            voters
                .iter()
                .filter(|(id, _)| matched(now, **id) <= now.local_committed)
                .map(|(_, voter)| voter)
        };
        let is_writing = peers.timeouts.writes.oldest().is_some()
            || peers.followers.is_sending_snapshot()
            || behind().any(|it| {
                it.report.writing_us.is_some() && it.has_answered_within(peers.timeouts.election())
            });
        let is_waiting = now.local_committed.map(|id| id.index) < now.last_log_index && !is_writing;
        let received = behind().map(|voter| voter.report.received_bytes).sum();
        let stalled =
            self.replication.update((now.local_committed, received), is_waiting, self.awake);
        self.has_tried &= !stalled.is_zero();
        let times = if peers.followers.is_sending_bulk() {
            BULK_PATIENCE
        } else {
            1 + u32::from(is_new(now))
        };
        // TCP repeats a lost last packet twice within this time.
        let delay_us = behind().map(|voter| voter.report.scheduling_delay_us).max().unwrap_or(0);
        stalled
            >= (peers.timeouts.election() * 3 / 2
                + peers.timeouts.round_trip() * 3
                + Duration::from_micros(delay_us))
                * times
    }

    /// The best successor, if voters cannot connect to this leader, for longer than it takes to
    /// replace a connection.
    fn more_reachable(
        &mut self,
        context: &Context,
        now: &RaftMetrics,
        reach: &Reach<'_>,
    ) -> Option<u64> {
        let peers = &context.peers;
        let patience = peers.timeouts.lease() + peers.timeouts.retransmission();
        let locked_out = reach.locked_out(now.id);
        if self.lockout.update((), !locked_out.is_empty(), self.awake) >= patience {
            let address = peers.addresses.own();
            peers.log_refusal(
                now.id,
                &format!("the members {locked_out:?} cannot connect to this leader: open {address} to them"),
            );
        }

        let better = || reach.better_than(now.id).filter(|id| is_master(now, *id));
        if self.outreached.update((), better().next().is_some(), self.awake) < patience {
            return None;
        }
        better()
            .filter(|id| matched(now, *id) >= now.local_committed)
            .max_by_key(|id| (reach.of(*id), matched(now, *id)))
    }

    /// The voter with the highest priority above this member's, once it has kept up for
    /// [`PREFERRED_AFTER`].
    fn preferred(
        &mut self,
        context: &Context,
        now: &RaftMetrics,
        voters: &Voters,
        reach: &Reach<'_>,
    ) -> Option<u64> {
        let config = &context.config;
        let fit = voters.iter().filter(|(id, voter)| {
            voter.report.may_lead
                && voter.has_answered_within(config.autopilot.fresh)
                && Duration::from_micros(voter.report.writing_us.unwrap_or(0))
                    < config.timing.fsync_stall
                && matched(now, **id).map(|it| it.index + config.autopilot.lag_entries)
                    >= now.last_log_index
                && is_master(now, **id)
                && reach.of(**id) >= reach.of(now.id)
        });
        let best =
            fit.filter_map(|(id, voter)| Some((voter.report.timing?.leader_priority, *id))).max();
        let best = best
            .filter(|(priority, _)| *priority > config.timing.leader_priority)
            .map(|(_, id)| id);
        if self.preferred.update(best, best.is_some(), self.awake) >= PREFERRED_AFTER {
            best
        } else {
            None
        }
    }
}

fn reach<'a>(context: &Context, now: &RaftMetrics, voters: &'a Voters) -> Reach<'a> {
    let answering = voters.iter().filter(|(_, voter)| {
        voter.has_answered_within(context.peers.timeouts.election() + voter.round_trip() * 2)
    });
    let reports = answering.map(|(id, voter)| (*id, &voter.report.unreached[..]));
    Reach { unreached: reports.chain([(now.id, &[][..])]).collect(), voters: voters.len() + 1 }
}

fn is_master(now: &RaftMetrics, id: u64) -> bool {
    now.membership_config.get_node(&id).is_some_and(|node| node.kind == MemberKind::Master)
}

fn measure_round_trips(context: &Context, now: &RaftMetrics, voters: &Voters) {
    let peers = &context.peers;
    let alive =
        voters.values().filter(|voter| voter.has_answered_within(context.config.autopilot.fresh));
    let mut round_trips: Vec<Duration> =
        alive.map(Follower::round_trip).chain([Duration::ZERO]).collect();
    round_trips.sort_unstable();
    let longest =
        now.membership_config.nodes().map(|(id, _)| peers.followers.get(*id).round_trip()).max();
    if let Some(quorum) = round_trips.get(voters.len().div_ceil(2)) {
        peers.timeouts.set_round_trips(*quorum, longest.unwrap_or_default());
    }
}

/// Whether this leader has yet to commit an entry.
fn is_new(now: &RaftMetrics) -> bool {
    now.local_committed.is_none_or(|last| last.leader_id.term < now.current_term)
}

/// How long the others need to notice a silent leader and elect another.
fn election_pause(context: &Context) -> Duration {
    context.peers.timeouts.election() * 2
}

/// The voters without gaps, when a majority has had gaps and one of them two. Each gap may be too
/// short for an election, but a request to a follower needs several connections, and TCP may repeat
/// its packets into the next gap.
fn near_side(voters: &Voters) -> Option<BTreeSet<u64>> {
    let near: BTreeSet<u64> =
        voters.iter().filter(|(_, voter)| voter.gaps() == 0).map(|(id, _)| *id).collect();
    let is_repeated = voters.values().any(|voter| voter.gaps() > 1);
    (is_repeated && voters.len() - near.len() > near.len() + 1).then_some(near)
}
