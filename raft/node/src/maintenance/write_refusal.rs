//! Write refusals: the leader tells all members when writes must be refused, because disks are full
//! or the states have diverged.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use raft_proto::peer as pb;
use raft_state::store::{RefusalReason, WriteRefusal};
use raft_state::txn::{Op, Txn};
use raft_state::{Action, Command};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::peer::convert;

/// A refusal counts for this long after the leader last repeated it: another leader may lift it.
const VALID_FOR: Duration = Duration::from_secs(2);

const NODE_LEASES: &[u8] = b"/registry/coordination.k8s.io/leases/kube-node-lease/";
/// Several times the size of a node's Lease, so that no other use of the exemption drains the
/// disk's reserve.
const NODE_LEASE_BYTES_MAX: usize = 4 << 10;

/// The write refusal that the leader sent last.
#[derive(Debug, Default)]
pub(crate) struct CurrentRefusal {
    last: Mutex<Option<(WriteRefusal, Instant)>>,
    changed: Notify,
    /// Whether this member's own disk has too little space even for the Leases of nodes.
    is_disk_critical: AtomicBool,
    /// Like `is_disk_critical`, for the leader's disk, if another member leads. The leader stores
    /// every write that followers forward.
    is_leader_full: AtomicBool,
}

impl CurrentRefusal {
    /// Records this member's decision as the leader; `None` when writes are accepted.
    pub(crate) fn set(&self, refusal: Option<WriteRefusal>) {
        self.record(refusal, false);
    }

    /// What this member tells the others as the leader.
    pub(crate) fn announcement(&self) -> Option<pb::Refusing> {
        let refusal = self.current()?;
        Some(convert::refusal_to_pb(&refusal, self.is_disk_critical.load(Ordering::Relaxed)))
    }

    /// Records the leader's announcement.
    pub(crate) fn follow(&self, refusing: Option<&pb::Refusing>) {
        self.record(
            refusing.map(convert::refusal_from_pb),
            refusing.is_some_and(|refusing| refusing.is_leader_full),
        );
    }

    fn record(&self, refusal: Option<WriteRefusal>, is_leader_full: bool) {
        self.is_leader_full.store(is_leader_full, Ordering::Relaxed);
        let is_changed = refusal != self.current();
        *self.last.lock() = refusal.map(|refusal| (refusal, Instant::now()));
        if is_changed {
            self.changed.notify_one();
        }
    }

    pub(crate) fn set_disk_critical(&self, is_critical: bool) {
        self.is_disk_critical.store(is_critical, Ordering::Relaxed);
    }

    /// Waits until the refusal changes. Only one task may wait.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// The refusal in force.
    pub(crate) fn current(&self) -> Option<WriteRefusal> {
        let last = self.last.lock();
        let (refusal, repeated) = last.as_ref()?;
        (repeated.elapsed() < VALID_FOR).then(|| refusal.clone())
    }

    /// The refusal that applies to these commands, if any. Commands that free space are accepted,
    /// and so are the Leases of nodes while the disk is only nearly full.
    pub(crate) fn check(&self, commands: &[Command]) -> Option<WriteRefusal> {
        let refusal = self.current()?;
        let is_full = self.is_disk_critical.load(Ordering::Relaxed)
            || self.is_leader_full.load(Ordering::Relaxed);
        let takes_leases = refusal.reason == RefusalReason::NoSpace && !is_full;
        let is_accepted =
            |command| frees_space(command) || (takes_leases && renews_node_lease(command));
        if commands.iter().all(is_accepted) { None } else { Some(refusal) }
    }
}

/// A node that cannot renew its Lease stops its pods that have a failover time, and a full store
/// could not replace them.
fn renews_node_lease(command: &Command) -> bool {
    let Command::Object(object) = command.unattributed() else { return false };
    object.key.starts_with(NODE_LEASES)
        && matches!(&object.action, Action::Put(lease) if lease.len() <= NODE_LEASE_BYTES_MAX)
}

