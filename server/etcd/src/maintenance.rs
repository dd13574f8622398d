//! The service `etcdserverpb.Maintenance`, without the snapshot: status, hashes, alarms, leadership.

use std::time::Instant;

use api_proto::etcd::etcdserverpb as pb;
use pb::alarm_request::AlarmAction;
use pb::downgrade_request::DowngradeAction;
use raft_state::store::memory_budget::MemoryUsage;
use raft_state::store::{PastRead, RefusalReason, StoreStatus, WriteRefusal};
use raft_state::{KeyRange, Snapshot};

use crate::messages::signed;
use crate::status::{Code, Status};
use crate::{API_VERSION, CLUSTER_VERSION, EtcdApi};

/// The alarm that is raised while writes are refused. This member reports it, also for another member's disk.
fn alarms(status: &StoreStatus, memory: Option<MemoryUsage>) -> Vec<pb::AlarmMember> {
    let kind = |refusal: &WriteRefusal| match refusal.reason {
        RefusalReason::NoSpace => pb::AlarmType::Nospace,
        RefusalReason::Diverged => pb::AlarmType::Corrupt,
    };
    let full = memory.is_some_and(MemoryUsage::is_full).then_some(pb::AlarmType::Nospace);
    let raised = status.refusal.as_ref().map(kind).or(full);
    raised.into_iter().map(|alarm| pb::AlarmMember { member_id: status.id, alarm: alarm.into() }).collect()
}

impl EtcdApi {
    pub(crate) fn status(&self) -> pb::StatusResponse {
        let status = self.store_status().borrow().clone();
        let size = signed(self.member.disk_bytes());
        let memory = self.store.memory_usage();
        let mut errors = match status.leader {
            Some(_) => Vec::new(),
            None => vec![Status::NO_LEADER.message.into_owned()],
        };
        // etcd's text of an alarm, with its trailing blank.
        let raised = alarms(&status, memory).into_iter();
        errors
            .extend(raised.map(|alarm| format!("memberID:{} alarm:{} ", alarm.member_id, alarm.alarm().as_str_name())));
        pb::StatusResponse {
            header: Some(self.current_header()),
            version: API_VERSION.to_owned(),
            db_size: size,
            leader: status.leader.unwrap_or(0),
            raft_index: status.applied_index,
            raft_term: status.term,
            raft_applied_index: status.applied_index,
            errors,
            // Freed space is reused at once: defragmenting would gain nothing.
            db_size_in_use: size,
            is_learner: status.members.iter().any(|member| member.id == status.id && !member.voter),
            storage_version: CLUSTER_VERSION.to_owned(),
            db_size_quota: memory.map_or(0, |memory| signed(memory.budget_bytes)),
            downgrade_info: Some(pb::DowngradeInfo::default()),
        }
    }

    /// The state hash, which includes leases.
    pub(crate) fn hash(&self) -> pb::HashResponse {
        let state = self.store.snapshot();
        pb::HashResponse { header: Some(self.header(state.revision())), hash: fold_hash(state.hash()) }
    }

    /// A hash of the keyspace at a revision: equal on all members, also after different compactions.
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
        let state = self.state_at(&latest, PastRead::of(KeyRange::ALL, revision), deadline).await?.snapshot;
        Ok(pb::HashKvResponse {
            header: Some(self.header(current)),
            hash: keyspace_hash(state).await?,
            compact_revision: if compacted == 0 { -1 } else { signed(compacted) },
            hash_revision: signed(revision),
        })
    }

    /// Lists alarms. The members themselves raise and clear them; a client cannot.
    pub(crate) fn alarm(&self, request: &pb::AlarmRequest) -> Result<pb::AlarmResponse, Status> {
        match request.action() {
            AlarmAction::Get => {
                let memory = self.store.memory_usage();
                let alarms = alarms(&self.store_status().borrow(), memory);
                Ok(pb::AlarmResponse { header: Some(self.current_header()), alarms })
            }
            AlarmAction::Deactivate => {
                Ok(pb::AlarmResponse { header: Some(self.current_header()), alarms: Vec::new() })
            }
            AlarmAction::Activate => Err(Status::new(
                Code::FailedPrecondition,
                "etcdserver: alarms are raised by the members themselves, none can be set",
            )),
        }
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
    pub(crate) fn downgrade(&self, request: &pb::DowngradeRequest) -> Result<pb::DowngradeResponse, Status> {
        match request.action() {
            DowngradeAction::Cancel => Err(Status::NO_DOWNGRADE),
            DowngradeAction::Validate | DowngradeAction::Enable => {
                let parts: Vec<&str> = request.version.split('.').collect();
                match parts.len() >= 2 && parts.iter().all(|part| part.parse::<u32>().is_ok()) {
                    true => Err(Status::DOWNGRADE_TARGET),
                    false => Err(Status::DOWNGRADE_FORMAT),
                }
            }
        }
    }
}

/// The hash of all live versions, independent of their order. It runs on a blocking thread: a large keyspace takes long.
async fn keyspace_hash(state: Snapshot) -> Result<u32, Status> {
    let everything = KeyRange::prefix(bytes::Bytes::new());
    let sum = move || {
        let digests = state.between(&everything).map(|entry| entry.digest);
        fold_hash(digests.fold(0_u128, u128::wrapping_add))
    };
    tokio::task::spawn_blocking(sum).await.map_err(|e| Status::new(Code::Internal, format!("etcdserver: {e}")))
}

fn fold_hash(hash: u128) -> u32 {
    let halves = hash ^ (hash >> 64);
    u32::try_from((halves ^ (halves >> 32)) & u128::from(u32::MAX)).expect("32 bits")
}

#[cfg(test)]
mod tests {
    use raft_state::store::{ProposeError, Rejection};

    use super::*;

    #[test]
    fn refused_writes_raise_an_alarm_and_return_etcds_error() {
        let check = |reason: RefusalReason, alarm: &str, code: Code, text: &str| {
            let refusal = WriteRefusal { reason, message: "why".to_owned() };
            let status = StoreStatus { id: 7, refusal: Some(refusal.clone()), ..StoreStatus::default() };
            let raised = alarms(&status, None);
            assert!(raised.len() == 1 && raised[0].member_id == 7, "{raised:?}");
            assert_eq!(raised[0].alarm().as_str_name(), alarm);
            let status = Status::from(ProposeError::NotApplied(Rejection::ReadOnly(refusal)));
            assert_eq!((status.code, &*status.message), (code, text));
        };
        check(RefusalReason::NoSpace, "NOSPACE", Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded");
        check(RefusalReason::Diverged, "CORRUPT", Code::DataLoss, "etcdserver: corrupt cluster");
        let using = |used_bytes| alarms(&StoreStatus::default(), Some(MemoryUsage { used_bytes, budget_bytes: 10 }));
        assert!(using(9).is_empty());
        assert_eq!(using(10)[0].alarm(), pb::AlarmType::Nospace);
    }
}
