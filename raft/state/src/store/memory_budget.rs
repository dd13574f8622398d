//! The memory budget: how the store's size is counted, and which writes a full store accepts.
//!
//! Every member holds all live entries in memory. The size counts their bytes and not the process's, so it is equal on all members
//! and falls with each deletion. The proposer checks the budget; apply does not.

use crate::store::derived_size::derived_bytes;
use crate::store::{RefusalReason, WriteRefusal};
use crate::txn::{Op, Txn};
use crate::{Action, Command, Entry, Expect, ObjectCommand, Payload, Snapshot};

/// What an entry or a lease takes beside its key and value: the struct, its allocations, and its place in a tree.
pub(crate) const OVERHEAD_BYTES: u64 = 160;

/// What a busy master takes with an empty store: code, the watch cache, and the buffers of log and state.
const BASE_BYTES: u64 = 64 << 20;

/// Growth by a longer number or a deletion timestamp.
const SLIGHT_GROWTH_BYTES: usize = 128;

/// Growth by a new status, with its conditions and managed fields.
const STATUS_GROWTH_BYTES: usize = 8 << 10;

/// Changes of status grow an object up to this size, so that repeating them cannot fill the memory.
const STATUS_OBJECT_BYTES_MAX: usize = 64 << 10;

/// The size of the store, and its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryUsage {
    /// The size of all live entries and leases.
    pub used_bytes: u64,
    /// From this size on, writes that grow the store are refused.
    pub budget_bytes: u64,
}

/// The budget for members with this much memory. A member holds two states while it installs a snapshot, and the allocator adds up
/// to a quarter to each: hence two fifths. A member with hardly more than the base still gets an eighth.
pub fn default_budget(memory_bytes: u64) -> u64 {
    (memory_bytes.saturating_sub(BASE_BYTES) / 5 * 2).max(memory_bytes / 8)
}

/// What an entry counts. Bytes shared with siblings count in full, which leaves room for the controllers' caches.
pub fn entry_bytes(entry: &Entry) -> u64 {
    let derived = if entry.spliced().is_some() { derived_bytes(&entry.key, &entry.value()) } else { 0 };
    (entry.key.len() + entry.value_len()) as u64 + OVERHEAD_BYTES + derived
}

/// The growth of an object's derived data, as the bytes of JSON that usually cause as much. Without it, an update of the same
/// length could turn one long string into thousands of fields.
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
    pub fn check(self, commands: &[Command], state: impl FnOnce() -> Snapshot) -> Option<WriteRefusal> {
        let state = self.is_full().then(state)?;
        if commands.iter().all(|command| self.accepts(command, &state)) {
            return None;
        }
        let [used, budget] = [self.used_bytes, self.budget_bytes].map(|bytes| bytes as f64 / f64::from(1 << 20));
        let message = format!(
            "it holds {used:.1} MiB, its memory budget is {budget:.1} MiB, and this write would grow it; \
             delete objects, give the masters more memory, or raise --memory-budget"
        );
        Some(WriteRefusal { reason: RefusalReason::NoSpace, message })
    }

    fn accepts(self, command: &Command, state: &Snapshot) -> bool {
        match command.unattributed() {
            Command::EtcdTxn(txn) => self.accepts_txn(txn, state),
            Command::LeaseGrant { .. } | Command::LeaseGrantSigned { .. } => false,
            other => other.object_writes().iter().all(|write| self.accepts_object(write, state)),
        }
    }

    fn accepts_txn(self, txn: &Txn, state: &Snapshot) -> bool {
        txn.then.iter().chain(&txn.otherwise).all(|op| match op {
            Op::Put(put) => put.value.as_ref().is_none_or(|value| {
                state.get(&put.key).is_some_and(|old| value.len() <= old.value_len() + self.tolerated_growth())
            }),
            Op::Range(_) | Op::Delete(_) => true,
            Op::Txn(inner) => self.accepts_txn(inner, state),
        })
    }

    /// Any value may grow slightly, until the store is a tenth above its budget.
    fn tolerated_growth(self) -> usize {
        if self.used_bytes - self.budget_bytes < self.budget_bytes / 10 { SLIGHT_GROWTH_BYTES } else { 0 }
    }

    fn accepts_object(self, write: &ObjectCommand, state: &Snapshot) -> bool {
        let Action::Put(new) = &write.action else { return true };
        let Some(old) = state.get(&write.key) else { return is_system_object(write) };
        let old_bytes = old.value_len() - old.spliced().map_or(0, |version| version.range().len());
        let growth = new.len().saturating_sub(old_bytes).max(derived_growth(old, new));
        // A create of an object that exists gets its usual answer.
        if growth <= self.tolerated_growth() || write.expect == Expect::Absent {
            return true;
        }
        let was_terminating = is_terminating(&old.value());
        let begins_deletion = match new {
            Payload::Object { json, .. } => is_terminating(json) && !was_terminating,
            // An encrypted object does not show whether it is being deleted.
            _ => growth <= SLIGHT_GROWTH_BYTES,
        };
        let is_status = write.epoch.is_some() || is_reported_by_nodes(&write.key) || was_terminating;
        growth <= STATUS_GROWTH_BYTES && (begins_deletion || (is_status && new.len() <= STATUS_OBJECT_BYTES_MAX))
    }
}

