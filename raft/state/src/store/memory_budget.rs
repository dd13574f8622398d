//! The memory budget: how the store's size is counted, and which writes a full store accepts.
//!
//! Every member holds all live entries in memory. The size counts their bytes and not the
//! process's, so it is equal on all members and falls with each deletion. The proposer checks the
//! budget; apply does not.

use crate::store::derived_size::derived_bytes;
use crate::store::{RefusalReason, WriteRefusal};
use crate::txn::{Op, Txn};
use crate::{Action, Command, Entry, Expect, ObjectCommand, Payload, Snapshot};

/// What an entry or a lease takes beside its key and value: the struct, its allocations, and its
/// place in a tree.
pub const OVERHEAD_BYTES: u64 = 160;

/// What a busy master takes with an empty store: code, the watch cache, and the buffers of log and
/// state.
const BASE_BYTES: u64 = 64 << 20;

/// Growth by a longer number or a deletion timestamp.
const SLIGHT_GROWTH_BYTES: usize = 128;

/// Growth by a new status, with its conditions and managed fields.
const STATUS_GROWTH_BYTES: usize = 8 << 10;

/// Changes of status grow an object up to this size, so that repeating them cannot fill the memory.
const STATUS_OBJECT_BYTES_MAX: usize = 64 << 10;

const LEASES: &str = "/registry/coordination.k8s.io/leases/";

/// A Lease with a long holder's name and two field managers. Up to this size any client can renew
/// or take one.
const LEASE_BYTES_MAX: usize = 2 << 10;

/// What an administrator creates to stop a writer.
const POLICY_PREFIXES: [&str; 6] = [
    "/registry/core/resourcequotas/",
    "/registry/core/limitranges/",
    "/registry/rbac.authorization.k8s.io/",
    "/registry/admissionregistration.k8s.io/",
    "/registry/flowcontrol.apiserver.k8s.io/",
    "/registry/networking.k8s.io/networkpolicies/",
];

/// Why a write of an object may grow a full store. Other writes stop at 5% above the budget, so
/// that a tenant cannot use up the 10% that is there for an administrator's remedies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exemption {
    /// It marks the object as terminating, and changes nothing else.
    Deletion,
    /// A node reports a status.
    Node,
    /// Its user may do everything in the cluster.
    Administrator,
}

/// The size of the store, and its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryUsage {
    /// The size of all live entries and leases.
    pub used_bytes: u64,
    /// From this size on, writes that grow the store are refused.
    pub budget_bytes: u64,
}

/// The budget for members with this much memory. A member holds two states while it installs a
/// snapshot, and the allocator adds up to a quarter to each: hence two fifths. A member with hardly
/// more than the base still gets an eighth.
pub fn default_budget(memory_bytes: u64) -> u64 {
    (memory_bytes.saturating_sub(BASE_BYTES) / 5 * 2).max(memory_bytes / 8)
}

/// What an entry counts. Bytes shared with siblings count in full, which leaves room for the
/// controllers' caches.
pub fn entry_bytes(entry: &Entry) -> u64 {
    (entry.key.len() + entry.value_len()) as u64 + OVERHEAD_BYTES + entry.derived_bytes()
}

/// The growth of an object's derived data, as the bytes of JSON that usually cause as much. Without
/// it, an update of the same length could turn one long string into thousands of fields.
fn derived_growth(old: &Entry, new: &Payload) -> usize {
    /// Short labels have about this ratio.
    const DERIVED_PER_STORED_BYTE: u64 = 16;
    let Payload::Object { json, .. } = new else { return 0 };
    let size = |json: &[u8]| json.len() as u64 + derived_bytes(&old.key, json);
    let growth = size(json).saturating_sub(size(&old.proposed()));
    (growth / DERIVED_PER_STORED_BYTE) as usize
}

impl MemoryUsage {
    /// Whether the store has reached its budget.
    pub fn is_full(self) -> bool {
        self.used_bytes >= self.budget_bytes
    }

