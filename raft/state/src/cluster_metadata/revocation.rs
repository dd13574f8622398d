//! Revocations of certificates, in the cluster metadata.

use super::record::{MetadataRecord, RecordValue};
use crate::ClusterMetadata;

/// Which certificates a revocation is about, by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RevocationKind {
    /// The one with this serial number: lower-case hexadecimal, without leading zeros.
    Serial,
    /// Those with this common name that were issued before the revocation.
    User,
    /// All members' certificates with this name, from the member's removal until another member has
    /// the name.
    RemovedMember,
    /// Members' certificates with this name that were issued before a machine joined under it with
    /// a token, except its own.
    ReplacedMember,
}

impl RevocationKind {
    /// The word that is stored, and shown to people.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Serial => "serial",
            Self::User => "user",
            Self::RemovedMember => "removed-member",
            Self::ReplacedMember => "replaced-member",
        }
    }

    /// The kind with this word.
    pub fn parse(word: &str) -> Option<Self> {
        let all = [Self::Serial, Self::User, Self::RemovedMember, Self::ReplacedMember];
        all.into_iter().find(|kind| kind.as_str() == word)
    }

    fn key(self, name: &str) -> String {
        format!("{}/{name}", self.as_str())
    }
}

/// A revocation. A later one of the same kind and name replaces it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revocation {
    /// What the name means.
    pub kind: RevocationKind,
    /// A serial number, a user or a member.
    pub name: String,
    /// The time of the revocation, in microseconds since 1970.
    pub at_us: i64,
    /// The id of a removed member; 0 when it was one of the cluster that this one was restored
    /// from, and for other kinds.
    pub member_id: u64,
    /// For a replaced member, SHA-256 of the public key of the machine that has taken its place;
    /// else zeros.
    pub kept_key: [u8; 32],
}

impl Revocation {
    /// A revocation without a member id and a kept key.
    pub fn new(kind: RevocationKind, name: impl Into<String>, at_us: i64) -> Self {
        Self { kind, name: name.into(), at_us, member_id: 0, kept_key: [0; 32] }
    }
}

impl MetadataRecord for Revocation {
    const PREFIX: &'static str = "revoked/";

    fn key(&self) -> String {
        self.kind.key(&self.name)
    }

    fn encode(&self) -> RecordValue {
        RecordValue {
            text: Some(format!("{} {}", self.at_us, self.member_id)),
            digest: self.kept_key,
        }
    }

    fn decode(key: &str, value: RecordValue) -> Option<Self> {
        let (kind, name) = key.split_once('/')?;
        let (at_us, member_id) = value.text.as_ref()?.split_once(' ')?;
        let revocation = Self::new(RevocationKind::parse(kind)?, name, at_us.parse().ok()?);
        Some(Self { member_id: member_id.parse().ok()?, kept_key: value.digest, ..revocation })
    }
}

impl ClusterMetadata {
    /// The revocation of this kind and name.
    pub fn revocation(&self, kind: RevocationKind, name: &str) -> Option<Revocation> {
        self.record_by_key(&kind.key(name))
    }

    /// All revocations, by kind and name, without those of members whose removal is not complete.
    pub fn revocations(&self) -> impl Iterator<Item = Revocation> + '_ {
        self.records().filter(|revocation| self.has_taken_effect(revocation))
    }

    /// False while the revoked member is still in the cluster: its revocation is stored before its
    /// removal, and the member drains in between.
    pub fn has_taken_effect(&self, revocation: &Revocation) -> bool {
        revocation.member_id == 0 || self.is_retired(revocation.member_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterMetadataChange, JoinToken};

    #[test]
    fn revocations_are_read_as_stored_and_tokens_are_none() {
        let mut metadata = ClusterMetadata::default();
        let token =
            JoinToken { hash: [1; 32], replica: false, name: Some("1 2".to_owned()), expires_s: 5 };
        metadata.apply(&ClusterMetadataChange::Token("0123abcd".to_owned(), Some(token)));
        let user = Revocation::new(RevocationKind::User, "https://issuer/jane doe", 7);
        let replaced = Revocation {
            kept_key: [9; 32],
            ..Revocation::new(RevocationKind::ReplacedMember, "m2", 8)
        };
        let removed =
            Revocation { member_id: 3, ..Revocation::new(RevocationKind::RemovedMember, "m3", 9) };
        for revocation in [&user, &replaced, &removed] {
            metadata.apply(&revocation.change());
            assert_eq!(
                metadata.revocation(revocation.kind, &revocation.name).as_ref(),
                Some(revocation)
            );
        }
        assert_eq!(metadata.revocation(RevocationKind::User, "m3"), None);
        assert_eq!(metadata.revocations().collect::<Vec<_>>(), [replaced.clone(), user.clone()]);
        metadata.apply(&ClusterMetadataChange::Retired(3));
        assert_eq!(metadata.revocations().collect::<Vec<_>>(), [removed, replaced, user]);
    }
}
