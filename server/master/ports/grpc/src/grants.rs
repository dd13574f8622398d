//! Which keys a caller of `trireme.v1.Store` may read and write.
//!
//! An administrator may use all keys. Any other user needs a rule for every key that the call could
//! touch, whichever branch of a transaction runs. No rule reaches Kubernetes' objects or etcd's
//! users.

use std::collections::BTreeSet;
use std::sync::Arc;

use api_rest::access::{Grantee, KeyVerb};
use bytes::Bytes;
use raft_state::txn::Op;
use raft_state::{KeyRange, RESERVED_KEY, RangeEnd, Snapshot, Txn};
use tonic::{Extensions, Status};

use crate::status::mark_not_applied;

/// The prefix of Kubernetes objects.
pub(super) const REGISTRY: &[u8] = b"/registry/";
/// How much of a key a refusal shows. The refusal travels in a header.
const SHOWN_BYTES_MAX: usize = 256;

/// The last 20 bits of a lease's id are its creator's signature of the others, so no owner is
/// stored. Another user matches one lease in a million, and cannot choose which. More bits would
/// leave fewer than 28 random ones to tell a user's leases apart.
const SIGNATURE_MASK: i64 = (1 << 20) - 1;

/// A request extension: who calls, and with which rules. A call without one is refused.
#[derive(Clone)]
pub(super) enum Caller {
    Administrator,
    Grantee(Arc<Grants>),
}

/// The rules of a grantee at one moment.
pub(super) struct Grants {
    grantee: Arc<Grantee>,
    /// Both are sorted by their start. Of two ranges that overlap, the narrower comes later.
    readable: Vec<KeyRange>,
    writable: Vec<KeyRange>,
}

impl Caller {
    pub(super) fn of(call: &Extensions) -> Result<Self, Status> {
        call.get().cloned().ok_or_else(|| Status::internal("the call was not authorized"))
    }

    pub(super) fn check(&self, verb: KeyVerb, keys: &KeyRange) -> Result<(), Status> {
        let Self::Grantee(grants) = self else { return Ok(()) };
        grants.check(verb, keys)
    }

    /// `state` is asked only for a grantee.
    pub(super) fn check_txn(&self, txn: &Txn, state: impl Fn() -> Snapshot) -> Result<(), Status> {
        let Self::Grantee(grants) = self else { return Ok(()) };
        let mut leases = BTreeSet::new();
        grants.check_txn(txn, &mut leases)?;
        // As in etcd, only a user who could revoke a lease may attach a key to it.
        leases.into_iter().try_for_each(|id| self.check_lease(KeyVerb::Write, id, &state))
    }

    /// A user who has the verb on some key may use the leases that it has created, and those on all
    /// of whose keys it has the verb.
    pub(super) fn check_lease(
        &self,
        verb: KeyVerb,
        id: i64,
        state: impl Fn() -> Snapshot,
    ) -> Result<(), Status> {
        let Self::Grantee(grants) = self else { return Ok(()) };
        self.check_any_key(verb)?;
        let is_granted = |key: &Bytes| grants.allows(verb, &KeyRange::one(key.clone()));
        if state().attached(id).all(is_granted) || grants.signed_ids(id).any(|own| own == id) {
            return Ok(());
        }
        // The refusal names no key, because the key is another user's.
        let why = format!("it needs {:?} on all keys of that lease", verb.name());
        Err(grants.refusal(&format!("use the lease {id}"), &why))
    }

    pub(super) fn check_any_key(&self, verb: KeyVerb) -> Result<(), Status> {
        match self {
            Self::Grantee(grants) if grants.ranges(verb).is_empty() => {
                Err(grants.refusal("use leases", &missing_rule(verb, "PREFIX*")))
            }
            _ => Ok(()),
        }
    }

    /// Waits until the caller may no longer read these keys, which is never for an administrator.
    pub(super) async fn revoked(self, keys: KeyRange) -> Status {
        if let Self::Grantee(grants) = self {
            let mut changes = grants.grantee.policy_changes();
            // A change may have come between the call's check and this.
            changes.mark_changed();
            while changes.changed().await.is_ok() {
                if let Err(refusal) = Grants::of(grants.grantee.clone()).check(KeyVerb::Read, &keys)
                {
                    return refusal;
                }
            }
        }
        std::future::pending().await
    }
}

impl Grants {
    pub(super) fn of(grantee: Arc<Grantee>) -> Self {
        let ranges = |verb| {
            let patterns = grantee.patterns(verb);
            let mut ranges = Vec::from_iter(patterns.iter().map(|pattern| range_of(pattern)));
            ranges.sort_by_cached_key(|range| (range.start.clone(), range.is_single()));
            ranges.dedup();
            ranges
        };
        Self { readable: ranges(KeyVerb::Read), writable: ranges(KeyVerb::Write), grantee }
    }

