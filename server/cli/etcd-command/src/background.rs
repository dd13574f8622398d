//! The background tasks of a member in etcd's place: its readiness log line, setting etcd's files
//! aside, compaction by revision, and the metrics of peers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft_node::{Histogram, Node};
use raft_state::Command;
use raft_state::store::{Member, MemberKind, Store, StoreStatus};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use trireme_etcd_api::metrics::{MetricsPage, Traffic};

use crate::move_in::data_dir::DataDir;
use crate::report::listed_members;

/// etcd's interval of compactions by revision.
const COMPACT_EVERY: Duration = Duration::from_secs(300);
/// etcd's interval of probes of peers.
const PROBE_EVERY: Duration = Duration::from_secs(5);
/// How long the readiness line waits for a new member's URLs and vote, which need a few commits.
const SETTLE_LIMIT: Duration = Duration::from_secs(5);

/// Logs the line that scripts and test frameworks wait for.
pub(crate) async fn announce_ready(node: Arc<Node>) {
    let mut status = node.status();
    if status.wait_for(|status| status.ready).await.is_err() {
        return;
    }

    let is_settled = |member: &Member| {
        member.id == node.id()
            && !member.etcd_url.is_empty()
            && (member.voter || member.kind != MemberKind::Master)
    };
    let _ = timeout(SETTLE_LIMIT, status.wait_for(|status| status.members.iter().any(is_settled)))
        .await;

    // Bitnami's start script waits for this line of etcd's, which shows that the cluster still has
    // this member.
    if status.borrow().members.len() > 1 {
        tracing::info!("established TCP streaming connection with remote peer");
    }
    tracing::info!("ready to serve client requests");
}

/// Sets etcd's files aside once all members have converted them.
pub(crate) async fn close_to_etcd(
    mut status: watch::Receiver<StoreStatus>,
    data_dir: Arc<DataDir>,
) {
    let is_converted = |status: &StoreStatus| data_dir.may_close_to_etcd(&listed_members(status));
    if status.wait_for(is_converted).await.is_ok() {
        tokio::task::spawn_blocking(move || data_dir.close_to_etcd());
    }
}

/// While this member leads, compacts all but the last `kept` revisions. It begins at once, because
/// it may not lead for long.
pub(crate) async fn compact_by_revision(node: Arc<Node>, kept: u64) {
    let mut status = node.status();
    while status.wait_for(|status| status.leads && status.ready).await.is_ok() {
        let scalars = *node.snapshot().scalars();
        let revision = scalars.revision.saturating_sub(kept);
        if revision > scalars.compacted
            && let Err(error) = node
                .propose(vec![Command::Compact { revision }], Instant::now() + COMPACT_EVERY)
                .await
        {
            tracing::warn!(%error, "compaction failed");
        }
        sleep(COMPACT_EVERY).await;
    }
}

/// The metrics of peers, under etcd's names.
#[derive(Default)]
pub(crate) struct PeerMetrics {
    traffic: Arc<Traffic>,
    round_trips: Histogram,
    /// By member id.
    failed_probes: Mutex<BTreeMap<u64, u64>>,
}

impl PeerMetrics {
    pub(crate) fn start(node: Arc<Node>, traffic: Arc<Traffic>) -> Arc<Self> {
        let metrics = Arc::new(Self { traffic, ..Self::default() });
        tokio::spawn(metrics.clone().probe(node));
        metrics
    }

    async fn probe(self: Arc<Self>, node: Arc<Node>) {
        loop {
            if let Ok(cluster) = node.cluster_status(Instant::now() + PROBE_EVERY).await {
                self.round_trips.record(node.timing().round_trip_us);

                // Members that have left lose their counter.
                let mut failed = self.failed_probes.lock();
                let previous = std::mem::take(&mut *failed);
                for peer in cluster.members.iter().filter(|peer| peer.member.id != node.id()) {
                    let id = peer.member.id;
                    let is_silent = id != cluster.leader && peer.silent >= PROBE_EVERY;
                    failed.insert(id, previous.get(&id).unwrap_or(&0) + u64::from(is_silent));
                }
            }
            sleep(PROBE_EVERY).await;
        }
    }

    pub(crate) fn write(&self, page: &mut MetricsPage) {
        page.counter(
            "etcd_network_peer_received_bytes_total",
            "Bytes from peers.",
            self.traffic.received.load(Relaxed),
        );
        page.counter(
            "etcd_network_peer_sent_bytes_total",
            "Bytes to peers.",
            self.traffic.sent.load(Relaxed),
        );

        page.family(
            "etcd_network_peer_round_trip_time_seconds",
            "histogram",
            "Round trips to the leader, or to a quorum.",
        );
        page.durations("", &self.round_trips.buckets(), self.round_trips.sum());

        page.family(
            "etcd_network_peer_sent_failures_total",
            "counter",
            "Probes at which a member was not answering the leader.",
        );
        for (id, count) in &*self.failed_probes.lock() {
            page.sample(&format!("To=\"{id:x}\""), *count);
        }
    }
}
