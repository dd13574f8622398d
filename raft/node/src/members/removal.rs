//! Removal of a member: it revokes the member's certificates, so that the machine stays out until
//! it gets a token.

use raft_state::store::MemberKind;
use raft_state::{ClusterMetadata, MetadataRecord, Revocation, RevocationKind};
use tokio::time::Instant;

use crate::members::admin::{AdminClient, AdminError};
use crate::members::orders::no_such_member;
use crate::peer::certificates::certificate::{Certificate, now_us};

/// Why a member's certificate is not enough to join again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RejoinRefusal {
    /// The member was removed, or another machine has taken its name. A token lets it join with the
    /// same certificate.
    #[error(
        "{0} was removed from the cluster, or replaced: start it with --join and a token of `trireme cluster add`"
    )]
    Removed(String),
    /// An administrator has revoked the certificate.
    #[error(
        "the certificate of {0} is revoked: issue another, or remove peer.crt and join with a token"
    )]
    Revoked(String),
}

impl AdminClient {
    /// Removes a member. The revocation is stored first, so that no crash leaves a removed member
    /// without one; it takes effect when the id is retired.
    pub(crate) async fn remove(&self, id: u64, deadline: Instant) -> Result<(), AdminError> {
        // Simulated members have no certificates, and no wall clock.
        if self.peers.has_connections() {
            self.revoke_member(id, deadline).await?;
        }
        self.set_kind(id, MemberKind::Leaving, deadline).await.map(drop)
    }

    async fn revoke_member(&self, id: u64, deadline: Instant) -> Result<(), AdminError> {
        let members = self.confirmed_members(deadline).await?;
        let member = match members.iter().find(|member| member.id == id) {
            Some(member) if !member.name.is_empty() => member,
            // Nobody has joined under this id.
            Some(_) => return Ok(()),
            None if self.handler.removed_ids.contains(id) => return Ok(()),
            None => return Err(AdminError::Unknown(no_such_member(id))),
        };
        let earlier =
            self.metadata(deadline).await?.revocation(RevocationKind::RemovedMember, &member.name);
        if earlier.is_some_and(|earlier| earlier.member_id >= id) {
            return Ok(());
        }

        let revocation = Revocation::new(RevocationKind::RemovedMember, &member.name, now_us());
        let commands = vec![Revocation { member_id: id, ..revocation }.command()];
        let store = self.store.upgrade().ok_or(AdminError::Stopping)?;
        let stored = store.propose(commands, deadline.into_std()).await;
        stored.map(drop).map_err(|e| AdminError::DeadlineExceeded(e.to_string()))
    }

    /// Why the holder of a member's certificate may not join at this peer address without a token;
    /// `None` when it may.
    pub(crate) async fn rejoin_refusal(
        &self,
        certificate: &Certificate,
        peer_address: &str,
        deadline: Instant,
    ) -> Result<Option<RejoinRefusal>, AdminError> {
        // Read the members first. The state that is read afterwards then has the revocation of any
        // member that is leaving or gone.
        let members = self.confirmed_members(deadline).await?;
        let staying = || members.iter().filter(|member| member.kind != MemberKind::Leaving);
        let name = &certificate.user;
        let removal =
            self.metadata(deadline).await?.revocation(RevocationKind::RemovedMember, name);

        // `etcdctl member add` reserves an id for an address. Like a token, that is an
        // administrator's consent.
        let is_expected =
            staying().any(|member| member.name.is_empty() && member.peer_address == peer_address);
        let stays = |removal: &Revocation| {
            staying().any(|member| member.name == *name && member.id >= removal.member_id)
        };
        let is_removed = !is_expected && removal.is_some_and(|removal| !stays(&removal));

        let revocation = self.peers.headers.revocations.find(certificate);
        Ok(match revocation.map(|revocation| revocation.kind) {
            Some(RevocationKind::Serial | RevocationKind::User) => {
                Some(RejoinRefusal::Revoked(name.clone()))
            }
            Some(RevocationKind::ReplacedMember) => Some(RejoinRefusal::Removed(name.clone())),
            Some(RevocationKind::RemovedMember) | None => {
                is_removed.then(|| RejoinRefusal::Removed(name.clone()))
            }
        })
    }

    /// The latest metadata of the cluster.
    async fn metadata(&self, deadline: Instant) -> Result<ClusterMetadata, AdminError> {
        Ok(self.latest_state(deadline).await?.cluster_metadata().clone())
    }
}