    /// Why these commands are refused, if they are. `state` is called only when the store is full.
    pub fn check(
        self,
        commands: &[Command],
        exemption: Option<Exemption>,
        state: impl FnOnce() -> Snapshot,
    ) -> Option<WriteRefusal> {
        if !self.is_full() {
            return None;
        }
        let state = state();
        if commands.iter().all(|command| self.accepts(command, exemption, &state)) {
            return None;
        }

        let mebibytes = |bytes: u64| bytes as f64 / f64::from(1 << 20);
        let used = mebibytes(self.used_bytes);
        let budget = mebibytes(self.budget_bytes);
        let message = format!(
            "it holds {used:.1} MiB, its memory budget is {budget:.1} MiB, and this write would grow it; \
             delete objects, give the masters more memory, or raise --memory-budget"
        );
        Some(WriteRefusal { reason: RefusalReason::NoSpace, message })
    }

    fn accepts(self, command: &Command, exemption: Option<Exemption>, state: &Snapshot) -> bool {
        let is_grant = matches!(
            command.unattributed(),
            Command::LeaseGrant { .. } | Command::LeaseGrantSigned { .. }
        );
        let accepts_object = |write| self.accepts_object(write, exemption, state);
        !is_grant
            && command.key_operations().is_none_or(|txn| self.accepts_txn(txn, state))
            && command.object_writes().iter().all(accepts_object)
    }

    fn accepts_txn(self, txn: &Txn, state: &Snapshot) -> bool {
        txn.then.iter().chain(&txn.otherwise).all(|op| match op {
            Op::Put(put) => put.value.as_ref().is_none_or(|value| {
                state
                    .get(&put.key)
                    .is_some_and(|old| value.len() <= old.value_len() + self.tolerated_growth())
            }),
            Op::Range(_) | Op::Delete(_) => true,
            Op::Txn(inner) => self.accepts_txn(inner, state),
        })
    }

    /// Whether the store is less than 5% above its budget.
    fn has_room_for_clients(self) -> bool {
        self.used_bytes - self.budget_bytes < self.budget_bytes / 20
    }

    /// Whether the store is less than a tenth above its budget.
    fn has_room_for_remedies(self) -> bool {
        self.used_bytes - self.budget_bytes < self.budget_bytes / 10
    }

    fn tolerated_growth(self) -> usize {
        if self.has_room_for_clients() { SLIGHT_GROWTH_BYTES } else { 0 }
    }

    fn accepts_object(
        self,
        write: &ObjectCommand,
        exemption: Option<Exemption>,
        state: &Snapshot,
    ) -> bool {
        let Action::Put(new) = &write.action else { return true };
        let is_remedy = exemption == Some(Exemption::Administrator) && self.has_room_for_remedies();
        let Some(old) = state.get(&write.key) else {
            let is_policy =
                has_prefix(&write.key, &POLICY_PREFIXES) && new.len() <= STATUS_OBJECT_BYTES_MAX;
            return is_system_object(write) || (is_remedy && is_policy);
        };

        let old_bytes = old.value_len() - old.spliced().map_or(0, |version| version.range().len());
        let growth = new.len().saturating_sub(old_bytes).max(derived_growth(old, new));
        // A create of an object that exists gets its usual answer.
        if growth <= self.tolerated_growth() || write.expect == Expect::Absent {
            return true;
        }
        if growth > STATUS_GROWTH_BYTES {
            return false;
        }
        if is_remedy || exemption == Some(Exemption::Deletion) {
            return true;
        }

        let may_report = exemption.is_some() || self.has_room_for_clients();
        let has_status = has_prefix(&write.key, &["/registry/core/pods/", LEASES])
            || is_terminating(&old.value());
        let is_status =
            write.epoch.is_some() || is_heartbeat(&write.key, new) || (may_report && has_status);
        is_status && new.len() <= STATUS_OBJECT_BYTES_MAX
    }
}

