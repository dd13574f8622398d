//! The header of every peer message: protocol version, cluster, sender, addressee and feature
//! level. A message with a wrong one is refused.

use std::sync::Arc;

use parking_lot::RwLock;
use raft_membership::{Birth, is_same_founding};
use raft_proto::peer as pb;
use tonic::{Request, Status};

use crate::members::feature_level::{FEATURE_LEVEL, FeatureLevels};
use crate::peer::certificates::revocations::Revocations;
use crate::peer::identity::PeerIdentity;
use crate::raft::types::StoredMembership;
use crate::storage::state::removed_ids::RemovedIds;

/// The version of the peer protocol. Peers with another version are refused.
pub const PROTOCOL_VERSION: u32 = 1;

/// Makes outgoing headers, and checks incoming ones.
#[derive(Clone, Debug, Default)]
pub(crate) struct MessageHeaders {
    pub(crate) cluster: String,
    /// This member's id.
    pub(crate) id: u64,
    /// Messages of these members are refused.
    pub(crate) removed_ids: RemovedIds,
    pub(crate) revocations: Revocations,
    pub(crate) levels: Arc<FeatureLevels>,
    /// The committed membership, for the births of its founders.
    pub(crate) membership: Arc<RwLock<Arc<StoredMembership>>>,
    /// The peer whose call the messages belong to; `None` for answers to this member's own calls.
    pub(crate) caller: Option<PeerIdentity>,
}

impl MessageHeaders {
    /// The headers of one call of a peer: the sender in each message must be the one in its
    /// certificate.
    pub(crate) fn of_call<T>(&self, request: &Request<T>) -> Self {
        Self { caller: PeerIdentity::of(request), ..self.clone() }
    }

    /// The header of a message to a peer.
    pub(crate) fn to(&self, peer: u64) -> Option<pb::Header> {
        Some(pb::Header {
            protocol: PROTOCOL_VERSION,
            cluster: self.cluster.clone(),
            from: self.id,
            to: peer,
            founder_birth: self.founder_birth(peer),
            level: FEATURE_LEVEL,
        })
    }

    /// Founders have the lowest ids, so this is a founder's birth if one of the two members is a
    /// founder.
    pub(crate) fn founder_birth(&self, peer: u64) -> u64 {
        self.membership.read().get_node(&peer.min(self.id)).map_or(0, |founder| founder.birth)
    }

    /// Checks what a peer sent as its [`Self::founder_birth`].
    pub(crate) fn check_founding(&self, peer: u64, birth: u64) -> Result<(), Status> {
        if is_same_founding(Birth::new(self.founder_birth(peer)), Birth::new(birth)) {
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "members {peer} and {} belong to two clusters that were both founded as {}. Both keep their data: stop the masters of the one that you do not want",
            self.id, self.cluster
        )))
    }

    /// Checks the header of a message that arrived, and returns the sender.
    pub(crate) fn check(&self, header: Option<&pb::Header>) -> Result<u64, Status> {
        let Some(header) = header else {
            return Err(Status::failed_precondition("a peer message without a header"));
        };
        check_cluster(&self.cluster, header.protocol, &header.cluster)?;
        if self.removed_ids.contains(header.from) {
            return Err(Status::failed_precondition(format!(
                "member {} was removed from this cluster",
                header.from
            )));
        }
        if header.to != self.id {
            return Err(Status::failed_precondition(format!(
                "this is member {}, not {}",
                self.id, header.to
            )));
        }
        self.check_founding(header.from, header.founder_birth)?;
        if let Some(caller) = &self.caller {
            caller.check(header.from, &self.revocations)?;
        }
        self.levels.check_peer(header.level)?;
        Ok(header.from)
    }
}

pub(crate) fn check_cluster(ours: &str, protocol: u32, cluster: &str) -> Result<(), Status> {
    if protocol != PROTOCOL_VERSION {
        return Err(Status::failed_precondition(format!(
            "peer protocol version {protocol} is not supported, only {PROTOCOL_VERSION}"
        )));
    }
    if cluster != ours {
        return Err(Status::failed_precondition(format!(
            "this member belongs to cluster {ours}, not to {cluster}"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers() -> MessageHeaders {
        let removed_ids = RemovedIds::default();
        removed_ids.set(&imbl::OrdSet::unit(9));
        MessageHeaders { cluster: "c1".to_owned(), id: 2, removed_ids, ..MessageHeaders::default() }
    }

    #[test]
    fn a_wrong_header_is_refused_with_the_reason() {
        let good = pb::Header {
            protocol: PROTOCOL_VERSION,
            cluster: "c1".to_owned(),
            from: 1,
            to: 2,
            founder_birth: 0,
            level: FEATURE_LEVEL,
        };
        let check = |change: &dyn Fn(&mut pb::Header), expected: &str| {
            let mut header = good.clone();
            change(&mut header);
            let status = headers().check(Some(&header)).expect_err(expected);
            assert_eq!(status.code(), tonic::Code::FailedPrecondition);
            assert_eq!(status.message(), expected);
        };
        check(&|h| h.protocol = 7, "peer protocol version 7 is not supported, only 1");
        check(&|h| h.cluster = "c2".to_owned(), "this member belongs to cluster c1, not to c2");
        check(&|h| h.to = 3, "this is member 2, not 3");
        check(&|h| h.from = 9, "member 9 was removed from this cluster");
        assert_eq!(headers().check(Some(&good)).expect("a good header"), 1);
        assert!(headers().check(None).is_err());

        let of_old_release = pb::Header { level: 0, ..good };
        let headers = headers();
        assert!(headers.check(Some(&of_old_release)).is_ok());
        headers.levels.observe(11);
        let status = headers.check(Some(&of_old_release)).expect_err("the gate is closed");
        assert!(status.message().contains("release by release"), "{status}");
    }
}
