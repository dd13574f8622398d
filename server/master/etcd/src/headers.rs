//! The header of etcd's responses: cluster, member, revision and term.

use api_proto::etcd::etcdserverpb as pb;
use raft_state::Revision;
use raft_state::store::StoreStatus;
use tokio::sync::watch;

use crate::messages::signed;

/// Creates response headers with the current status of the member.
pub(crate) struct Headers {
    pub(crate) cluster_id: u64,
    pub(crate) status: watch::Receiver<StoreStatus>,
}

impl Headers {
    /// The header of a response at a revision.
    pub(crate) fn at(&self, revision: Revision) -> pb::ResponseHeader {
        let status = self.status.borrow();
        pb::ResponseHeader {
            cluster_id: self.cluster_id,
            member_id: status.id,
            revision: signed(revision),
            raft_term: status.term,
        }
    }
}
