//! The member behind etcd's API: its sizes, its leadership and its membership.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use raft_node::{AdminError, Feature, Node};
use raft_state::store::{self, BoxFuture, MemberKind, Store};
use server_etcd::{Code, EtcdApi, LocalMember, Membership, Status};
use trireme_process::units;

/// The API of a member. Beside Kubernetes' API the objects of that API are for reading only.
pub fn api(store: Arc<dyn Store>, member: EtcdMember, cluster_id: String, registry_is_free: bool) -> Arc<EtcdApi> {
    let read_only = (!registry_is_free).then(|| Bytes::from_static(b"/registry/"));
    let member = Arc::new(member);
    EtcdApi::new(server_etcd::Options { store, member, cluster_id, read_only, peer_scheme: "https" })
}

/// The member behind the port.
pub struct EtcdMember {
    /// The Raft node.
    pub node: Arc<Node>,
    /// Holds log, state and snapshots.
    pub data_dir: PathBuf,
}

impl LocalMember for EtcdMember {
    fn disk_bytes(&self) -> u64 {
        folder_bytes(&self.data_dir)
    }

    fn memory_bytes(&self) -> u64 {
        let pages = std::fs::read_to_string("/proc/self/statm").ok();
        let resident = pages.and_then(|text| text.split(' ').nth(1)?.parse::<u64>().ok());
        resident.unwrap_or(0) * units::page_bytes()
    }

    fn move_leader(&self, to: u64, deadline: Instant) -> BoxFuture<'_, Result<(), Status>> {
        // A member that refuses takes over no later than one that does not answer.
        Box::pin(async move { self.node.transfer(to, deadline).await.map_err(|e| failed(&e, Status::TIMEOUT)) })
    }

    fn is_upgraded(&self) -> bool {
        self.node.levels().allow(Feature::EtcdUsers)
    }

    fn membership(&self) -> Option<&dyn Membership> {
        Some(self)
    }
}

impl Membership for EtcdMember {
    fn list(&self, deadline: Instant) -> BoxFuture<'_, Result<Vec<store::Member>, Status>> {
        Box::pin(async move {
            let status = self.node.cluster_status(deadline).await.map_err(|e| failed(&e, Status::TIMEOUT))?;
            Ok(status.members.into_iter().map(|m| m.member).collect())
        })
    }

    fn add(&self, peer_address: String, learner: bool, deadline: Instant) -> BoxFuture<'_, Result<u64, Status>> {
        let kind = if learner { MemberKind::Standby } else { MemberKind::Master };
        Box::pin(async move {
            let member = store::Member { peer_address, kind, ..store::Member::default() };
            self.node.add_member(&member, deadline).await.map_err(|e| failed(&e, Status::PEER_URL_EXISTS))
        })
    }

    fn remove(&self, id: u64, deadline: Instant) -> BoxFuture<'_, Result<(), Status>> {
        Box::pin(async move {
            let removed = self.node.remove(id, deadline).await;
            removed.map_err(|e| failed(&e, Status::MEMBER_NOT_ENOUGH_STARTED))
        })
    }

    fn promote(&self, id: u64, deadline: Instant) -> BoxFuture<'_, Result<(), Status>> {
        Box::pin(async move {
            let status = self.node.cluster_status(deadline).await.map_err(|e| failed(&e, Status::TIMEOUT))?;
            let member = status.members.iter().find(|m| m.member.id == id).ok_or(Status::MEMBER_NOT_FOUND)?;
            let policy = self.node.autopilot();
            let behind = status.last_index.saturating_sub(member.matched_index);
            if member.member.name.is_empty() || member.silent >= policy.fresh || behind > policy.lag_entries {
                return Err(Status::LEARNER_NOT_READY);
            }
            let promoted = self.node.promote(id, deadline).await;
            let note =
                promoted.map_err(|e| failed(&e, Status::new(Code::FailedPrecondition, format!("etcdserver: {e}"))))?;
            // It votes as soon as that keeps the number of voters odd.
            if note.is_empty() {
                Ok(())
            } else {
                Err(Status::new(Code::FailedPrecondition, format!("etcdserver: {note}")))
            }
        })
    }

    fn update(&self, id: u64, peer_address: String, deadline: Instant) -> BoxFuture<'_, Result<(), Status>> {
        Box::pin(async move {
            let updated = self.node.set_peer_address(id, &peer_address, deadline).await;
            updated.map_err(|e| failed(&e, Status::PEER_URL_EXISTS))
        })
    }
}

/// Why the membership did not change, in etcd's words; `refused` is what a refusal means here.
fn failed(error: &AdminError, refused: Status) -> Status {
    match error {
        AdminError::Unknown(_) => Status::MEMBER_NOT_FOUND,
        AdminError::Refused(why) => {
            tracing::info!(why, "a change of the members was refused");
            refused
        }
        AdminError::DeadlineExceeded(_) => Status::TIMEOUT,
        AdminError::Stopping => Status::STOPPED,
    }
}

/// The size of a folder's files. Files come and go meanwhile: one that is gone counts nothing.
fn folder_bytes(folder: &std::path::Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(folder) else { return 0 };
    let size = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => folder_bytes(&entry.path()),
        Ok(metadata) => metadata.len(),
        Err(_) => 0,
    };
    entries.filter_map(Result::ok).map(size).sum()
}
