//! The lessor: keeps the time of leases while this member leads, and asks the leader while it does not.

use std::sync::{Arc, Weak};
use std::time::Duration;

use api_proto::peer as pb;
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use planted_bugs::planted;
use raft_state::store::{LeaseTime, Store, StoreStatus};
use raft_state::{Command, Lease, Outcome};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::leader::LeaderView;
use crate::leases::deadlines::{Deadlines, LeaseState};
use crate::leases::request::LeaseRequest;
use crate::peer::connections::{Lane, Peers};
use crate::peer::convert;
use crate::read::read_index::ReadIndexQueue;
use crate::state::applied::AppliedState;
use crate::state::reader::StateReader;

/// How long until a failed request is tried again, unless something changes first.
const RETRY_AFTER: Duration = Duration::from_millis(10);
/// How many expiries share a proposal.
const EXPIRIES_MAX: usize = 1000;
/// How many ids share a message to the leader.
const MESSAGE_IDS_MAX: usize = 4096;

/// Answers requests about leases, and proposes their expiry.
pub(crate) struct Lessor {
    /// Names this run of the member in the lease epochs that it opens.
    pub(crate) boot_id: u64,
    /// This member itself.
    pub(crate) store: Weak<dyn Store>,
    pub(crate) reader: Arc<StateReader>,
    pub(crate) applied: watch::Receiver<AppliedState>,
    pub(crate) status: watch::Receiver<StoreStatus>,
    pub(crate) leader: watch::Receiver<LeaderView>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) read_index: ReadIndexQueue,
    pub(crate) requests: mpsc::UnboundedReceiver<LeaseRequest>,
    /// The longest that one attempt may take.
    pub(crate) timeout: Duration,
}

/// The time in which one leader keeps the time of leases. It is numbered by the replicated state.
struct LeaseEpoch {
    number: u64,
    deadlines: Deadlines,
    known: OrdMap<i64, Lease>,
    /// Gets the ids whose expiry has an outcome.
    settled: mpsc::UnboundedSender<Vec<i64>>,
}

impl Lessor {
    pub(crate) async fn run(mut self) {
        let mut waiting = Vec::new();
        while self.store.strong_count() > 0 {
            let leads = self.status.borrow_and_update().leads;
            let goes_on = if leads { self.lead(&mut waiting).await } else { self.follow(&mut waiting).await };
            if !goes_on {
                return;
            }
        }
    }

    /// As the leader, until it is not. False when this member stops.
    async fn lead(&mut self, waiting: &mut Vec<LeaseRequest>) -> bool {
        let (settled, mut settlements) = mpsc::unbounded_channel();
        let Some(number) = self.open_epoch().await else {
            // Tried again while this member leads, but not at once, for it may just be losing leadership.
            return !matches!(tokio::time::timeout(RETRY_AFTER, self.status.changed()).await, Ok(Err(_)));
        };
        let mut epoch = LeaseEpoch { number, deadlines: Deadlines::default(), known: OrdMap::new(), settled };
        if planted!(LeaseEndedByNewLeader) {
            // As if it had kept the time while another member led, and had missed all renewals.
            let earlier = Instant::now().checked_sub(Duration::from_secs(3)).unwrap_or_else(Instant::now);
            epoch.update(self.reader.snapshot().leases(), earlier);
        }
        let mut status = self.status.clone();
        loop {
            if self.is_over(&epoch) {
                return true;
            }
            epoch.update(self.reader.snapshot().leases(), Instant::now());
            self.propose_expiries(&mut epoch);
            self.answer(&mut epoch, waiting).await;
            let retry = (!waiting.is_empty()).then(|| Instant::now() + RETRY_AFTER);
            let next = epoch.deadlines.next().into_iter().chain(retry).min();
            tokio::select! {
                // In this order, so that requests, of which there may always be some, do not delay the rest.
                biased;
                lost = status.wait_for(|status| !status.leads) => return lost.is_ok(),
                Some(ids) = settlements.recv() => {
                    // Expired leases are gone from the snapshot already. The others are checked again.
                    epoch.update(self.reader.snapshot().leases(), Instant::now());
                    for id in ids {
                        epoch.deadlines.settle(id, Instant::now());
                    }
                }
                request = self.requests.recv() => match request {
                    Some(request) => waiting.push(request),
                    None => return false,
                },
                () = self.reader.lease_changes.notified() => {}
                () = until(next) => {}
            }
        }
    }

    /// Whether another lease epoch was opened since: by a member that led for a moment, while this one did not notice
    /// that it had lost leadership. The state refuses expiries of this epoch, and they would be proposed for ever.
    fn is_over(&self, epoch: &LeaseEpoch) -> bool {
        self.reader.snapshot().lease_epoch() > epoch.number
    }

    async fn open_epoch(&self) -> Option<u64> {
        let store = self.store.upgrade()?;
        let command = Command::OpenLeaseEpoch { holder: self.boot_id };
        let outcomes = store.propose(vec![command], (Instant::now() + self.timeout * 10).into_std()).await.ok()?;
        match outcomes[..] {
            [Outcome::LeaseEpochOpened { epoch }] => Some(epoch),
            _ => None,
        }
    }

