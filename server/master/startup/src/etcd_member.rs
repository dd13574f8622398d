//! The member behind etcd's API: its metrics, its leadership and its membership.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use raft_node::{AdminError, ClusterStatus, Identity, Liveness, Node, Revocations};
use raft_state::store::{self, BoxFuture, MemberKind, Store, StoreStatus};
use raft_state::{Feature, Keyring};
use tokio::sync::watch;
use trireme_etcd_api::metrics::MetricsPage;
use trireme_etcd_api::{Code, EtcdApi, LocalMember, Membership, Settings, Status, VoterHealth};
use trireme_etcd_port::{Audience, EtcdPort};
use trireme_operations::monitoring::MemoryPools;
pub use trireme_process::memory_limit::memory_limit_bytes;
use trireme_process::{shutdown, systemd, units};

pub use crate::args::budget_bytes;
use crate::exit::{self, ExitReason};
use crate::readiness;
use crate::tasks::Tasks;

/// How long a removed member tries to report that it has stopped. The others remove it without
/// that, too.
const LEAVE_LIMIT: Duration = Duration::from_secs(5);
/// How long clients wait for a starting member's quorum: enough for the other members to restart.
/// After that, a lone survivor serves, so that it can give a snapshot.
const FIRST_QUORUM_WAIT: Duration = Duration::from_secs(60);

/// Writes more metrics.
pub type MetricsWriter = Box<dyn Fn(&mut MetricsPage) + Send + Sync>;

/// etcd's API on a master. Where the Kubernetes API runs too, its objects are read-only here.
pub(crate) fn api(
    memory: MemoryPools,
    keyring: Arc<dyn Keyring>,
    registry_is_free: bool,
) -> Arc<EtcdApi> {
    let read_only = if registry_is_free { None } else { Some(Bytes::from_static(b"/registry/")) };
    EtcdMember { node: memory.node.clone(), memory, keyring: Some(keyring), more_metrics: None }
        .into_api(read_only, Settings::default())
}

/// Refuses to start an empty store in a directory that has the data of etcd or of `trireme etcd`.
pub(crate) fn check_data_dir(directory: &Path) -> Result<()> {
    let is_etcds = ["member/snap", "member/wal", "trireme/identity"]
        .iter()
        .any(|name| directory.join(name).exists());
    ensure!(
        !is_etcds || Identity::read(directory)?.is_some(),
        "{} has etcd's data: serve it with `trireme etcd` and etcd's flags, or choose another --data-dir",
        directory.display()
    );
    Ok(())
}

/// Serves only etcd's API, until `stop` turns true or the cluster removes the member. Then it stops
/// the member.
pub fn serve(
    node: Arc<Node>,
    ports: Vec<EtcdPort>,
    settings: Settings,
    more_metrics: MetricsWriter,
    mut stop: watch::Receiver<bool>,
) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let memory = MemoryPools { node: node.clone(), requests: Arc::default(), api: None };
        let api = EtcdMember {
            node: node.clone(),
            memory: memory.clone(),
            keyring: None,
            more_metrics: Some(more_metrics),
        }
        .into_api(None, settings);

        let mut tasks = Tasks::default();
        tasks.spawn_background(memory.guard(false));
        tasks.spawn_background(readiness::notify_systemd(node.clone(), None));
        for port in ports {
            tasks.spawn_server(|stop| serve_once_ready(port, api.clone(), node.status(), stop));
        }

        let reason = tokio::select! {
            () = shutdown::requested(&mut stop) => ExitReason::Signal,
            reason = exit::removal(&node) => reason,
        };

        systemd::stopping();
        tasks.shut_down(&node).await?;
        if reason == ExitReason::Leaving {
            let _ = node.leave(Instant::now() + LEAVE_LIMIT).await;
        }
        if reason != ExitReason::Signal {
            tracing::warn!(
                "the member has been permanently removed from the cluster: empty its data directory before adding it again"
            );
        }
        node.shutdown().await;
        Ok(())
    })
}