    /// Refuses a user without any rule, before the call's message is read.
    pub(super) fn check_any(&self, method: &str) -> Result<(), Status> {
        if !self.readable.is_empty() || !self.writable.is_empty() {
            return Ok(());
        }
        let why = "it needs a ClusterRole with the rule {nonResourceURLs: [\"PREFIX*\"], verbs: \
                   [\"read-keys\", \"write-keys\"]}";
        Err(self.refusal(&format!("call {method}"), why))
    }

    pub(super) fn user(&self) -> &str {
        self.grantee.user()
    }

    /// The keys of the user's rules with this verb, sorted by their start.
    pub(super) fn ranges(&self, verb: KeyVerb) -> &[KeyRange] {
        match verb {
            KeyVerb::Read => &self.readable,
            KeyVerb::Write => &self.writable,
        }
    }

    /// Marks the id of a new lease as this user's.
    pub(super) fn sign_lease_id(&self, id: i64) -> i64 {
        self.signed_ids(id).next().unwrap_or(id)
    }

    /// The id with this user's signature, under each of the cluster's keys.
    fn signed_ids(&self, id: i64) -> impl Iterator<Item = i64> {
        let unsigned = id & !SIGNATURE_MASK;
        self.grantee.keyed_digests(unsigned.to_le_bytes()).into_iter().map(move |digest| {
            let signature = i64::from_le_bytes(std::array::from_fn(|index| digest[index]));
            unsigned | (signature & SIGNATURE_MASK)
        })
    }

    fn allows(&self, verb: KeyVerb, keys: &KeyRange) -> bool {
        !is_reserved(keys) && keys.is_covered_by(self.ranges(verb))
    }

    fn check(&self, verb: KeyVerb, keys: &KeyRange) -> Result<(), Status> {
        if self.allows(verb, keys) {
            return Ok(());
        }
        let pattern = pattern_of(keys);
        let why = if is_reserved(keys) {
            "that reaches into /registry/, which no rule grants".to_owned()
        } else {
            missing_rule(verb, &pattern)
        };
        Err(self.refusal(&format!("{} {pattern:?}", verb.name()), &why))
    }

    /// Checks the keys of both branches, and collects the leases of their puts.
    fn check_txn(&self, txn: &Txn, leases: &mut BTreeSet<i64>) -> Result<(), Status> {
        for compare in &txn.compares {
            self.check(KeyVerb::Read, &compare.keys)?;
        }
        for op in txn.then.iter().chain(&txn.otherwise) {
            match op {
                Op::Range(read) => self.check(KeyVerb::Read, &read.keys)?,
                Op::Put(put) => {
                    self.check(KeyVerb::Write, &KeyRange::one(put.key.clone()))?;
                    leases.extend(put.lease.filter(|id| *id != 0));
                }
                Op::Delete(delete) => self.check(KeyVerb::Write, &delete.keys)?,
                Op::Txn(nested) => self.check_txn(nested, leases)?,
            }
        }
        Ok(())
    }

    fn refusal(&self, action: &str, why: &str) -> Status {
        let user = self.user();
        mark_not_applied(Status::permission_denied(format!("User {user:?} cannot {action}: {why}")))
    }
}

fn is_reserved(keys: &KeyRange) -> bool {
    keys.contains(RESERVED_KEY) || keys.overlaps(&KeyRange::prefix(REGISTRY.into()))
}

/// The keys of a rule's URL, by RBAC's rule for paths.
fn range_of(pattern: &str) -> KeyRange {
    let key = Bytes::copy_from_slice(pattern.trim_end_matches('*').as_bytes());
    if pattern.ends_with('*') { KeyRange::prefix(key) } else { KeyRange::one(key) }
}

/// The narrowest URL of a rule that has all keys of a range.
pub(super) fn pattern_of(keys: &KeyRange) -> String {
    let length = match &keys.end {
        RangeEnd::Before(end) if *keys != KeyRange::prefix(keys.start.clone()) => {
            keys.start.iter().zip(end).take_while(|(a, b)| a == b).count()
        }
        RangeEnd::Same | RangeEnd::Before(_) => keys.start.len(),
        RangeEnd::Last => 0,
    };
    let is_exact = keys.is_single() && length <= SHOWN_BYTES_MAX;
    let prefix = String::from_utf8_lossy(&keys.start[..length.min(SHOWN_BYTES_MAX)]);
    format!("{prefix}{}", if is_exact { "" } else { "*" })
}

fn missing_rule(verb: KeyVerb, pattern: &str) -> String {
    let verb = verb.name();
    format!(
        "it needs a ClusterRole with the rule {{nonResourceURLs: [{pattern:?}], verbs: [{verb:?}]}}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rule_that_a_refusal_names_is_enough() {
        for (start, end, expected) in [
            ("/a/b", "", "/a/b"),
            ("/a/", "/a0", "/a/*"),
            ("/a/b", "/a/x", "/a/*"),
            ("/a", "/a/x", "/a*"),
            ("x", "\0", "*"),
        ] {
            let keys = KeyRange::etcd(start.into(), end.into());
            assert_eq!(pattern_of(&keys), expected);
            assert!(keys.is_covered_by(&[range_of(expected)]), "{expected}");
        }
    }
}
