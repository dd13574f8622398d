//! Replication of lease deadlines in memory, so that a new leader continues where the last one
//! stopped.
//!
//! The leader sends numbered versions of its deadlines to all voters, and acknowledges a renewal
//! when a quorum has it. So the newest copy in any quorum has every acknowledged renewal. A member
//! that has restarted has no copy and does not count. Without a quorum of copies, every lease gets
//! its full time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use raft_proto::peer as pb;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::Status;

use crate::election::timeouts::CALL_TIMEOUT;
use crate::node::context::Context;
use crate::peer::connections::Lane;
use crate::peer::convert;
use crate::raft::types::{StoredMembership, Vote, is_quorum};
use crate::requests::leases::bulk;

/// Interval between attempts to reach a voter. Renewals may be waiting for it.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// One version of a leader's deadlines.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct DeadlineTable {
    pub(super) version: pb::DeadlinesVersion,
    pub(super) leases: OrdMap<i64, pb::LeaseDeadline>,
}

impl DeadlineTable {
    /// The update that turns `base` into this version.
    fn since(&self, base: &Self) -> pb::LeaseDeadlines {
        let mut update = pb::LeaseDeadlines {
            version: Some(self.version),
            base: base.version.number,
            ..Default::default()
        };
        for change in base.leases.diff(&self.leases) {
            match change {
                DiffItem::Add(_, lease) | DiffItem::Update { new: (_, lease), .. } => {
                    update.changed.push(*lease)
                }
                DiffItem::Remove(id, _) => update.removed.push(*id),
            }
        }
        update
    }

    /// The whole table as an update.
    async fn whole(self) -> pb::LeaseDeadlines {
        bulk::run(self.leases.len(), move || self.since(&Self::default())).await
    }

    /// Applies an update. Returns false when it is older than this copy, or builds on another
    /// version.
    fn apply(&mut self, update: pb::LeaseDeadlines) -> bool {
        let version = update.version.unwrap_or_default();
        let own = (self.version.epoch, self.version.number);
        if update.base == 0 && (version.epoch, version.number) >= own {
            self.leases.clear();
        } else if (version.epoch, update.base) != own {
            return false;
        }

        self.version = version;
        self.leases.extend(update.changed.into_iter().map(|lease| (lease.id, lease)));
        for id in &update.removed {
            self.leases.remove(id);
        }
        true
    }

    /// The time that a lease had left when this version was made.
    pub(super) fn left(&self, id: i64, grant: u64) -> Option<Duration> {
        let lease = self.leases.get(&id).filter(|lease| lease.grant == grant)?;
        Some(Duration::from_millis(lease.deadline_ms.saturating_sub(self.version.clock_ms)))
    }
}

/// A member's copy of a leader's deadlines. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct DeadlineCopy(Arc<Mutex<DeadlineTable>>);

impl DeadlineCopy {
    pub(super) fn get(&self) -> DeadlineTable {
        self.0.lock().clone()
    }

    pub(super) fn set(&self, table: DeadlineTable) {
        let epoch = table.version.epoch;
        let replaced = std::mem::replace(&mut *self.0.lock(), table);
        // Versions of one epoch share most of their memory.
        if replaced.version.epoch != epoch {
            bulk::free(replaced.leases.len(), replaced);
        }
    }

    /// The whole copy as an update.
    pub(crate) async fn whole(&self) -> pb::LeaseDeadlines {
        self.get().whole().await
    }

    /// Applies an update. Returns false when it does not fit this copy, or another update has
    /// overtaken it.
    pub(crate) async fn apply(&self, update: pb::LeaseDeadlines) -> bool {
        if update.base != 0 {
            return self.0.lock().apply(update);
        }

        let mut table = self.get();
        let before = table.version;
        let built =
            bulk::run(update.changed.len(), move || table.apply(update).then_some(table)).await;
        match built {
            Some(table) if self.get().version == before => {
                self.set(table);
                true
            }
            _ => false,
        }
    }
}

/// Sends the deadlines of one lease epoch to the voters.
#[derive(Default)]
pub(super) struct Replicator {
    membership: Arc<StoredMembership>,
    table: watch::Sender<DeadlineTable>,
    /// The number of the version that each voter has.
    acked: watch::Sender<BTreeMap<u64, u64>>,
    senders: JoinSet<()>,
}

impl Replicator {
    /// Publishes a version, made by the leader with this vote.
    pub(super) fn publish(&mut self, context: &Context, vote: Vote, table: &mut DeadlineTable) {
        let membership = context.raft.metrics().borrow_watched().membership_config.clone();
        table.version.number += 1;
        table.version.membership = membership.log_id().as_ref().map(convert::log_id_to_pb);
        self.table.send_replace(table.clone());
        self.acked.send_modify(|acked| _ = acked.insert(context.id(), table.version.number));

        if self.membership != membership {
            let others = membership.voter_ids().filter(|id| *id != context.id());
            let send = |peer| {
                replicate(context.clone(), vote, peer, self.table.subscribe(), self.acked.clone())
            };
            self.senders = others.map(send).collect();
            self.membership = membership;
        }
    }

