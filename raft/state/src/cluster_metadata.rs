//! Cluster metadata beside the membership: which member ids were allocated, which are retired, the
//! tokens to join with, and [records](record) of several kinds.
//!
//! The current membership belongs to the Raft log. This part takes no revision and has no keys.

pub mod backup_timeline;
pub mod etcd_alarm;
pub mod lineage;
pub mod record;
pub mod request_table;
pub mod revision_times;
pub mod revocation;
pub mod setting;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

/// Permission to join the cluster, for anyone who knows the token's secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    /// SHA-256 of the secret. The secret itself is not stored.
    pub hash: [u8; 32],
    /// Whether it admits read replicas only.
    pub replica: bool,
    /// The name of the one member that it admits; `None` for any.
    pub name: Option<String>,
    /// Expiry, seconds since 1970. The member that receives a request to join compares it with its
    /// own clock; apply reads no clock.
    pub expires_s: u64,
}

impl JoinToken {
    fn digest(&self, id: &str) -> u128 {
        let mut hasher = Xxh3::new();
        hasher.update(b"T");
        for text in [Some(id), self.name.as_deref()] {
            // A missing name is hashed with a length that no name has.
            hasher.update(&text.map_or(u64::MAX, |text| text.len() as u64).to_le_bytes());
            hasher.update(text.unwrap_or_default().as_bytes());
        }
        hasher.update(&self.hash);
        hasher.update(&[u8::from(self.replica)]);
        hasher.update(&self.expires_s.to_le_bytes());
        hasher.digest128()
    }
}

/// Digest of a member id under a tag; 0 for no id.
fn digest_of_id(tag: u8, id: u64) -> u128 {
    let mut bytes = [tag; 9];
    bytes[1..].copy_from_slice(&id.to_le_bytes());
    if id == 0 { 0 } else { xxh3_128(&bytes) }
}

/// One change of the cluster metadata, as applied and stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterMetadataChange {
    /// Member ids up to this one are allocated.
    LastId(u64),
    /// The member with this id was removed: the id is never used again.
    Retired(u64),
    /// A token or a record was stored or deleted.
    Token(String, Option<JoinToken>),
}

/// Member ids, join tokens and records. O(1) to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterMetadata {
    last_id: u64,
    retired: OrdSet<u64>,
    tokens: OrdMap<String, JoinToken>,
    /// Wrapping sum of the digests of all parts.
    sum: u128,
}

impl ClusterMetadata {
    /// The highest member id allocated so far.
    pub fn last_id(&self) -> u64 {
        self.last_id
    }

    /// Whether the member with this id was removed: its messages are refused for good.
    pub fn is_retired(&self, id: u64) -> bool {
        self.retired.contains(&id)
    }

    /// All ids of removed members.
    pub fn retired(&self) -> &OrdSet<u64> {
        &self.retired
    }

    /// The changes that make this metadata from none.
    pub(crate) fn rows(&self) -> impl Iterator<Item = ClusterMetadataChange> {
        let retired = self.retired.iter().copied().map(ClusterMetadataChange::Retired);
        let tokens = self.tokens.iter();
        let tokens =
            tokens.map(|(id, row)| ClusterMetadataChange::Token(id.clone(), Some(row.clone())));
        [ClusterMetadataChange::LastId(self.last_id)].into_iter().chain(retired).chain(tokens)
    }

    pub fn apply(&mut self, change: &ClusterMetadataChange) {
        match change {
            ClusterMetadataChange::LastId(id) if *id > self.last_id => {
                self.replace(digest_of_id(b'I', self.last_id), digest_of_id(b'I', *id));
                self.last_id = *id;
            }
            ClusterMetadataChange::LastId(_) => {}
            ClusterMetadataChange::Retired(id) => {
                if self.retired.insert(*id).is_none() {
                    self.replace(0, digest_of_id(b'R', *id));
                }
            }
            ClusterMetadataChange::Token(id, token) => {
                let before = match token {
                    Some(token) => self.tokens.insert(id.clone(), token.clone()),
                    None => self.tokens.remove(id),
                };
                let digest =
                    |token: &Option<JoinToken>| token.as_ref().map_or(0, |token| token.digest(id));
                self.replace(digest(&before), digest(token));
            }
        }
    }

    fn replace(&mut self, before: u128, after: u128) {
        self.sum = self.sum.wrapping_sub(before).wrapping_add(after);
    }

    /// The part of the state's hash that the metadata adds, kept up to date with each change.
    pub fn sum(&self) -> u128 {
        self.sum
    }

    /// Recomputes [`ClusterMetadata::sum`] from the values in memory.
    pub(crate) fn recomputed_sum(&self) -> u128 {
        let ids = self.retired.iter().map(|id| digest_of_id(b'R', *id));
        let tokens = self.tokens.iter().map(|(id, token)| token.digest(id));
        ids.chain(tokens).fold(digest_of_id(b'I', self.last_id), u128::wrapping_add)
    }

    /// The changes that follow from a change of the membership: ids of new members are allocated,
    /// those of removed ones retired.
    pub(crate) fn after_membership_change(
        &self,
        before: &[u64],
        after: &[u64],
    ) -> Vec<ClusterMetadataChange> {
        let mut changes = Vec::new();
        if let Some(&highest) = after.iter().max()
            && highest > self.last_id
        {
            changes.push(ClusterMetadataChange::LastId(highest));
        }

        let removed = before.iter().filter(|id| !after.contains(id));
        changes.extend(removed.map(|id| ClusterMetadataChange::Retired(*id)));
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_ids_are_allocated_once_and_retired_on_removal() {
        let mut metadata = ClusterMetadata::default();
        let mut check = |before: &[u64], now: &[u64], last: u64, retired: &[u64]| {
            for change in metadata.after_membership_change(before, now) {
                metadata.apply(&change);
            }
            assert_eq!(metadata.last_id(), last, "{before:?} to {now:?}");
            assert_eq!(
                metadata.retired().iter().copied().collect::<Vec<_>>(),
                retired,
                "{before:?} to {now:?}"
            );
            assert_eq!(metadata.sum(), metadata.recomputed_sum(), "{before:?} to {now:?}");
        };
        check(&[], &[1, 2, 3], 3, &[]);
        check(&[1, 2, 3], &[1, 2, 3, 5], 5, &[]);
        check(&[1, 2, 3, 5], &[1, 3, 5], 5, &[2]);
        check(&[1, 3, 5], &[1], 5, &[2, 3, 5]);
    }
}
