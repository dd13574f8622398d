//! The service `etcdserverpb.Maintenance`, without snapshots and alarms: status, hashes,
//! leadership.

use std::time::Instant;

use api_proto::etcd::etcdserverpb as pb;
use pb::downgrade_request::DowngradeAction;
use raft_state::store::PastRead;
use raft_state::{KeyRange, Snapshot};

use crate::messages::signed;
use crate::status::Status;
use crate::{API_VERSION, CLUSTER_VERSION, EtcdApi};

impl EtcdApi {
    pub(crate) fn status(&self) -> pb::StatusResponse {
        let status = self.store_status().borrow().clone();
        let size = signed(self.database_bytes());
        let mut errors = match status.leader {
            Some(_) => Vec::new(),
            None => vec![Status::NO_LEADER.message.into_owned()],
        };
        // etcd's text of an alarm, with its trailing blank.
        let raised = self.alarms().into_iter();
        errors.extend(raised.map(|alarm| {
            format!("memberID:{} alarm:{} ", alarm.member_id, alarm.alarm().as_str_name())
        }));

        pb::StatusResponse {
            header: Some(self.current_header()),
            version: API_VERSION.to_owned(),
            db_size: size,
            leader: status.leader.unwrap_or(0),
            raft_index: status.applied_index,
            raft_term: status.term,
            raft_applied_index: status.applied_index,
            errors,
            // The size counts no deleted data, so defragmenting does not change it.
            db_size_in_use: size,
            is_learner: status.members.iter().any(|member| member.id == status.id && !member.voter),
            storage_version: CLUSTER_VERSION.to_owned(),
            db_size_quota: signed(self.quota_bytes()),
            downgrade_info: Some(pb::DowngradeInfo::default()),
        }
    }

    pub(crate) async fn defragment(&self) -> Result<pb::DefragmentResponse, Status> {
        self.member.defragment().await.map_err(Status::internal)?;
        Ok(pb::DefragmentResponse { header: None })
    }

    /// The state hash, which includes leases.
    pub(crate) fn hash(&self) -> pb::HashResponse {
        let state = self.store.snapshot();
        pb::HashResponse {
            header: Some(self.header(state.revision())),
            hash: fold_hash(state.hash()),
        }
    }

    /// A hash of the keyspace at a revision: equal on all members, also after different
    /// compactions.
    pub(crate) async fn hash_kv(
        &self,
        request: pb::HashKvRequest,
        deadline: Instant,
    ) -> Result<pb::HashKvResponse, Status> {
        let latest = self.store.snapshot();
        let current = latest.revision();
        let revision = match u64::try_from(request.revision) {
            Ok(0) | Err(_) => current,
            Ok(revision) => revision,
        };
        let compacted = latest.compacted();

        let (state, _room) =
            self.state_at(&latest, PastRead::of(KeyRange::ALL, revision), None, deadline).await?;
        Ok(pb::HashKvResponse {
            header: Some(self.header(current)),
            hash: keyspace_hash(state.snapshot).await?,
            compact_revision: if compacted == 0 { -1 } else { signed(compacted) },
            hash_revision: signed(revision),
        })
    }

    pub(crate) async fn move_leader(
        &self,
        request: pb::MoveLeaderRequest,
        deadline: Instant,
    ) -> Result<pb::MoveLeaderResponse, Status> {
        let status = self.store_status().borrow().clone();
        if status.leader != Some(status.id) {
            return Err(Status::NOT_LEADER);
        }
        if !status.members.iter().any(|member| member.id == request.target_id && member.voter) {
            return Err(Status::BAD_TRANSFEREE);
        }
        if request.target_id != status.id {
            self.member.move_leader(request.target_id, deadline).await?;
        }
        Ok(pb::MoveLeaderResponse { header: None })
    }

    /// Validates a downgrade as etcd does, and refuses it: there is only one version.
    pub(crate) fn downgrade(
        &self,
        request: &pb::DowngradeRequest,
    ) -> Result<pb::DowngradeResponse, Status> {
        match request.action() {
            DowngradeAction::Cancel => Err(Status::NO_DOWNGRADE),
            DowngradeAction::Validate | DowngradeAction::Enable => {
                let parts: Vec<&str> = request.version.split('.').collect();
                let is_version =
                    parts.len() >= 2 && parts.iter().all(|part| part.parse::<u32>().is_ok());
                Err(if is_version { Status::DOWNGRADE_TARGET } else { Status::DOWNGRADE_FORMAT })
            }
        }
    }
}

/// The hash of all live versions, independent of their order. It runs on a blocking thread: a large
/// keyspace takes long.
async fn keyspace_hash(state: Snapshot) -> Result<u32, Status> {
    let everything = KeyRange::prefix(bytes::Bytes::new());
    let sum = move || {
        let digests = state.between(&everything).map(|entry| entry.digest);
        fold_hash(digests.fold(0_u128, u128::wrapping_add))
    };
    tokio::task::spawn_blocking(sum).await.map_err(Status::internal)
}

/// Folds a hash to 32 bits. The result is never 0, which the gateway's JSON would omit.
fn fold_hash(hash: u128) -> u32 {
    let halves = hash ^ (hash >> 64);
    u32::try_from((halves ^ (halves >> 32)) & u128::from(u32::MAX)).expect("32 bits").max(1)
}