/// As in etcd, clients' connections wait for the first quorum. The answer "no leader" would end
/// their watches for good.
async fn serve_once_ready(
    port: EtcdPort,
    api: Arc<EtcdApi>,
    mut status: watch::Receiver<StoreStatus>,
    mut stop: watch::Receiver<bool>,
) {
    if port.audience() != Audience::Monitoring {
        tokio::select! {
            _ = status.wait_for(|status| status.ready) => {}
            () = tokio::time::sleep(FIRST_QUORUM_WAIT) => {}
            () = shutdown::requested(&mut stop) => return,
        }
    }
    port.serve(api, Revocations::default(), None, stop).await;
}

/// The member behind the port.
struct EtcdMember {
    node: Arc<Node>,
    memory: MemoryPools,
    keyring: Option<Arc<dyn Keyring>>,
    more_metrics: Option<MetricsWriter>,
}

impl EtcdMember {
    fn into_api(self, read_only: Option<Bytes>, settings: Settings) -> Arc<EtcdApi> {
        let store = self.node.clone();
        let cluster_id = store.cluster_id().to_owned();
        let memory = self.memory.requests.clone();
        EtcdApi::new(trireme_etcd_api::Options {
            store,
            member: Arc::new(self),
            cluster_id,
            read_only,
            settings,
            memory,
        })
    }

    async fn settled_status(&self, deadline: Instant) -> Result<ClusterStatus, Status> {
        let status = self.node.settled_cluster_status(deadline).await;
        status.map_err(|error| etcd_status(&error, Status::TIMEOUT))
    }
}

