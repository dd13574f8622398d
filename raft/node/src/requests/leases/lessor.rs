//! The lessor: tracks the deadlines of leases while this member leads, and forwards requests to the
//! leader while it does not.

use std::sync::Weak;
use std::time::Duration;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use openraft::async_runtime::watch::WatchReceiver;
use planted_bugs::planted;
use raft_proto::peer as pb;
use raft_state::store::{LEASE_MARGIN, LeaseTime, Store};
use raft_state::{Command, Lease, Outcome};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::election::timeouts::CALL_TIMEOUT;
use crate::node::context::Context;
use crate::peer::connections::Lane;
use crate::peer::convert;
use crate::raft::types::Vote;
use crate::requests::leases::bulk;
use crate::requests::leases::deadlines::{Deadlines, GRACE, LeaseState};
use crate::requests::leases::replication::{self, DeadlineCopy, DeadlineTable, Replicator};
use crate::requests::leases::request::LeaseRequest;
use crate::requests::read::read_index::ReadIndexQueue;

/// How long until a failed request is tried again, unless something changes first.
const RETRY_AFTER: Duration = Duration::from_millis(10);
/// Limit for a proposal, which may queue behind large values on a narrow link.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(30);
/// How often the voters learn the leader's clock. A change of leader adds up to this much to a
/// lease.
const PUBLISH_EVERY: Duration = Duration::from_millis(250);
/// The margin of a renewal, in round trips. A renewal through a follower takes up to four: one of
/// its own, two for its confirmation, and one for the confirmation of the batch before it.
const MARGIN_ROUND_TRIPS: u32 = 5;
/// How many expiries share a proposal.
const EXPIRIES_MAX: usize = 1000;
/// How many ids share a message to the leader.
const MESSAGE_IDS_MAX: usize = 4096;

/// Answers requests about leases, and proposes their expiry.
pub(crate) struct Lessor {
    /// Names this run of the member in the lease epochs that it opens.
    pub(crate) boot_id: u64,
    /// This member's store, through which the lessor proposes. The lessor ends when it is dropped.
    pub(crate) store: Weak<dyn Store>,
    pub(crate) context: Context,
    /// This member's copy of the deadlines that a leader last published.
    pub(crate) copy: DeadlineCopy,
    pub(crate) read_index: ReadIndexQueue,
    pub(crate) requests: mpsc::UnboundedReceiver<LeaseRequest>,
}

/// The period in which one leader tracks the deadlines. The replicated state numbers the epochs.
struct LeaseEpoch {
    number: u64,
    vote: Vote,
    begun: Instant,
    deadlines: Deadlines,
    /// The leases in the state at the last [`LeaseEpoch::update`].
    known: OrdMap<i64, Lease>,
    /// The deadlines in the form that is replicated to the voters.
    table: DeadlineTable,
    /// When `table` was last sent to the voters.
    published: Option<Instant>,
    replicator: Replicator,
    /// Receives the ids of leases whose proposed expiry has committed or failed.
    settled: mpsc::UnboundedSender<Vec<i64>>,
}

impl Lessor {
    pub(crate) async fn run(mut self) {
        let mut waiting = Vec::new();
        while self.store.strong_count() > 0 {
            let mut status = self.context.status.clone();
            let leading_term = status.borrow().leads.then(|| self.context.leader.borrow().term);
            let is_running = match leading_term {
                None => self.follow(&mut waiting).await,
                Some(term) => tokio::select! {
                    biased;
                    lost = status.wait_for(|status| !status.leads || status.term > term) => lost.is_ok(),
                    is_running = self.lead(&mut waiting) => is_running,
                },
            };
            if !is_running {
                return;
            }
        }
    }

