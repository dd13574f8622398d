//! The leader's watchdog: it gives way when another member would serve clients better.
//!
//! Heartbeats alone keep followers from electing another leader, so a leader must notice its own
//! faults. Several times a heartbeat, the watchdog takes an [`Observation`], lets the
//! [`HandoverPolicy`] decide, and acts.

use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use raft_membership::MemberId;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::election::handover;
use crate::election::handover_policy::{Action, Decision, HandoverPolicy, Reason, StayReason};
use crate::election::observation::Observation;
use crate::members::view::ClusterView;
use crate::node::context::Context;
use crate::node::metrics::increment;

/// Checks in one heartbeat interval while the leader has entries to commit or to apply.
const BUSY_CHECKS: u32 = 4;

/// Runs until Raft stops.
pub(super) async fn run(context: Context) {
    let Context { raft, peers, .. } = &context;
    let mut server = raft.server_metrics();
    let mut policy = HandoverPolicy::default();
    while let Ok(elected) = server
        .wait_until(|state| {
            state.state == ServerState::Leader && state.membership_config.nodes().count() > 1
        })
        .await
    {
        // Late messages of the last leader would otherwise count as a long silence, and lengthen
        // the next election.
        context.leader_contact.record(elected.vote.leader_id);
        policy.begin_term();

        let deposed = server
            .wait_until(|state| state.state != ServerState::Leader || state.vote != elected.vote);
        tokio::select! {
            biased;
            deposed = deposed => {
                if deposed.is_err() {
                    return;
                }
            }
            () = watch_term(&context, &mut policy) => {}
        }

        peers.pause.set_silent(false);
        peers.followers.lacks_quorum.store(false, Ordering::Relaxed);
        peers.followers.clear();
    }
}

/// Runs until it is dropped, which also ends a hand-over that is under way.
async fn watch_term(context: &Context, policy: &mut HandoverPolicy) {
    let mut watchdog = Watchdog { context, handover: JoinSet::new(), last_stay: None };
    let mut awake = Duration::ZERO;
    let mut last_index = None;
    loop {
        let metrics = context.raft.metrics().borrow_watched().clone();
        let seen = Observation::of(context, &metrics);
        measure_round_trips(context, &seen.cluster);
        let decision = policy.decide(&seen, awake, watchdog.is_handing_over());
        watchdog.publish(&decision, metrics.current_term);
        watchdog.act(decision);

        let is_idle =
            last_index == seen.cluster.last_index && seen.applied.map(|id| id.index) == last_index;
        last_index = seen.cluster.last_index;
        awake = wait_for_next_check(context, is_idle).await;
    }
}

/// Returns for how long this process has run meanwhile. A much longer sleep was a pause.
async fn wait_for_next_check(context: &Context, is_idle: bool) -> Duration {
    let mut interval = context.config.timing.heartbeat;
    if is_idle {
        increment(&context.metrics.heartbeats_at_rest);
    } else {
        interval /= BUSY_CHECKS;
    }
    let begun = Instant::now();
    sleep(interval).await;
    begun.elapsed().min(interval * 2)
}

/// Tells the timeouts the round trip to the nearest quorum, and the longest one.
fn measure_round_trips(context: &Context, view: &ClusterView) {
    let alive = view.other_voters().filter(|voter| view.is_alive(voter));
    let mut round_trips: Vec<Duration> = alive.map(|voter| voter.round_trip).collect();
    // The leader's own.
    round_trips.push(Duration::ZERO);
    round_trips.sort_unstable();

    let longest = view.members.values().map(|member| member.round_trip).max();
    if let Some(quorum) = round_trips.get(view.other_voters().count().div_ceil(2)) {
        context.peers.timeouts.set_round_trips(*quorum, longest.unwrap_or_default());
    }
}

/// Carries out the decisions of one term.
struct Watchdog<'a> {
    context: &'a Context,
    handover: JoinSet<()>,
    /// Only a change of it is logged.
    last_stay: Option<StayReason>,
}

impl Watchdog<'_> {
    fn is_handing_over(&mut self) -> bool {
        while self.handover.try_join_next().is_some() {}
        !self.handover.is_empty()
    }

    /// Tells replication and the operator about the state of the quorum and of the links.
    fn publish(&self, decision: &Decision, term: u64) {
        let Context { peers, metrics, .. } = self.context;
        peers.pause.set_silent(decision.is_silent);
        peers.followers.lacks_quorum.store(decision.quorum.is_lost, Ordering::Relaxed);

        if decision.quorum.is_new_lapse {
            increment(&metrics.lease_lapses);
            tracing::warn!(term, "no quorum has answered within the lease");
        }
        if !decision.locked_out.is_empty() {
            let members: Vec<u64> = decision.locked_out.iter().map(|id| id.get()).collect();
            let address = peers.addresses.own();
            let advice = format!(
                "the members {members:?} cannot connect to this leader: open {address} to them"
            );
            peers.log_refusal(self.context.id(), &advice);
        }
    }

    fn act(&mut self, decision: Decision) {
        if decision.is_failing {
            self.context.peers.pause.decline_leadership();
        }
        match decision.action {
            Action::Stay(reason) => {
                if self.last_stay.replace(reason) != Some(reason) {
                    tracing::debug!(?reason, "staying leader");
                }
            }
            Action::Transfer { to, reason } => {
                log_handover(reason, Some(to));
                let raft = self.context.raft.clone();
                self.handover
                    .spawn(async move { drop(raft.trigger().transfer_leader(to.get()).await) });
            }
            Action::TransferWithoutCatchUp { same_side, reason } => {
                log_handover(reason, None);
                let context = self.context.clone();
                self.handover.spawn(async move {
                    if handover::across(&context, &same_side).await.is_none() {
                        tracing::debug!(
                            ?same_side,
                            "no hand-over: no up-to-date voter beyond the bad link has accepted in time"
                        );
                    }
                });
            }
            Action::PauseForElection => {
                tracing::warn!("no quorum gets this leader's entries: pausing for an election");
            }
        }
    }
}

fn log_handover(reason: Reason, to: Option<MemberId>) {
    let to = to.map(MemberId::get);
    let why = match reason {
        Reason::StuckDisk => "the disk is stuck",
        Reason::FullDisk => "the disk is nearly full",
        Reason::FullFollowers => "too few of its followers have room on their disks",
        Reason::DamagedDisk => "the disk is damaged",
        Reason::Unreachable => "another master would serve more voters",
        Reason::FlappingLinks => "links to a majority keep failing",
        Reason::StalledReplication => "no quorum gets this leader's entries",
        Reason::LowerPriority => {
            return tracing::info!(to, "handing leadership to a master with a higher priority");
        }
    };
    tracing::warn!(to, "{why}: handing leadership over");
}