    fn propose_expiries(&self, epoch: &mut LeaseEpoch) {
        let due = epoch.deadlines.take_expired(Instant::now(), EXPIRIES_MAX);
        let (Some(store), false) = (self.store.upgrade(), due.is_empty()) else { return };
        let (number, settled, timeout) = (epoch.number, epoch.settled.clone(), self.timeout * 10);
        tokio::spawn(async move {
            let commands = due.iter().map(|(id, grant)| Command::LeaseExpire { id: *id, grant: *grant, epoch: number });
            let outcomes = store.propose(commands.collect(), (Instant::now() + timeout).into_std()).await;
            if let Err(error) = outcomes {
                tracing::debug!(%error, "expiries of leases have no outcome yet");
            }
            // An error: the lease epoch is over.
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
        // Renewed before leadership is confirmed: a later leader then begins to count after the renewal.
        for request in waiting.iter().filter(|request| request.renew) {
            for id in &request.ids {
                epoch.deadlines.renew(*id, Instant::now());
            }
        }
        let Ok(Ok(index)) = tokio::time::timeout(self.timeout, self.read_index.request(true)).await else { return };
        let reached = self.applied.wait_for(|applied| applied.index >= index);
        if !matches!(tokio::time::timeout(self.timeout, reached).await, Ok(Ok(_))) {
            return;
        }
        if self.is_over(epoch) {
            return;
        }
        let now = Instant::now();
        epoch.update(self.reader.snapshot().leases(), now);
        for request in std::mem::take(waiting) {
            match epoch.times(&request.ids, now) {
                // An error: the caller has given up.
                Some(times) => drop(request.reply.send(times)),
                None => waiting.push(request),
            }
        }
    }

    /// As a follower, until it leads. False when this member stops.
    async fn follow(&mut self, waiting: &mut Vec<LeaseRequest>) -> bool {
        let mut status = self.status.clone();
        loop {
            while let Ok(request) = self.requests.try_recv() {
                waiting.push(request);
            }
            waiting.retain(|request| !request.leader_only && !request.reply.is_closed());
            if !waiting.is_empty()
                && self.ask_leader(waiting).await.is_none()
                && let Ok(Err(_)) = tokio::time::timeout(RETRY_AFTER, self.leader.changed()).await
            {
                return false;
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

    /// Sends as many requests to the leader as fit in a message, and passes the answers on.
    async fn ask_leader(&mut self, waiting: &mut Vec<LeaseRequest>) -> Option<()> {
        let view = self.leader.borrow_and_update().clone();
        let leader = view.leader?;
        let mut client = self.peers.client(leader, &view.address, Lane::Control).ok()?;
        let mut count = 0;
        let taken = waiting.iter().take_while(|request| {
            count += request.ids.len();
            count <= MESSAGE_IDS_MAX
        });
        let batch: Vec<LeaseRequest> = waiting.drain(..taken.count().max(1)).collect();
        let ids = |renew: bool| batch.iter().filter(|r| r.renew == renew).flat_map(|r| r.ids.iter().copied()).collect();
        let request = pb::LeasesRequest {
            header: self.peers.headers.to(leader),
            timeout_ms: u32::try_from(self.timeout.as_millis()).unwrap_or(u32::MAX),
            renew: ids(true),
            ask: ids(false),
        };
        let answered = tokio::time::timeout(self.timeout, client.leases(request)).await;
        let response = answered.ok().and_then(Result::ok).map(tonic::Response::into_inner);
        let response = response.filter(|r| self.peers.headers.check(r.header.as_ref()).is_ok() && r.confirmed);
        let Some(response) = response else {
            waiting.splice(..0, batch);
            return None;
        };
        let (mut renewed, mut asked) = (response.renewed.iter(), response.asked.iter());
        for request in batch {
            let times = if request.renew { &mut renewed } else { &mut asked };
            let times: Vec<_> = times.take(request.ids.len()).map(convert::lease_time_from_pb).collect();
            if times.len() == request.ids.len() {
                // An error: the caller has given up.
                let _ = request.reply.send(times);
            }
        }
        Some(())
    }
}

/// Sleeps until a time, or for ever without one.
async fn until(time: Option<Instant>) {
    match time {
        Some(time) => tokio::time::sleep_until(time).await,
        None => std::future::pending().await,
    }
}

impl LeaseEpoch {
    /// Takes in the leases that were granted or are gone since the last call, in time proportional to their number.
    fn update(&mut self, leases: &OrdMap<i64, Lease>, now: Instant) {
        let changes: Vec<(i64, Option<Lease>)> = self
            .known
            .diff(leases)
            .map(|change| match change {
                DiffItem::Add(id, lease) | DiffItem::Update { new: (id, lease), .. } => (*id, Some(*lease)),
                DiffItem::Remove(id, _) => (*id, None),
            })
            .collect();
        for (id, lease) in changes {
            match lease {
                Some(lease) => self.deadlines.insert(id, lease, now),
                None => self.deadlines.remove(id),
            }
        }
        self.known = leases.clone();
    }

    /// The remaining times of leases; `None` while one of them is expiring.
    fn times(&self, ids: &[i64], now: Instant) -> Option<Vec<Option<LeaseTime>>> {
        let time = |id: &i64| match self.deadlines.state(*id, now) {
            LeaseState::Absent => Some(None),
            LeaseState::Expiring => None,
            LeaseState::Running(granted_s, left) => Some(Some(LeaseTime { granted_s, left })),
        };
        ids.iter().map(time).collect()
    }
}
