//! Metrics of Raft and the store, from proposal to compaction.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeGaugeValue, EncodeMetric, MetricEncoder, NoLabelSet,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use raft_node::{Histogram, Node, RaftStatus};
use raft_state::Snapshot;
use raft_state::store::{Store, StoreStatus};

use super::memory_pools::MemoryPools;
use super::store_usage::StoreUsage;

/// Reads the member's metrics whenever Prometheus asks.
pub struct StoreMetrics {
    pub(super) node: Arc<Node>,
    pub(super) memory: MemoryPools,
    pub(super) data_dir: PathBuf,
    pub(super) usage: Mutex<StoreUsage>,
}

impl std::fmt::Debug for StoreMetrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoreMetrics").field("data_dir", &self.data_dir).finish_non_exhaustive()
    }
}

type Written = Result<(), std::fmt::Error>;

impl Collector for StoreMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Written {
        let progress = self.node.raft_status();
        let status = self.node.status().borrow().clone();
        self.histograms(&mut encoder)?;
        self.counters(&mut encoder)?;
        self.timing(&mut encoder)?;
        self.lag(&mut encoder, &status)?;

        let snapshot = self.node.snapshot();
        let levels = self.node.levels();
        gauge(
            &mut encoder,
            "trireme_level",
            "Feature level of this build",
            u64::from(levels.own()),
        )?;
        gauge(
            &mut encoder,
            "trireme_cluster_level",
            "Feature level of the cluster",
            u64::from(levels.cluster()),
        )?;
        for (name, help, value) in gauges(&progress, &status, &snapshot) {
            gauge(&mut encoder, name, help, value)?;
        }
        if let Some(acked) = progress.quorum_acked {
            let help = "At the leader: seconds since a quorum answered last";
            gauge(&mut encoder, "trireme_raft_quorum_acked_seconds", help, acked.as_secs_f64())?;
        }

        let completed = self.node.metrics().scrub_completed_s.load(Ordering::Relaxed);
        let help = "When the last pass of the scrub completed, in seconds since 1970";
        gauge(&mut encoder, "trireme_scrub_completed_timestamp_seconds", help, completed)?;

        self.memory(&mut encoder, &snapshot)?;
        self.disk(&mut encoder)
    }
}

fn gauges(
    progress: &RaftStatus,
    status: &StoreStatus,
    snapshot: &Snapshot,
) -> [(&'static str, &'static str, u64); 14] {
    let voters = status.members.iter().filter(|member| member.voter).count() as u64;
    [
        ("trireme_ready", "Whether this member serves", u64::from(status.ready)),
        (
            "trireme_raft_leads",
            "Whether this member leads with a quorum behind it",
            u64::from(status.leads),
        ),
        (
            "trireme_raft_has_leader",
            "Whether this member knows a leader",
            u64::from(status.leader.is_some()),
        ),
        ("trireme_raft_term", "Raft term", progress.term),
        ("trireme_raft_members", "Members of the cluster", status.members.len() as u64),
        ("trireme_raft_voters", "Members that vote", voters),
        ("trireme_raft_last_index", "Last entry of the log", progress.last_index),
        (
            "trireme_raft_committed_index",
            "Last entry known to be committed",
            progress.committed_index,
        ),
        ("trireme_raft_applied_index", "Last entry applied", progress.applied_index),
        (
            "trireme_raft_snapshot_index",
            "Last entry in the latest snapshot",
            progress.snapshot_index,
        ),
        ("trireme_raft_purged_index", "Last entry purged from the log", progress.purged_index),
        ("trireme_store_revision", "Revision of the store", snapshot.revision()),
        (
            "trireme_store_compacted_revision",
            "Revision of the last compaction",
            snapshot.compacted(),
        ),
        ("trireme_store_leases", "Active leases", snapshot.leases().len() as u64),
    ]
}

