//! The revocations that are in force on this member, and which certificate may speak as which
//! member id.

use std::collections::{BTreeMap, BTreeSet};

use futures::{Stream, stream};
use raft_state::store::StoreStatus;
use raft_state::{ClusterMetadata, Revocation, RevocationKind};
use tokio::sync::watch;

use super::certificate::{Certificate, MASTERS_GROUP};
use super::guard::{Guarded, Validity};

/// The revocations, as far as this member has applied the log. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Revocations(watch::Sender<Known>);

#[derive(Debug, Default)]
struct Known {
    metadata: ClusterMetadata,
    /// The highest id that a member of each name is known to have had.
    newest: BTreeMap<String, u64>,
    /// The names of the members in this member's log.
    names: BTreeMap<u64, String>,
    /// The serial numbers of removed names' certificates whose holders say that they have joined
    /// again.
    returned: BTreeSet<String>,
    /// Whether this member leads or keeps up with a leader, and so knows all members.
    is_current: bool,
}

impl Known {
    fn is_in_force(&self, revocation: &Revocation) -> bool {
        let has_successor =
            || self.newest.get(&revocation.name).is_some_and(|id| *id > revocation.member_id);
        self.metadata.has_taken_effect(revocation)
            && !(revocation.kind == RevocationKind::RemovedMember && has_successor())
    }

    fn find(&self, certificate: &Certificate) -> Option<Revocation> {
        let by_name = |kind| self.metadata.revocation(kind, &certificate.user);
        let is_earlier = |revocation: &Revocation| certificate.issued_us <= revocation.at_us;
        let by_serial = self.metadata.revocation(RevocationKind::Serial, &certificate.serial);
        let found = by_serial.or_else(|| by_name(RevocationKind::User).filter(is_earlier));
        if found.is_some() || !certificate.is_member() {
            return found;
        }

        let replaced = by_name(RevocationKind::ReplacedMember).filter(is_earlier);
        let replaced = replaced.filter(|revocation| revocation.kept_key != certificate.key_hash);
        if replaced.is_some() || self.returned.contains(&certificate.serial) {
            return replaced;
        }
        by_name(RevocationKind::RemovedMember).filter(|revocation| self.is_in_force(revocation))
    }

    /// Records the highest id of each name. Returns whether one has changed.
    fn learn<'a>(&mut self, members: impl Iterator<Item = (u64, &'a str)>) -> bool {
        let mut is_news = false;
        for (id, name) in members {
            if self.newest.get(name).is_none_or(|known| *known < id) {
                self.newest.insert(name.to_owned(), id);
                is_news = true;
            }
        }
        is_news
    }
}

impl Revocations {
    /// The revocation that applies to a certificate. Revocations by serial number or user take
    /// precedence over those of members.
    pub fn find(&self, certificate: &Certificate) -> Option<Revocation> {
        self.0.borrow().find(certificate)
    }

    /// All revocations that are in force.
    pub fn all(&self) -> Vec<Revocation> {
        let known = self.0.borrow();
        known.metadata.revocations().filter(|revocation| known.is_in_force(revocation)).collect()
    }

    /// Whether a certificate is revoked: now, and again whenever that may have changed.
    pub fn follow(
        &self,
        certificate: Certificate,
    ) -> (bool, impl Stream<Item = bool> + Send + use<>) {
        let mut known = self.0.subscribe();
        let is_revoked = known.borrow_and_update().find(&certificate).is_some();
        let changes = stream::unfold((known, certificate), |(mut known, certificate)| async move {
            known.changed().await.ok()?;
            let is_revoked = known.borrow_and_update().find(&certificate).is_some();
            Some((is_revoked, (known, certificate)))
        });
        (is_revoked, changes)
    }