    /// Serves one lease epoch as the leader. Returns false when this member stops.
    async fn lead(&mut self, waiting: &mut Vec<LeaseRequest>) -> bool {
        let (settled, mut settlements) = mpsc::unbounded_channel();
        let vote = self.context.raft.metrics().borrow_watched().vote;
        let Some(number) = self.open_epoch().await else {
            // The caller tries again, but not at once: this member may be losing leadership.
            let waited = tokio::time::timeout(RETRY_AFTER, self.context.status.changed()).await;
            let is_stopping = matches!(waited, Ok(Err(_)));
            return !is_stopping;
        };

        // Take over the deadlines of the previous epoch.
        let own = self.copy.get();
        let inherited = if self.context.reader.snapshot().leases().is_empty() {
            None
        } else {
            let recovered = replication::recover(&self.context, vote, number - 1, own).await;
            if recovered.is_none() {
                tracing::debug!("all leases get their full TTL: no quorum has the last deadlines");
            }
            recovered
        };
        let mut epoch = LeaseEpoch {
            number,
            vote,
            begun: Instant::now(),
            deadlines: Deadlines::default(),
            known: OrdMap::new(),
            table: DeadlineTable::default(),
            published: None,
            replicator: Replicator::default(),
            settled,
        };
        if planted!(LeaseEndedByNewLeader) {
            // As if it had kept the time while another member led, and had missed all renewals.
            let earlier =
                Instant::now().checked_sub(Duration::from_secs(3)).unwrap_or_else(Instant::now);
            epoch.update(self.context.reader.snapshot().leases(), earlier);
        }
        let leases = self.context.reader.snapshot().leases().clone();
        let counted_from = Instant::now() + self.margin().saturating_sub(LEASE_MARGIN);
        let mut epoch = bulk::run(leases.len(), move || {
            epoch.update(&leases, counted_from);
            epoch.inherit(&inherited.unwrap_or_default());
            epoch
        })
        .await;

        self.serve(&mut epoch, &mut settlements, waiting).await
    }

    /// Expires leases, publishes their deadlines and answers requests until the epoch is over.
    /// Returns false when this member stops.
    async fn serve(
        &mut self,
        epoch: &mut LeaseEpoch,
        settlements: &mut mpsc::UnboundedReceiver<Vec<i64>>,
        waiting: &mut Vec<LeaseRequest>,
    ) -> bool {
        // No holder could renew while the deadlines were rebuilt.
        let first_expiry =
            if epoch.begun.elapsed() > LEASE_MARGIN { Instant::now() + GRACE } else { epoch.begun };

        loop {
            if self.is_over(epoch) {
                return true;
            }
            epoch.update(self.context.reader.snapshot().leases(), Instant::now());
            if first_expiry <= Instant::now() {
                self.propose_expiries(epoch);
            }
            if epoch.publish_at().is_some_and(|at| at <= Instant::now()) {
                self.publish(epoch);
            }
            self.answer(epoch, waiting).await;

            let retry = (!waiting.is_empty()).then(|| Instant::now() + RETRY_AFTER);
            let expiry = epoch.deadlines.next().map(|at| at.max(first_expiry));
            let next = expiry.into_iter().chain(retry).chain(epoch.publish_at()).min();
            tokio::select! {
                // In this order, so that requests, of which there may always be some, do not delay
                // the rest.
                biased;
                Some(ids) = settlements.recv() => {
                    // Expired leases are gone from the snapshot already. The others are checked
                    // again.
                    epoch.update(self.context.reader.snapshot().leases(), Instant::now());
                    for id in ids {
                        epoch.deadlines.settle(id, Instant::now());
                    }
                }
                request = self.requests.recv() => match request {
                    Some(request) => waiting.push(request),
                    None => return false,
                },
                () = self.context.reader.lease_changes.notified() => {}
                () = until(next) => {}
            }
        }
    }

    /// The time that a renewal adds to the TTL, for its confirmation and the way to the member that
    /// answers the client.
    fn margin(&self) -> Duration {
        (self.context.peers.timeouts.round_trip() * MARGIN_ROUND_TRIPS).clamp(LEASE_MARGIN, GRACE)
    }

    /// Whether a later lease epoch was opened. Another member may have led for a moment without
    /// this one noticing. The state then refuses expiries of this epoch, and they would be proposed
    /// for ever.
    fn is_over(&self, epoch: &LeaseEpoch) -> bool {
        self.context.reader.snapshot().lease_epoch() > epoch.number
    }

    /// Sends a new version of the deadlines to the voters.
    fn publish(&self, epoch: &mut LeaseEpoch) {
        epoch.published = Some(Instant::now());
        epoch.table.version.epoch = epoch.number;
        epoch.table.version.clock_ms = epoch.clock_ms(Instant::now());
        epoch.replicator.publish(&self.context, epoch.vote, &mut epoch.table);
        self.copy.set(epoch.table.clone());
    }

    async fn open_epoch(&self) -> Option<u64> {
        let store = self.store.upgrade()?;
        let command = Command::OpenLeaseEpoch { holder: self.boot_id };
        let outcomes = store.propose(vec![command], propose_deadline()).await.ok()?;
        match outcomes[..] {
            [Outcome::LeaseEpochOpened { epoch }] => Some(epoch),
            _ => None,
        }
    }