impl StoreMetrics {
    fn histograms(&self, encoder: &mut DescriptorEncoder<'_>) -> Written {
        let metrics = self.node.metrics();
        let durations: [(&str, &str, &Histogram); 9] = [
            (
                "trireme_raft_propose_seconds",
                "From a proposal to its outcome applied here",
                &metrics.propose_us,
            ),
            (
                "trireme_raft_commit_seconds",
                "At the leader: from an entry to its commit",
                &metrics.commit_us,
            ),
            (
                "trireme_raft_append_seconds",
                "From an append to its bytes on disk",
                &metrics.append_us,
            ),
            ("trireme_raft_fsync_seconds", "Syncs of the log's file", &metrics.fsync_us),
            ("trireme_raft_apply_seconds", "Applying a run of entries", &metrics.apply_us),
            (
                "trireme_raft_read_index_seconds",
                "Confirming that a read is current",
                &metrics.read_index_us,
            ),
            (
                "trireme_raft_snapshot_build_seconds",
                "Building a snapshot",
                &metrics.snapshot_build_us,
            ),
            (
                "trireme_raft_snapshot_install_seconds",
                "Installing a snapshot",
                &metrics.snapshot_install_us,
            ),
            ("trireme_store_compaction_seconds", "Deleting history", &metrics.compaction_us),
        ];
        for (name, help, histogram) in durations {
            encode_histogram(encoder, name, help, histogram, 1e-6)?;
        }
        encode_histogram(
            encoder,
            "trireme_raft_batch_proposals",
            "Proposals that shared an entry",
            &metrics.batch_proposals,
            1.0,
        )?;
        encode_histogram(
            encoder,
            "trireme_raft_batch_reads",
            "Reads that shared a confirmation",
            &metrics.batch_reads,
            1.0,
        )
    }

    fn timing(&self, encoder: &mut DescriptorEncoder<'_>) -> Written {
        let timing = self.node.timing();
        for (name, help, micros) in [
            (
                "trireme_raft_round_trip_seconds",
                "Round trip that the timeouts follow",
                timing.round_trip_us,
            ),
            (
                "trireme_raft_heartbeat_interval_seconds",
                "Heartbeat interval in force",
                timing.heartbeat_interval_us,
            ),
            (
                "trireme_raft_election_timeout_seconds",
                "Election timeout in force",
                timing.election_timeout_us,
            ),
        ] {
            gauge(encoder, name, help, micros as f64 / 1e6)?;
        }
        gauge(
            encoder,
            "trireme_raft_leader_priority",
            "Leader priority of this member",
            u64::from(timing.leader_priority),
        )
    }

    fn counters(&self, encoder: &mut DescriptorEncoder<'_>) -> Written {
        let metrics = self.node.metrics();
        let counters: [(&str, &str, &AtomicU64); _] = [
            ("trireme_raft_applied_entries", "Entries applied", &metrics.applied_entries),
            (
                "trireme_raft_compressed_entries",
                "At the leader: entries compressed",
                &metrics.compressed_entries,
            ),
            (
                "trireme_raft_elections_won",
                "Elections that this member won",
                &metrics.elections_won,
            ),
            (
                "trireme_raft_leader_changes",
                "Changes of leader that this member saw",
                &metrics.leader_changes,
            ),
            (
                "trireme_raft_lease_lapses",
                "Quorum leases that lapsed while it led",
                &metrics.lease_lapses,
            ),
            (
                "trireme_raft_heartbeats_at_rest",
                "Heartbeats sent as an idle leader",
                &metrics.heartbeats_at_rest,
            ),
            (
                "trireme_raft_propose_timeouts",
                "Proposals that missed their deadline",
                &metrics.propose_timeouts,
            ),
            ("trireme_raft_propose_retries", "Proposals sent again", &metrics.propose_retries),
            ("trireme_raft_snapshots_built", "Snapshots built here", &metrics.snapshots_built),
            (
                "trireme_raft_snapshots_installed",
                "Snapshots of others installed here",
                &metrics.snapshots_installed,
            ),
            (
                "trireme_raft_snapshots_refused",
                "Snapshots of others that were damaged",
                &metrics.snapshots_refused,
            ),
            (
                "trireme_state_damage_found",
                "Times that damage was found in the state's files",
                &metrics.state_damage_found,
            ),
            (
                "trireme_state_repairs",
                "Times that the state's files were replaced after damage",
                &metrics.state_repairs,
            ),
            (
                "trireme_scrub_bytes",
                "Bytes on the disk that the scrub found sound",
                &metrics.scrub_bytes,
            ),
            ("trireme_scrub_passes", "Completed passes of the scrub", &metrics.scrub_passes),
            (
                "trireme_scrub_failures",
                "Times that the scrub found damage or could not read",
                &metrics.scrub_failures,
            ),
        ];
        for (name, help, counter) in counters {
            let count = ConstCounter::new(counter.load(Ordering::Relaxed));
            count.encode(encoder.encode_descriptor(name, help, None, MetricType::Counter)?)?;
        }
        let help = "1 while the state's files are damaged, or lack old versions or history";
        gauge(encoder, "trireme_state_damaged", help, metrics.state_damaged.load(Ordering::Relaxed))
    }