/// Whether a command needs no more space, or so little that it is accepted all the same.
fn frees_space(command: &Command) -> bool {
    match command.unattributed() {
        Command::Object(object) => object.action == Action::Delete,
        Command::EtcdTxn(txn) => has_no_put(txn),
        Command::Transaction(transaction) => {
            let mut objects = transaction.objects.iter();
            has_no_put(&transaction.keys) && objects.all(|object| object.action == Action::Delete)
        }
        Command::Compact { .. }
        | Command::History(_)
        | Command::LeaseRevoke { .. }
        | Command::LeaseExpire { .. } => true,
        // A new leader needs them, and a new member whose disk has space.
        Command::OpenEpoch { .. }
        | Command::OpenLeaseEpoch { .. }
        | Command::AllocateMemberId
        | Command::JoinToken { .. }
        | Command::ClaimJoinToken { .. } => true,
        _ => false,
    }
}

fn has_no_put(txn: &Txn) -> bool {
    txn.then.iter().chain(&txn.otherwise).all(|op| match op {
        Op::Put(_) => false,
        Op::Range(_) | Op::Delete(_) => true,
        Op::Txn(inner) => has_no_put(inner),
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raft_state::txn::{Delete, Put};
    use raft_state::{Expect, KeyRange, ObjectCommand, Payload, RangeEnd};

    use super::*;

    #[test]
    fn commands_that_free_space_are_accepted() {
        let refusal = CurrentRefusal::default();
        let put = |key: &'static [u8]| {
            Op::Put(Put {
                key: Bytes::from_static(key),
                value: None,
                lease: None,
                want_previous: false,
            })
        };
        let keys = KeyRange { start: Bytes::from_static(b"k"), end: RangeEnd::Same };
        let delete = Op::Delete(Delete { keys, want_previous: false });
        let txn = |then: Vec<Op>| Command::EtcdTxn(Txn { then, ..Txn::default() });
        let check = |command: Command, is_accepted: bool| {
            assert_eq!(
                refusal.check(std::slice::from_ref(&command)).is_none(),
                is_accepted,
                "{command:?}"
            );
        };
        check(Command::LeaseGrant { id: 1, ttl_s: 5 }, true);
        let full = WriteRefusal { reason: RefusalReason::NoSpace, message: "full".to_owned() };
        refusal.set(Some(full.clone()));
        check(Command::Compact { revision: 3 }, true);
        check(Command::LeaseGrant { id: 1, ttl_s: 5 }, false);
        check(txn(vec![delete.clone()]), true);
        check(txn(vec![delete.clone(), put(b"k")]), false);
        check(txn(vec![Op::Txn(Txn { otherwise: vec![put(b"k")], ..Txn::default() })]), false);
        assert_eq!(refusal.check(&[txn(vec![delete]), txn(vec![put(b"k")])]), Some(full));
        refusal.set(None);
        check(Command::LeaseGrant { id: 1, ttl_s: 5 }, true);
    }

    #[test]
    fn nodes_renew_their_leases_on_a_nearly_full_disk() {
        for (reason, namespace, bytes, is_accepted) in [
            (RefusalReason::NoSpace, "kube-node-lease", 900, true),
            (RefusalReason::NoSpace, "kube-node-lease", 9000, false),
            (RefusalReason::NoSpace, "kube-node-lease-2", 900, false),
            (RefusalReason::Diverged, "kube-node-lease", 900, false),
        ] {
            let refusal = CurrentRefusal::default();
            refusal.set(Some(WriteRefusal { reason, message: String::new() }));
            let renewal = Command::Object(ObjectCommand {
                key: format!("/registry/coordination.k8s.io/leases/{namespace}/n1").into(),
                epoch: None,
                expect: Expect::At(1),
                action: Action::Put(Payload::Object {
                    json: vec![b' '; bytes].into(),
                    splice_at: 0,
                }),
            });
            assert_eq!(
                refusal.check(std::slice::from_ref(&renewal)).is_none(),
                is_accepted,
                "{reason:?} {namespace} {bytes}"
            );
            let follower = CurrentRefusal::default();
            for is_critical in [true, false] {
                refusal.set_disk_critical(is_critical);
                follower.follow(refusal.announcement().as_ref());
                for member in [&refusal, &follower] {
                    assert_eq!(
                        member.check(std::slice::from_ref(&renewal)).is_none(),
                        is_accepted && !is_critical
                    );
                }
            }
        }
    }
}