impl LocalMember for EtcdMember {
    fn defragment(&self) -> BoxFuture<'_, std::io::Result<()>> {
        Box::pin(self.node.defragment())
    }

    fn snapshot_keyring(&self) -> Option<Arc<dyn Keyring>> {
        if self.node.levels().allow(Feature::ENCRYPTED_ETCD_SNAPSHOTS) {
            self.keyring.clone()
        } else {
            None
        }
    }

    fn write_metrics(&self, page: &mut MetricsPage) {
        let metrics = self.node.metrics();
        let raft = self.node.raft_status();
        page.counter(
            "etcd_server_leader_changes_seen_total",
            "Changes of leader.",
            metrics.leader_changes.load(Relaxed),
        );
        page.counter(
            "etcd_server_proposals_failed_total",
            "Proposals that timed out.",
            metrics.propose_timeouts.load(Relaxed),
        );
        page.gauge(
            "etcd_server_proposals_committed_total",
            "The committed log index.",
            raft.committed_index,
        );
        page.gauge(
            "etcd_server_proposals_pending",
            "Log entries not yet committed.",
            raft.last_index.saturating_sub(raft.committed_index),
        );
        for (name, help, durations) in [
            ("etcd_disk_wal_fsync_duration_seconds", "Syncs of the log.", &metrics.fsync_us),
            (
                "etcd_disk_backend_commit_duration_seconds",
                "Applying a batch of entries.",
                &metrics.apply_us,
            ),
        ] {
            page.family(name, "histogram", help).durations(
                "",
                &durations.buckets(),
                durations.sum(),
            );
        }

        let pages = std::fs::read_to_string("/proc/self/statm").ok();
        let resident = pages.and_then(|text| text.split(' ').nth(1)?.parse::<u64>().ok());
        page.gauge(
            "process_resident_memory_bytes",
            "Bytes of memory.",
            resident.unwrap_or(0) * units::page_bytes(),
        );

        page.family(MemoryPools::METRIC, "gauge", MemoryPools::HELP);
        for pool in self.memory.usage() {
            for (quantity, bytes) in [("used", pool.used_bytes), ("capacity", pool.capacity_bytes)]
            {
                page.sample(&format!(r#"pool="{}",quantity="{quantity}""#, pool.name), bytes);
            }
        }
        page.family(MemoryPools::SHORTAGE_METRIC, "gauge", MemoryPools::SHORTAGE_HELP);
        let (client, bytes) = self.memory.shortage();
        page.sample(&format!(r#"client="{client}""#), bytes);

        if let Some(write) = &self.more_metrics {
            write(page);
        }
    }

    fn move_leader(&self, to: u64, deadline: Instant) -> BoxFuture<'_, Result<(), Status>> {
        // A member that refuses does not take over, just like one that does not answer.
        Box::pin(async move {
            self.node
                .transfer(to, deadline)
                .await
                .map_err(|error| etcd_status(&error, Status::TIMEOUT))
        })
    }

    fn membership(&self) -> Option<&dyn Membership> {
        Some(self)
    }
}

impl Membership for EtcdMember {
    fn list(&self, deadline: Instant) -> BoxFuture<'_, Result<Vec<store::Member>, Status>> {
        Box::pin(async move {
            let status = self.node.cluster_status(deadline).await;
            let status = status.map_err(|error| etcd_status(&error, Status::TIMEOUT))?;
            Ok(status.members.into_iter().map(|progress| progress.member).collect())
        })
    }

    fn confirmed_list(
        &self,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<store::Member>, Status>> {
        Box::pin(async move {
            let members = self.node.confirmed_members(deadline).await;
            members.map_err(|error| etcd_status(&error, Status::TIMEOUT))
        })
    }

    fn voters(&self, deadline: Instant) -> BoxFuture<'_, Result<Vec<VoterHealth>, Status>> {
        Box::pin(async move {
            let status = self.settled_status(deadline).await?;
            let voters = status.members.iter().filter(|progress| progress.member.voter);
            let health = voters.map(|voter| VoterHealth {
                id: voter.member.id,
                is_alive: voter.liveness == Liveness::Alive,
            });
            Ok(health.collect())
        })
    }

    fn add(
        &self,
        peer_address: String,
        learner: bool,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<u64, Status>> {
        let kind = if learner { MemberKind::Standby } else { MemberKind::Master };
        Box::pin(async move {
            let member = store::Member { peer_address, kind, ..store::Member::default() };
            self.node
                .add_member(&member, deadline)
                .await
                .map_err(|error| etcd_status(&error, Status::PEER_URL_EXISTS))
        })
    }

    fn remove(&self, id: u64, deadline: Instant) -> BoxFuture<'_, Result<(), Status>> {
        Box::pin(async move {
            let removed = self.node.remove(id, deadline).await;
            removed.map_err(|error| etcd_status(&error, Status::MEMBER_NOT_ENOUGH_STARTED))
        })
    }

    fn promote(&self, id: u64, deadline: Instant) -> BoxFuture<'_, Result<(), Status>> {
        Box::pin(async move {
            let status = self.settled_status(deadline).await?;
            let learner = status
                .members
                .iter()
                .find(|progress| progress.member.id == id)
                .ok_or(Status::MEMBER_NOT_FOUND)?;
            if learner.liveness != Liveness::Alive || !learner.is_caught_up {
                tracing::debug!(
                    id,
                    ?learner.liveness,
                    learner.is_caught_up,
                    "not promoting the learner: it is not ready"
                );
                return Err(Status::LEARNER_NOT_READY);
            }

            let promoted = self.node.promote(id, deadline).await;
            let note = promoted.map_err(|error| {
                let refused = Status::new(Code::FailedPrecondition, format!("etcdserver: {error}"));
                etcd_status(&error, refused)
            })?;
            // It votes as soon as that keeps the number of voters odd.
            if note.is_empty() {
                Ok(())
            } else {
                Err(Status::new(Code::FailedPrecondition, format!("etcdserver: {note}")))
            }
        })
    }

    fn update(
        &self,
        id: u64,
        peer_address: String,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<(), Status>> {
        Box::pin(async move {
            let updated = self.node.set_peer_address(id, &peer_address, deadline).await;
            updated.map_err(|error| etcd_status(&error, Status::PEER_URL_EXISTS))
        })
    }
}

/// Why the membership did not change, in etcd's words; `refused` is what a refusal means here.
fn etcd_status(error: &AdminError, refused: Status) -> Status {
    match error {
        AdminError::Unknown(_) => Status::MEMBER_NOT_FOUND,
        AdminError::Refused(why) => {
            tracing::info!(why, "a membership change was refused");
            refused
        }
        AdminError::DeadlineExceeded(_) => Status::TIMEOUT,
        AdminError::Stopping => Status::STOPPED,
    }
}