fn is_terminating(json: &[u8]) -> bool {
    memchr::memmem::find(json, br#""deletionTimestamp":""#).is_some()
}

fn is_heartbeat(key: &[u8], new: &Payload) -> bool {
    has_prefix(key, &["/registry/core/nodes/"])
        || (has_prefix(key, &[LEASES]) && new.len() <= LEASE_BYTES_MAX)
}

fn has_prefix(key: &[u8], prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| key.starts_with(prefix.as_bytes()))
}

/// Whether the cluster needs this new object to run: a node's Lease, or what a new leader creates
/// before it starts the controllers.
fn is_system_object(write: &ObjectCommand) -> bool {
    let parts: Vec<&[u8]> = write.key.split(|byte| *byte == b'/').skip(3).collect();
    let is_by_manager = write.epoch.is_some();
    match parts[..] {
        [b"leases", b"kube-node-lease", _] => true,
        [b"events", ..] => false,
        [_, _] | [_, b"kube-system" | b"kube-public", _] => is_by_manager,
        [b"services" | b"endpoints" | b"endpointslices", b"default", name] => {
            is_by_manager && name.starts_with(b"kubernetes")
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::keyring::NoKeys;
    use crate::txn::Put;
    use crate::{CommandId, SequencedCommand, State};

    const MAP: &str = "/registry/core/configmaps/n/a";
    const NODE: &str = "/registry/core/nodes/a";

    fn write(key: &'static str, metadata: &str, bytes: usize) -> ObjectCommand {
        let json =
            format!(r#"{{"metadata":{{{metadata}"name":"a"}},"data":"{}"}}"#, "x".repeat(bytes))
                .into();
        let action = Action::Put(Payload::Object { json, splice_at: 13 });
        ObjectCommand { key: key.into(), epoch: None, expect: Expect::Any, action }
    }

    fn object(key: &'static str, bytes: usize) -> Command {
        Command::Object(write(key, "", bytes))
    }

    fn delete(key: &'static str) -> Command {
        Command::Object(ObjectCommand { action: Action::Delete, ..write(key, "", 0) })
    }

    fn put(key: &'static str, bytes: usize) -> Command {
        let put = Put {
            key: key.into(),
            value: Some(vec![0; bytes].into()),
            lease: Some(0),
            want_previous: false,
        };
        Command::EtcdTxn(Txn { then: vec![Op::Put(put)], ..Txn::default() })
    }

    fn state_after(commands: Vec<Command>) -> State {
        let mut state = State::new(Arc::new(NoKeys));
        for (command, sequence) in commands.into_iter().zip(1..) {
            state.apply(&[SequencedCommand {
                id: CommandId { boot: 1, sequence },
                low_water: 0,
                command,
            }]);
        }
        state
    }

    #[test]
    fn size_follows_writes_and_is_the_same_after_a_load() {
        let state = state_after(vec![
            object(MAP, 900),
            put("k", 500),
            put("k", 9),
            delete(MAP),
            delete(MAP),
        ]);
        assert_eq!(state.size_bytes(), 10 + OVERHEAD_BYTES);
        let mut loaded = state_after(Vec::new());
        loaded.load_entries(state.snapshot().range(b"", None).cloned());
        assert!(loaded.finish_load(*state.snapshot().scalars()));
        assert_eq!(loaded.size_bytes(), state.size_bytes());
    }

    #[test]
    fn clients_leave_room_for_an_administrators_remedies() {
        use Exemption::{Administrator, Deletion, Node};
        const POD: &str = "/registry/core/pods/n/a";
        const LEASE: &str = "/registry/coordination.k8s.io/leases/n/a";
        const QUOTA: &str = "/registry/core/resourcequotas/n/a";
        let state = state_after(vec![object(MAP, 1000), object(POD, 1000), object(LEASE, 1000)]);
        // Whether it is accepted at the budget, a twentieth above it, and a tenth above it.
        for (key, bytes, exemption, expected) in [
            (MAP, 1100, None, [true, false, false]),
            (MAP, 2000, Some(Node), [false; 3]),
            (MAP, 2000, Some(Administrator), [true, true, false]),
            (MAP, 20_000, Some(Administrator), [false; 3]),
            (MAP, 1200, Some(Deletion), [true; 3]),
            (POD, 3000, None, [true, false, false]),
            (POD, 3000, Some(Node), [true; 3]),
            (LEASE, 1500, None, [true; 3]),
            (LEASE, 3000, None, [true, false, false]),
            (QUOTA, 500, None, [false; 3]),
            (QUOTA, 500, Some(Administrator), [true, true, false]),
            ("/registry/core/configmaps/n/new", 0, Some(Administrator), [false; 3]),
        ] {
            let accepts = |used_bytes| {
                let usage = MemoryUsage { used_bytes, budget_bytes: 1000 };
                usage.check(&[object(key, bytes)], exemption, || state.snapshot()).is_none()
            };
            assert_eq!([1000, 1050, 1100].map(accepts), expected, "{key} {bytes} {exemption:?}");
        }
    }

    #[test]
    fn full_store_refuses_growth_and_accepts_the_rest() {
        let state = state_after(vec![object(MAP, 100_000), object(NODE, 60_000), put("k", 10)]);
        let by_manager =
            |key| Command::Object(ObjectCommand { epoch: Some(1), ..write(key, "", 0) });
        let terminating =
            |bytes| Command::Object(write(MAP, r#""deletionTimestamp":"now","#, bytes));
        let encrypted = |key, bytes| {
            let payload = Payload::Sealed {
                key_id: 1,
                nonce: [0; 12],
                ciphertext: vec![0; bytes].into(),
                splice_at: 13,
            };
            Command::Object(ObjectCommand { action: Action::Put(payload), ..write(key, "", 0) })
        };
        // Whether it is accepted at the budget, and far above it.
        for (what, command, expected) in [
            ("a new key", put("new", 1), [false, false]),
            ("a value of the same size", put("k", 10), [true, true]),
            ("a slightly longer value", put("k", 11), [true, false]),
            ("a longer value", put("k", 500), [false, false]),
            ("an etcd lease", Command::LeaseGrant { id: 1, ttl_s: 5 }, [false, false]),
            ("a new object", object("/registry/core/configmaps/n/b", 0), [false, false]),
            ("an object of the same size", object(MAP, 100_000), [true, true]),
            ("a larger object", object(MAP, 101_000), [false, false]),
            ("a deletion", delete(MAP), [true, true]),
            ("an update that looks like a deletion", terminating(100_200), [false, false]),
            ("data beside a deletion", terminating(200_000), [false, false]),
            ("a node's status", object(NODE, 62_000), [true, true]),
            ("an encrypted node's status", encrypted(NODE, 62_000), [true, true]),
            ("a larger encrypted object", encrypted(MAP, 101_000), [false, false]),
            ("a node that keeps growing", object(NODE, 66_000), [false, false]),
            (
                "a node's Lease",
                object("/registry/coordination.k8s.io/leases/kube-node-lease/a", 0),
                [true, true],
            ),
            ("a controller's pod", by_manager("/registry/core/pods/n/p"), [false, false]),
            (
                "the masters' endpoints",
                by_manager("/registry/core/endpoints/default/kubernetes"),
                [true, true],
            ),
            ("a new leader", Command::OpenEpoch { holder: 1 }, [true, true]),
        ] {
            let accepts = |used_bytes| {
                let usage = MemoryUsage { used_bytes, budget_bytes: 1000 };
                usage.check(std::slice::from_ref(&command), None, || state.snapshot()).is_none()
            };
            assert!(accepts(999), "{what}");
            assert_eq!([accepts(1000), accepts(5000)], expected, "{what}");
        }
    }
}