    /// Guards the stream of a peer with this certificate.
    pub fn guard<S>(&self, stream: S, certificate: &Certificate) -> (Guarded<S>, Validity) {
        let (is_revoked, changes) = self.follow(certificate.clone());
        Guarded::new(stream, certificate.not_after_s, is_revoked, changes)
    }

    /// Updates the revocations from the applied state.
    pub(crate) fn set(&self, metadata: &ClusterMetadata) {
        if self.0.borrow().metadata.sum() != metadata.sum() {
            self.0.send_modify(|known| known.metadata = metadata.clone());
        }
    }

    /// Records ids and names of members, including those that another member reports. A member that
    /// was away while a removed master joined again must not refuse it: that master may be the
    /// leader that it has to catch up with.
    pub(crate) fn learn<'a>(&self, members: impl Iterator<Item = (u64, &'a str)>) {
        self.0.send_if_modified(|known| known.learn(members));
    }

    /// Accepts a removed master's claim that it has joined again under this id, until this member
    /// has a leader. Without a leader it cannot verify the claim, and the two may be the only
    /// majority. A removed master that has merely restarted has its old id or none.
    pub(crate) fn hear_return(&self, certificate: &Certificate, id: u64) {
        self.0.send_if_modified(|known| {
            let is_new_id = !known.metadata.is_retired(id) && !known.names.contains_key(&id);
            let may_vote = certificate.is_in(MASTERS_GROUP);
            if known.is_current || !may_vote || !is_new_id {
                return false;
            }
            let had_earlier_id = known.find(certificate).is_some_and(|revocation| {
                revocation.kind == RevocationKind::RemovedMember && id > revocation.member_id
            });
            if !had_earlier_id {
                return false;
            }

            tracing::warn!(
                name = certificate.user,
                id,
                "a removed name has joined again, by its own word: accepting it until there is a leader"
            );
            known.returned.insert(certificate.serial.clone())
        });
    }

    /// Records the membership, and whether it is the latest.
    pub(crate) fn set_members(&self, status: &StoreStatus) {
        self.0.send_if_modified(|known| {
            // An id without a name is only reserved.
            let named = status.members.iter().filter(|member| !member.name.is_empty());
            known.names = named.clone().map(|member| (member.id, member.name.clone())).collect();
            known.is_current = status.ready || status.leads;

            let mut has_forgotten = false;
            if known.is_current {
                has_forgotten = !std::mem::take(&mut known.returned).is_empty();
            }
            let has_learned = known.learn(named.map(|member| (member.id, member.name.as_str())));
            has_learned || has_forgotten
        });
    }

    /// Whether the holder of a certificate with this name may be the member with this id. A member
    /// that is behind accepts any unknown id: Raft requires that it follows a leader that it has
    /// not heard of.
    pub(crate) fn may_be(&self, name: &str, id: u64) -> bool {
        let known = self.0.borrow();
        match known.names.get(&id) {
            Some(known_name) => known_name == name,
            None => !known.is_current,
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_state::store::Member;
    use raft_state::{ClusterMetadataChange, MetadataRecord};

    use super::*;

    fn certificate(user: &str, group: &str, issued_us: i64, key: u8) -> Certificate {
        let (user, groups, serial) = (user.to_owned(), vec![group.to_owned()], format!("{key:x}"));
        Certificate { user, groups, serial, key_hash: [key; 32], issued_us, not_after_s: i64::MAX }
    }

    fn with(changes: &[ClusterMetadataChange]) -> Revocations {
        let (revocations, mut metadata) = (Revocations::default(), ClusterMetadata::default());
        changes.iter().for_each(|change| metadata.apply(change));
        revocations.set(&metadata);
        revocations
    }

    #[test]
    fn each_kind_revokes_its_certificates_and_no_others() {
        let revocations = with(&[
            Revocation::new(RevocationKind::Serial, "a", 10).change(),
            Revocation::new(RevocationKind::User, "jane", 10).change(),
            Revocation {
                kept_key: [7; 32],
                ..Revocation::new(RevocationKind::ReplacedMember, "m2", 10)
            }
            .change(),
            Revocation::new(RevocationKind::RemovedMember, "m3", 10).change(),
        ]);
        for (certificate, expected) in [
            (certificate("bob", "dev", 20, 10), Some(RevocationKind::Serial)),
            (certificate("bob", "dev", 5, 1), None),
            (certificate("jane", "dev", 10, 1), Some(RevocationKind::User)),
            (certificate("jane", "dev", 11, 1), None),
            (certificate("m2", MASTERS_GROUP, 5, 1), Some(RevocationKind::ReplacedMember)),
            (certificate("m2", MASTERS_GROUP, 5, 7), None),
            (certificate("m2", MASTERS_GROUP, 11, 1), None),
            (certificate("m3", MASTERS_GROUP, 11, 1), Some(RevocationKind::RemovedMember)),
            (certificate("m3", "dev", 5, 1), None),
        ] {
            assert_eq!(
                revocations.find(&certificate).map(|found| found.kind),
                expected,
                "{certificate:?}"
            );
        }
    }

    #[test]
    fn a_removal_counts_from_the_retired_id_to_a_successor() {
        let removed =
            Revocation { member_id: 3, ..Revocation::new(RevocationKind::RemovedMember, "m3", 10) };
        let m3 = certificate("m3", MASTERS_GROUP, 5, 1);
        assert_eq!(with(&[removed.change()]).find(&m3), None, "it drains");
        let revocations = with(&[removed.change(), ClusterMetadataChange::Retired(3)]);
        revocations.learn([(3, "m3"), (4, "m4")].into_iter());
        assert_eq!(
            (revocations.find(&m3), revocations.all()),
            (Some(removed.clone()), vec![removed])
        );
        revocations.learn([(5, "m3")].into_iter());
        assert_eq!((revocations.find(&m3), revocations.all()), (None, Vec::new()));
    }

    #[test]
    fn a_return_counts_only_with_a_new_id_and_without_a_leader() {
        let removed =
            Revocation { member_id: 3, ..Revocation::new(RevocationKind::RemovedMember, "m3", 10) };
        let members = vec![Member { id: 4, name: "m4".to_owned(), ..Member::default() }];
        let status =
            |ready| StoreStatus { members: members.clone(), ready, ..StoreStatus::default() };
        for (group, id, ready, is_accepted) in [
            (MASTERS_GROUP, 5, false, true),
            (MASTERS_GROUP, 5, true, false),
            (MASTERS_GROUP, 4, false, false),
            (MASTERS_GROUP, 3, false, false),
            (MASTERS_GROUP, 0, false, false),
            (crate::REPLICAS_GROUP, 5, false, false),
        ] {
            let revocations = with(&[removed.change(), ClusterMetadataChange::Retired(3)]);
            let m3 = certificate("m3", group, 5, 1);
            revocations.set_members(&status(ready));
            revocations.hear_return(&m3, id);
            assert_eq!(revocations.find(&m3).is_none(), is_accepted, "{group} {id} {ready}");
            assert!(
                revocations.find(&certificate("m3", group, 5, 2)).is_some(),
                "another certificate"
            );

            revocations.set_members(&status(true));
            assert!(revocations.find(&m3).is_some(), "the leader's membership lacks it");
        }
    }

    #[test]
    fn an_unknown_id_passes_only_while_this_member_is_behind() {
        let revocations = Revocations::default();
        let members = vec![Member { id: 2, name: "m2".to_owned(), ..Member::default() }];
        for ready in [false, true] {
            revocations.set_members(&StoreStatus {
                members: members.clone(),
                ready,
                ..StoreStatus::default()
            });
            let found =
                [("m2", 2), ("m3", 2), ("m2", 9)].map(|(name, id)| revocations.may_be(name, id));
            assert_eq!(found, [true, false, !ready]);
        }
    }
}