    /// The replication lag of each peer, by name, or by id when it is no member.
    fn lag(&self, encoder: &mut DescriptorEncoder<'_>, status: &StoreStatus) -> Written {
        let help = "At the leader: entries by which a responding peer lags";
        let mut lag = gauge_family(encoder, "trireme_raft_replication_lag_entries", help)?;
        for (id, entries) in self.node.metrics().replication_lag() {
            let member = status.members.iter().find(|member| member.id == id);
            let labels =
                [("peer", member.map_or_else(|| id.to_string(), |member| member.name.clone()))];
            ConstGauge::new(entries).encode(lag.encode_family(&labels)?)?;
        }
        Ok(())
    }

    fn memory(&self, encoder: &mut DescriptorEncoder<'_>, snapshot: &Snapshot) -> Written {
        let limit = self.node.metrics().memory_limit_bytes.load(Ordering::Relaxed);
        gauge(
            encoder,
            "trireme_memory_limit_bytes",
            "Memory of this master's machine or cgroup, or its share of that",
            limit,
        )?;
        if let Some(usage) = self.node.memory_usage() {
            gauge(
                encoder,
                "trireme_store_size_bytes",
                "Size of all live keys and values",
                usage.used_bytes,
            )?;
            let help = "Size at which writes that grow the store are refused";
            gauge(encoder, "trireme_store_memory_budget_bytes", help, usage.budget_bytes)?;
        }

        let mut pools = gauge_family(encoder, MemoryPools::METRIC, MemoryPools::HELP)?;
        for pool in self.memory.usage() {
            for (quantity, bytes) in [("used", pool.used_bytes), ("capacity", pool.capacity_bytes)]
            {
                ConstGauge::new(bytes)
                    .encode(pools.encode_family(&[("pool", pool.name), ("quantity", quantity)])?)?;
            }
        }

        let mut shortage =
            gauge_family(encoder, MemoryPools::SHORTAGE_METRIC, MemoryPools::SHORTAGE_HELP)?;
        let (client, bytes) = self.memory.shortage();
        ConstGauge::new(bytes).encode(shortage.encode_family(&[("client", client)])?)?;

        let help = "Size of the 50 largest pairs of resource and namespace";
        let mut sizes = gauge_family(encoder, "trireme_store_resource_bytes", help)?;
        for (labels, bytes) in self.usage.lock().largest(snapshot) {
            ConstGauge::new(*bytes).encode(sizes.encode_family(labels)?)?;
        }
        Ok(())
    }

    fn disk(&self, encoder: &mut DescriptorEncoder<'_>) -> Written {
        let Ok(disk) = rustix::fs::statvfs(&self.data_dir) else { return Ok(()) };
        let sizes = [
            (
                "trireme_data_disk_free_bytes",
                "Free space on the disk of the data directory",
                disk.f_bavail * disk.f_frsize,
            ),
            (
                "trireme_data_disk_size_bytes",
                "Size of the disk of the data directory",
                disk.f_blocks * disk.f_frsize,
            ),
        ];
        for (name, help, bytes) in sizes {
            gauge(encoder, name, help, bytes)?;
        }
        Ok(())
    }
}

fn gauge(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    value: impl EncodeGaugeValue,
) -> Written {
    ConstGauge::new(value).encode(gauge_family(encoder, name, help)?)
}

fn gauge_family<'a>(
    encoder: &'a mut DescriptorEncoder<'_>,
    name: &'a str,
    help: &str,
) -> Result<MetricEncoder<'a>, std::fmt::Error> {
    encoder.encode_descriptor(name, help, None, MetricType::Gauge)
}

/// Objects of each stored kind, by `<resource>.<group>`.
pub(super) fn counts(snapshot: &Snapshot) -> impl Iterator<Item = (String, usize)> {
    api_kinds::registry::KINDS.iter().filter(|kind| kind.stored_as.is_none()).map(|kind| {
        let resource = if kind.group.is_empty() {
            kind.plural.to_owned()
        } else {
            format!("{}.{}", kind.plural, kind.group)
        };
        (resource, snapshot.count(kind.key_prefix().as_bytes()))
    })
}

/// Encodes a histogram, with its values times `scale`. Buckets above a minute are counted together.
fn encode_histogram(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    histogram: &Histogram,
    scale: f64,
) -> Written {
    /// 67 s in microseconds.
    const BOUND_MAX: u64 = 1 << 26;
    let counted = histogram.buckets();
    let count = counted.iter().map(|(_, count)| count).sum();
    let mut buckets: Vec<(f64, u64)> = Vec::with_capacity(counted.len());
    let mut beyond = 0;
    for (bound, count) in counted {
        if bound <= BOUND_MAX {
            buckets.push((bound as f64 * scale, count));
        } else {
            beyond += count;
        }
    }
    buckets.push((f64::INFINITY, beyond));

    let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
    metric.encode_histogram::<NoLabelSet>(histogram.sum() as f64 * scale, count, &buckets, None)
}