fn is_terminating(json: &[u8]) -> bool {
    memchr::memmem::find(json, br#""deletionTimestamp":""#).is_some()
}

fn is_reported_by_nodes(key: &[u8]) -> bool {
    let prefixes = ["/registry/core/nodes/", "/registry/core/pods/", "/registry/coordination.k8s.io/leases/"];
    prefixes.iter().any(|prefix| key.starts_with(prefix.as_bytes()))
}

/// Whether the cluster needs this new object to run: a node's Lease, or what a new leader creates before it starts the controllers.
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
        let json = format!(r#"{{"metadata":{{{metadata}"name":"a"}},"data":"{}"}}"#, "x".repeat(bytes)).into();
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
        let put = Put { key: key.into(), value: Some(vec![0; bytes].into()), lease: Some(0), want_previous: false };
        Command::EtcdTxn(Txn { then: vec![Op::Put(put)], ..Txn::default() })
    }

    fn state_after(commands: Vec<Command>) -> State {
        let mut state = State::new(Arc::new(NoKeys));
        for (command, sequence) in commands.into_iter().zip(1..) {
            state.apply(&[SequencedCommand { id: CommandId { boot: 1, sequence }, low_water: 0, command }]);
        }
        state
    }

    #[test]
    fn size_follows_writes_and_is_the_same_after_a_load() {
        let state = state_after(vec![object(MAP, 900), put("k", 500), put("k", 9), delete(MAP), delete(MAP)]);
        assert_eq!(state.size_bytes(), 10 + OVERHEAD_BYTES);
        let mut loaded = state_after(Vec::new());
        loaded.load_entries(state.snapshot().range(b"", None).cloned());
        assert!(loaded.finish_load(*state.snapshot().scalars()));
        assert_eq!(loaded.size_bytes(), state.size_bytes());
    }

    #[test]
    fn full_store_refuses_growth_and_accepts_the_rest() {
        let state = state_after(vec![object(MAP, 100_000), object(NODE, 60_000), put("k", 10)]);
        let by_manager = |key| Command::Object(ObjectCommand { epoch: Some(1), ..write(key, "", 0) });
        let terminating = |bytes| Command::Object(write(MAP, r#""deletionTimestamp":"now","#, bytes));
        let encrypted = |key, bytes| {
            let payload =
                Payload::Sealed { key_id: 1, nonce: [0; 12], ciphertext: vec![0; bytes].into(), splice_at: 13 };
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
            ("a graceful deletion", terminating(100_200), [true, true]),
            ("data beside a deletion", terminating(200_000), [false, false]),
            ("a node's status", object(NODE, 62_000), [true, true]),
            ("an encrypted node's status", encrypted(NODE, 62_000), [true, true]),
            ("a larger encrypted object", encrypted(MAP, 101_000), [false, false]),
            ("a node that keeps growing", object(NODE, 66_000), [false, false]),
            ("a node's Lease", object("/registry/coordination.k8s.io/leases/kube-node-lease/a", 0), [true, true]),
            ("a controller's pod", by_manager("/registry/core/pods/n/p"), [false, false]),
            ("the masters' endpoints", by_manager("/registry/core/endpoints/default/kubernetes"), [true, true]),
            ("a new leader", Command::OpenEpoch { holder: 1 }, [true, true]),
        ] {
            let accepts = |used_bytes| {
                let usage = MemoryUsage { used_bytes, budget_bytes: 1000 };
                usage.check(std::slice::from_ref(&command), || state.snapshot()).is_none()
            };
            assert!(accepts(999), "{what}");
            assert_eq!([accepts(1000), accepts(5000)], expected, "{what}");
        }
    }
}
