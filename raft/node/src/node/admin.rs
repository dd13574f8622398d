//! A member's commands about the membership. The leader carries them out.

use std::time::Instant;

use raft_state::store::{Member, MemberKind};

use crate::members::admin::AdminError;
use crate::members::removal::RejoinRefusal;
use crate::members::status::ClusterStatus;
use crate::node::Node;
use crate::peer::certificates::certificate::Certificate;

impl Node {
    /// The members and their progress, as the leader sees them. It needs no quorum.
    ///
    /// # Errors
    /// When no leader answers before the deadline.
    pub async fn cluster_status(&self, deadline: Instant) -> Result<ClusterStatus, AdminError> {
        self.admin.status(deadline.into()).await
    }

    /// As [`Node::cluster_status`], once no member is [`Unheard`](crate::Liveness::Unheard).
    ///
    /// # Errors
    /// When no leader can tell before the deadline.
    pub async fn settled_cluster_status(
        &self,
        deadline: Instant,
    ) -> Result<ClusterStatus, AdminError> {
        self.admin.settled_status(deadline.into()).await
    }

    /// The latest committed members, confirmed by a quorum. A refusal may rest on these.
    ///
    /// # Errors
    /// When no quorum answers before the deadline.
    pub async fn confirmed_members(&self, deadline: Instant) -> Result<Vec<Member>, AdminError> {
        self.admin.confirmed_members(deadline.into()).await
    }

    /// Adds a member as a learner, and returns the id that it has from now on. Autopilot promotes
    /// it when it is a master, has caught up, and the number of voters stays odd. `member.id` is
    /// ignored. A member without a name reserves an id: the member that joins with this peer
    /// address gets it.
    ///
    /// # Errors
    /// When a living member has its name, or no leader added it before the deadline.
    pub async fn add_member(&self, member: &Member, deadline: Instant) -> Result<u64, AdminError> {
        self.admin.add(member, deadline.into()).await
    }

    /// Makes a demoted master a voter again, and waits until it votes. When it cannot vote yet,
    /// returns what it waits for.
    ///
    /// # Errors
    /// When it is a read replica or leaving, or no leader did it before the deadline.
    pub async fn promote(&self, id: u64, deadline: Instant) -> Result<String, AdminError> {
        self.admin.set_kind(id, MemberKind::Master, deadline.into()).await
    }

    /// Makes a voter a learner until it is promoted again. When no other master is ready to vote, a
    /// second voter may be demoted with it, so that their number stays odd.
    ///
    /// # Errors
    /// When the other voters would be no quorum, or no leader did it before the deadline.
    pub async fn demote(&self, id: u64, deadline: Instant) -> Result<(), AdminError> {
        self.admin.set_kind(id, MemberKind::Standby, deadline.into()).await.map(drop)
    }

    /// Removes a member for good, and revokes its certificates. While it lives it has
    /// [`Autopilot::drain`](crate::Autopilot::drain) to finish what it serves, or until it calls
    /// [`Node::leave`].
    ///
    /// # Errors
    /// When the other voters would be no quorum, or no leader did it before the deadline.
    pub async fn remove(&self, id: u64, deadline: Instant) -> Result<(), AdminError> {
        self.admin.remove(id, deadline.into()).await
    }

    /// Why the holder of a member's certificate may not join at this peer address without a token;
    /// `None` when it may.
    ///
    /// # Errors
    /// When no leader answers before the deadline.
    pub async fn rejoin_refusal(
        &self,
        certificate: &Certificate,
        peer_address: &str,
        deadline: Instant,
    ) -> Result<Option<RejoinRefusal>, AdminError> {
        self.admin.rejoin_refusal(certificate, peer_address, deadline.into()).await
    }

    /// Sets the peer address of a member in the membership. The member itself must be configured to
    /// listen there.
    ///
    /// # Errors
    /// When there is no such member, another has that address, or no leader did it before the
    /// deadline.
    pub async fn set_peer_address(
        &self,
        id: u64,
        peer_address: &str,
        deadline: Instant,
    ) -> Result<(), AdminError> {
        self.admin.set_address(id, peer_address, deadline.into()).await
    }

    /// Transfers leadership to a member, from whichever member leads.
    ///
    /// # Errors
    /// When that member does not vote or does not answer, or it has not taken over before the
    /// deadline.
    pub async fn transfer(&self, to: u64, deadline: Instant) -> Result<(), AdminError> {
        self.admin.transfer(to, deadline.into()).await
    }

    /// Tells the leader that this member, which is being removed, has stopped serving: it need not
    /// be drained any longer.
    ///
    /// # Errors
    /// When it is not being removed, or no leader answered before the deadline.
    pub async fn leave(&self, deadline: Instant) -> Result<(), AdminError> {
        self.admin.leave(deadline.into()).await
    }
}