    fn propose_expiries(&self, epoch: &mut LeaseEpoch) {
        let due = epoch.deadlines.take_expired(Instant::now(), EXPIRIES_MAX);
        let Some(store) = self.store.upgrade() else { return };
        if due.is_empty() {
            return;
        }

        let number = epoch.number;
        let settled = epoch.settled.clone();
        tokio::spawn(async move {
            let commands = due.iter().map(|(id, grant)| Command::LeaseExpire {
                id: *id,
                grant: *grant,
                epoch: number,
            });
            let outcomes = store.propose(commands.collect(), propose_deadline()).await;
            if let Err(error) = outcomes {
                tracing::debug!(%error, "lease expirations are not committed yet");
            }
            // Sending fails if the lease epoch is over.
            let _ = settled.send(due.into_iter().map(|(id, _)| id).collect());
        });
    }

    /// Answers requests, except those about leases that are expiring, which go on waiting.
    async fn answer(&mut self, epoch: &mut LeaseEpoch, waiting: &mut Vec<LeaseRequest>) {
        while let Ok(request) = self.requests.try_recv() {
            waiting.push(request);
        }
        waiting.retain(|request| !request.reply.is_closed());
        if waiting.is_empty() {
            return;
        }

        // Leases are renewed before leadership is confirmed, so that a later leader begins to count
        // after the renewal.
        let counted_from = Instant::now() + self.margin();
        for request in waiting.iter().filter(|request| request.renew) {
            for id in &request.ids {
                epoch.deadlines.renew(*id, counted_from);
                epoch.record(*id);
            }
        }
        self.publish(epoch);

        let confirmed = async {
            let index = self.read_index.request_as_leader().await.ok()?;
            epoch.replicator.wait_for_quorum().await;
            self.context.applied.wait_for(|applied| applied.index >= index).await.ok().map(drop)
        };
        let Ok(Some(())) = tokio::time::timeout(CALL_TIMEOUT, confirmed).await else { return };
        if self.is_over(epoch) {
            return;
        }

        let now = Instant::now();
        epoch.update(self.context.reader.snapshot().leases(), now);
        for request in std::mem::take(waiting) {
            // A query gets the time without the margin, as etcd counts it.
            let as_of = if request.renew { now } else { now + LEASE_MARGIN };
            match epoch.times(&request.ids, as_of) {
                // Sending fails if the caller has given up.
                Some(times) => drop(request.reply.send(times)),
                None => waiting.push(request),
            }
        }
    }

    /// Forwards requests to the leader until this member leads. Returns false when it stops.
    async fn follow(&mut self, waiting: &mut Vec<LeaseRequest>) -> bool {
        let mut status = self.context.status.clone();
        loop {
            while let Ok(request) = self.requests.try_recv() {
                waiting.push(request);
            }
            waiting.retain(|request| !request.leader_only && !request.reply.is_closed());
            if !waiting.is_empty() && !self.ask_leader(waiting).await {
                let waited = tokio::time::timeout(RETRY_AFTER, self.context.leader.changed()).await;
                if let Ok(Err(_)) = waited {
                    return false;
                }
            }

            if status.borrow().leads {
                return true;
            }
            if !waiting.is_empty() {
                continue;
            }
            tokio::select! {
                biased;
                leads = status.wait_for(|status| status.leads) => return leads.is_ok(),
                request = self.requests.recv() => match request {
                    Some(request) => waiting.push(request),
                    None => return false,
                },
            }
        }
    }

    /// Sends as many requests to the leader as fit in a message, and passes the answers on. Returns
    /// whether the leader answered. If it did not, the requests stay in `waiting`.
    async fn ask_leader(&mut self, waiting: &mut Vec<LeaseRequest>) -> bool {
        let view = self.context.leader.borrow_and_update().clone();
        let Some(leader) = view.leader.filter(|leader| *leader != self.context.id()) else {
            return false;
        };
        let Ok(mut client) = self.context.peers.client(leader, &view.address, Lane::Control) else {
            return false;
        };

        let batch = take_batch(waiting);
        let mut renew = Vec::new();
        let mut ask = Vec::new();
        for request in &batch {
            let ids = if request.renew { &mut renew } else { &mut ask };
            ids.extend_from_slice(&request.ids);
        }
        let request = pb::LeasesRequest {
            header: self.context.peers.headers.to(leader),
            timeout_ms: u32::try_from(CALL_TIMEOUT.as_millis()).unwrap_or(u32::MAX),
            renew,
            ask,
        };

        let sent = Instant::now();
        let answered = tokio::select! {
            biased;
            answered = tokio::time::timeout(CALL_TIMEOUT, client.leases(request)) => answered.ok(),
            _ = self.context.leader.changed() => None,
        };
        let response = answered.and_then(Result::ok).map(tonic::Response::into_inner);
        let response = response.filter(|response| {
            self.context.peers.headers.check(response.header.as_ref()).is_ok() && response.confirmed
        });
        let Some(response) = response else {
            waiting.splice(..0, batch);
            return false;
        };

        let mut renewed = response.renewed.iter();
        let mut asked = response.asked.iter();
        for request in batch {
            let times = if request.renew { &mut renewed } else { &mut asked };
            let mut times: Vec<_> =
                times.take(request.ids.len()).map(convert::lease_time_from_pb).collect();
            if request.renew {
                // The leader has read its clock at some moment of the call.
                for time in times.iter_mut().flatten() {
                    time.left = time.left.saturating_sub(sent.elapsed());
                }
            }
            if times.len() == request.ids.len() {
                // Sending fails if the caller has given up.
                let _ = request.reply.send(times);
            }
        }
        true
    }
}