    /// Waits until a quorum has the latest version.
    pub(super) async fn wait_for_quorum(&self) {
        let latest = self.table.borrow().version.number;
        let mut acked = self.acked.subscribe();
        let has_quorum = acked
            .wait_for(|acked| is_quorum(&self.membership, |id| acked.get(id) >= Some(&latest)));
        drop(has_quorum.await);
    }
}

/// Sends each new version to one voter: the changes, or the whole table at first and after a
/// failure.
async fn replicate(
    context: Context,
    vote: Vote,
    peer: u64,
    mut tables: watch::Receiver<DeadlineTable>,
    acked: watch::Sender<BTreeMap<u64, u64>>,
) {
    let mut base = DeadlineTable::default();
    loop {
        let table = tables.borrow_and_update().clone();
        let update =
            if base.version.number == 0 { table.clone().whole().await } else { table.since(&base) };
        let answer = call(&context, vote, peer, Some(update)).await;

        if answer.is_ok_and(|answer| answer.accepted) {
            acked.send_modify(|acked| _ = acked.insert(peer, table.version.number));
            base = table;
            if tables.changed().await.is_err() {
                return;
            }
        } else {
            base = DeadlineTable::default();
            sleep(RETRY_AFTER).await;
            let followers = &context.peers.followers;
            while !followers.get(peer).has_answered_within(context.peers.timeouts.election()) {
                followers.answered.notified().await;
            }
        }
    }
}

/// The last deadlines of an earlier lease epoch, if a quorum has copies. `own` is this member's
/// copy.
pub(super) async fn recover(
    context: &Context,
    vote: Vote,
    epoch: u64,
    own: DeadlineTable,
) -> Option<DeadlineTable> {
    let membership = context.raft.metrics().borrow_watched().membership_config.clone();
    let own = &own;
    let fetch = |id| async move {
        if id == context.id() {
            return Some((id, own.clone().whole().await));
        }
        Some((id, call(context, vote, id, None).await.ok()?.copy?))
    };
    let mut copies: FuturesUnordered<_> = membership.voter_ids().map(fetch).collect();

    let newest = DeadlineCopy::default();
    let mut holders = BTreeSet::new();
    while !is_quorum(&membership, |id| holders.contains(id)) {
        // Renewals wait meanwhile, and the last leader may never answer.
        if let Some((id, copy)) =
            timeout(context.peers.timeouts.election(), copies.next()).await.ok()??
            && copy.version.is_some_and(|version| version.epoch == epoch)
        {
            holders.insert(id);
            newest.apply(copy).await;
        }
    }

    let newest = newest.get();
    // Quorums of different memberships need not overlap.
    let membership_id = membership.log_id().as_ref().map(convert::log_id_to_pb);
    (newest.version.membership == membership_id).then_some(newest)
}

/// Sends an update to a voter. Without an update, it asks for the voter's copy.
async fn call(
    context: &Context,
    vote: Vote,
    peer: u64,
    update: Option<pb::LeaseDeadlines>,
) -> Result<pb::DeadlinesResponse, Status> {
    let peers = &context.peers;
    let node = context.raft.metrics().borrow_watched().membership_config.get_node(&peer).cloned();
    // A whole table may be large, and a leader has no other use for this lane.
    let mut client = peers.client(peer, &node.unwrap_or_default().peer, Lane::Forward)?;
    let request = pb::DeadlinesRequest {
        header: peers.headers.to(peer),
        leader: Some(convert::vote_to_pb(&vote)),
        update,
    };
    let answer = timeout(CALL_TIMEOUT * 4, client.deadlines(request)).await;
    let answer = answer.map_err(|_| Status::deadline_exceeded("no answer"))??.into_inner();
    peers.headers.check(answer.header.as_ref())?;
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(epoch: u64, number: u64, leases: &[(i64, u64)]) -> DeadlineTable {
        DeadlineTable {
            version: pb::DeadlinesVersion { epoch, number, clock_ms: 1000, membership: None },
            leases: leases
                .iter()
                .map(|&(id, deadline_ms)| (id, pb::LeaseDeadline { id, grant: 7, deadline_ms }))
                .collect(),
        }
    }

    #[test]
    fn a_copy_is_always_a_whole_version() {
        let empty = DeadlineTable::default();
        let first = table(1, 1, &[(1, 3000), (2, 4000)]);
        let second = table(1, 2, &[(1, 5000)]);
        let next_epoch = table(2, 1, &[(3, 100)]);
        for (copy, update, expected) in [
            (&empty, first.since(&empty), Some(&first)),
            (&first, second.since(&first), Some(&second)),
            (&second, next_epoch.since(&empty), Some(&next_epoch)),
            (&empty, second.since(&first), None),
            (&second, first.since(&empty), None),
            (&next_epoch, second.since(&first), None),
        ] {
            let mut updated = copy.clone();
            assert_eq!(updated.apply(update), expected.is_some());
            assert_eq!(&updated, expected.unwrap_or(copy));
        }
    }

    #[test]
    fn a_lease_that_was_granted_again_inherits_nothing() {
        let table = table(1, 1, &[(1, 3000)]);
        assert_eq!(
            [table.left(1, 7), table.left(1, 8), table.left(2, 7)],
            [Some(Duration::from_secs(2)), None, None]
        );
    }
}
