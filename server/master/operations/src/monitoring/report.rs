//! The report of a master, at `/trireme/standing`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::Result;
use api_kube::Client;
use raft_state::OLDEST_LEVEL;
use serde::{Deserialize, Serialize};
use trireme_metrics::process;
use trireme_pki::CertifiedKey;
use trireme_pki::certificates::CertificateInfo;

use super::history::Sample;
use super::other_clusters::OtherCluster;

pub const PATH: &str = "/trireme/standing";
/// The release whose highest level is [`OLDEST_LEVEL`], without its patch number.
pub const PREVIOUS_RELEASE: &str = "0.6";

/// What a master knows of itself and its cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct MasterReport {
    pub id: u64,
    /// `m1`
    pub name: String,
    /// `leader`, `follower`, `candidate` or `learner`
    pub role: String,
    /// Whether it leads, with a quorum behind it.
    pub leads: bool,
    /// Whether it serves.
    pub ready: bool,
    /// Whether it has heard of a quorum within two election timeouts.
    pub hears_quorum: bool,
    /// The leader's id, as far as it knows.
    pub leader: Option<u64>,
    pub term: u64,
    /// Last entry of its log.
    pub last_index: u64,
    /// The term of that entry.
    pub last_term: u64,
    /// Last entry that it knows to be committed.
    pub committed_index: u64,
    /// Highest log index applied.
    pub applied_index: u64,
    /// Last entry in its latest snapshot.
    pub snapshot_index: u64,
    /// The store's revision.
    pub revision: u64,
    /// The revision of the last compaction.
    pub compacted: u64,
    /// The manager's epoch.
    pub epoch: u64,
    /// At the leader: entries that each other member lacks, by id.
    pub lag: BTreeMap<u64, u64>,
    /// Elections that it won since it started.
    pub elections_won: u64,
    /// Changes of leader that it saw since it started.
    pub leader_changes: u64,
    /// Watches open here.
    pub watches: u64,
    /// Revisions that the slowest of them lacks.
    pub watch_lag: u64,
    /// The size of the history of objects.
    pub history_bytes: u64,
    /// The size at which the history drops changes; 0 when none is kept.
    pub history_budget_bytes: u64,
    /// Always true. Without it, `trireme upgrade` of 0.6.0 counts the derived data again.
    pub counts_derived_data: bool,
    /// Whether the store has reached its memory budget.
    pub is_store_full: bool,
    /// Why else it refuses writes: full disks, or states that differ.
    pub write_refusal: Option<String>,
    /// How far back the history reaches.
    pub history_age_s: u64,
    /// The number of stored objects, by `<resource>.<group>`. Resources without objects are left
    /// out.
    pub objects: BTreeMap<String, usize>,
    /// Its manager; `None` where none runs.
    pub manager: Option<ManagerReport>,
    pub certificates: Vec<CertificateInfo>,
    /// The fingerprint of the keyring that it runs with.
    pub keyring: String,
    /// The cluster's settings that it runs with.
    pub settings: crate::settings::Digests,
    /// The resources of its encryption configuration, and its KMS plugin.
    pub encryption: String,
    /// Why its last check of that plugin failed.
    pub kms_error: Option<String>,
    /// Whether it can sign certificates.
    pub has_ca_key: bool,
    /// Scheduled backups; `None` where there are none.
    pub backups: Option<trireme_backup::BackupReport>,
    /// Other clusters with this CA that it has recently heard of.
    pub other_clusters: Vec<OtherCluster>,
    /// Memory, processor time, descriptors.
    pub process: process::ProcessUsage,
    /// The last second.
    pub recent: Sample,
    /// Seconds since it started.
    pub uptime_s: u64,
    /// The version of its build.
    pub version: String,
    /// Its feature level.
    pub level: u32,
    /// Its level without the setting `level`. [`PREVIOUS_RELEASE`] does not say.
    pub highest_level: u32,
    /// The feature level that all members have.
    pub cluster_level: u32,
}

impl MasterReport {
    /// Whether the setting `level` keeps this master below the level of its build.
    pub fn has_lowered_level(&self) -> bool {
        let is_previous_release = self.version.starts_with(&format!("{PREVIOUS_RELEASE}."));
        self.level < self.highest_level || (is_previous_release && self.level < OLDEST_LEVEL)
    }

    /// Whether this master is the writer of its backup location.
    pub fn writes_backups(&self) -> bool {
        let Some(backups) = &self.backups else { return false };
        self.leads || backups.writer == self.name
    }
}

/// What the manager of the leader does.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ManagerReport {
    pub epoch: u64,
    /// The controllers' queues.
    pub controllers: Vec<QueueReport>,
    /// Pods to be tried next.
    pub pods_active: usize,
    /// Pods tried again after a pause.
    pub pods_backoff: usize,
    /// Pods that fit on no node.
    pub pods_unschedulable: usize,
    /// Pods that have a node, and whose binding is not confirmed yet.
    pub pods_in_flight: usize,
    /// Pods bound since the process started.
    pub bound: u64,
}

/// One controller's queue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct QueueReport {
    /// The controller's name.
    pub name: String,
    /// Keys that wait to be reconciled.
    pub ready: usize,
    /// Keys whose plans are being carried out.
    pub in_flight: usize,
    /// Keys whose last plan failed.
    pub failing: usize,
    /// Keys reconciled within the last half second.
    pub looked: u64,
}

/// Gets a master's report, with the certificate in `<stem>.crt` and `<stem>.key`.
pub async fn fetch(address: SocketAddr, ca: &Path, stem: &Path) -> Result<MasterReport> {
    let ca_pem = trireme_pki::read_file(ca)?;
    let pair = CertifiedKey::read(stem)?;
    let options =
        api_kube::Options::new(vec![address.to_string()], ca_pem, pair.cert_pem, pair.key_pem);
    let client = Client::new(options)?;
    Ok(api_json::from_value(client.get(PATH).await?)?)
}