/// Takes the oldest requests that fit in one message, but at least one.
fn take_batch(waiting: &mut Vec<LeaseRequest>) -> Vec<LeaseRequest> {
    let mut id_count = 0;
    let fitting = waiting.iter().take_while(|request| {
        id_count += request.ids.len();
        id_count <= MESSAGE_IDS_MAX
    });
    let count = fitting.count().max(1);
    waiting.drain(..count).collect()
}

fn propose_deadline() -> std::time::Instant {
    (Instant::now() + PROPOSE_TIMEOUT).into_std()
}

/// Sleeps until a time, or for ever without one.
async fn until(time: Option<Instant>) {
    match time {
        Some(time) => tokio::time::sleep_until(time).await,
        None => std::future::pending().await,
    }
}

impl Drop for LeaseEpoch {
    fn drop(&mut self) {
        bulk::free(self.known.len(), std::mem::take(&mut self.deadlines));
    }
}

impl LeaseEpoch {
    /// Adds and removes the leases that were granted or ended since the last call, in time
    /// proportional to their number.
    fn update(&mut self, leases: &OrdMap<i64, Lease>, now: Instant) {
        let changes: Vec<(i64, Option<Lease>)> = self
            .known
            .diff(leases)
            .map(|change| match change {
                DiffItem::Add(id, lease) | DiffItem::Update { new: (id, lease), .. } => {
                    (*id, Some(*lease))
                }
                DiffItem::Remove(id, _) => (*id, None),
            })
            .collect();
        for (id, lease) in changes {
            match lease {
                Some(lease) => self.deadlines.insert(id, lease, now + LEASE_MARGIN),
                None => self.deadlines.remove(id),
            }
            self.record(id);
        }
        self.known = leases.clone();
    }

    /// Shortens the deadlines to what each lease had left in the previous epoch.
    fn inherit(&mut self, last: &DeadlineTable) {
        for (id, lease) in self.known.clone() {
            if let Some(left) = last.left(id, lease.grant) {
                self.deadlines.inherit(id, left, self.begun);
                self.record(id);
            }
        }
    }

    /// Copies the deadline of a lease into the table for the voters, rounded up.
    fn record(&mut self, id: i64) {
        let Some((grant, deadline)) = self.deadlines.get(id) else {
            self.table.leases.remove(&id);
            return;
        };
        let deadline_ms = self.clock_ms(deadline) + 1;
        self.table.leases.insert(id, pb::LeaseDeadline { id, grant, deadline_ms });
    }

    fn clock_ms(&self, time: Instant) -> u64 {
        time.saturating_duration_since(self.begun).as_millis() as u64
    }

    /// When the next version is due; never without leases.
    fn publish_at(&self) -> Option<Instant> {
        if self.known.is_empty() {
            return None;
        }
        Some(self.published.map_or(self.begun, |at| at + PUBLISH_EVERY))
    }

    /// The remaining time of each lease, with `None` for a lease that does not exist. There is no
    /// result at all while one of the leases is expiring.
    fn times(&self, ids: &[i64], now: Instant) -> Option<Vec<Option<LeaseTime>>> {
        let time = |id: &i64| match self.deadlines.state(*id, now) {
            LeaseState::Absent => Some(None),
            LeaseState::Expiring => None,
            LeaseState::Running(granted_s, left) => Some(Some(LeaseTime { granted_s, left })),
        };
        ids.iter().map(time).collect()
    }
}
