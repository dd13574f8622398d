//! The status of this master: metrics and reports of the member, its API, its manager and its
//! backups.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use api_kube::Client;
use parking_lot::Mutex;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use raft_node::Node;
use raft_state::store::Store;
use raft_state::store::memory_budget::MemoryUsage;
use trireme_metrics::process;
use trireme_pki::certificates::ActiveCertificates;
use trireme_pki::credentials::MasterIdentity;
use trireme_pki::keyring::Keyring;

use super::history::History;
use super::other_clusters::OtherClusters;
use super::report::{ManagerReport, MasterReport};
use super::{sampler, store};

/// The manager's counters. They are behind a trait, so that a change to a controller does not
/// recompile this crate.
pub trait ManagerMetrics: Send + Sync {
    fn register(&self, registry: &mut Registry);

    /// What the manager is doing; `None` when it does not run here.
    fn report(&self) -> Option<ManagerReport>;
}

/// The sources of this master's metrics and reports.
pub struct MasterStatus {
    pub(super) node: Arc<Node>,
    requests: Arc<api_rest::Metrics>,
    manager: Box<dyn ManagerMetrics>,
    certificates: Arc<ActiveCertificates>,
    pub(super) keyring: Arc<Keyring>,
    pub(super) settings: Mutex<crate::settings::Digests>,
    pub(super) differing_settings: Family<[(&'static str, String); 1], Gauge>,
    has_ca_key: bool,
    backups: Arc<trireme_backup::BackupStatus>,
    pub(super) history: Arc<History>,
    pub(super) other_clusters: Arc<OtherClusters>,
    pub(super) registry: Registry,
    begun: Instant,
    /// The certificate for requests to other masters.
    identity: Mutex<MasterIdentity>,
    clients: Mutex<Vec<(String, Client)>>,
}

/// What [`MasterStatus::new`] takes.
pub struct StatusParts {
    pub node: Arc<Node>,
    pub memory: super::memory_pools::MemoryPools,
    /// The API's counters.
    pub requests: Arc<api_rest::Metrics>,
    pub manager: Box<dyn ManagerMetrics>,
    pub certificates: Arc<ActiveCertificates>,
    pub keyring: Arc<Keyring>,
    /// Whether it can sign certificates.
    pub has_ca_key: bool,
    pub backups: Arc<trireme_backup::BackupStatus>,
    pub data_dir: PathBuf,
    /// The certificate for requests to other masters.
    pub identity: MasterIdentity,
}

impl MasterStatus {
    /// Registers all metrics, and takes samples for as long as the result lives.
    pub fn new(parts: StatusParts) -> Arc<Self> {
        let StatusParts {
            node,
            memory,
            requests,
            manager,
            certificates,
            keyring,
            has_ca_key,
            backups,
            data_dir,
            identity,
        } = parts;

        let mut registry = Registry::default();
        registry.register_collector(Box::new(store::StoreMetrics {
            memory,
            usage: Default::default(),
            node: node.clone(),
            data_dir,
        }));
        requests.register(&mut registry, node.clone());
        requests.clone().spawn_pruner(Arc::<Node>::downgrade(&node));
        manager.register(&mut registry);
        process::register(&mut registry, certificates.clone());
        registry.register_collector(Box::new(trireme_backup::BackupMetrics(backups.clone())));
        let other_clusters = Arc::<OtherClusters>::default();
        registry.register_collector(Box::new(other_clusters.clone()));
        let differing_settings = Family::<[(&'static str, String); 1], Gauge>::default();
        let help = "1 for each setting of the cluster on which masters disagree";
        registry.register("trireme_setting_differs", help, differing_settings.clone());

        let history = Arc::new(History::new(sampler::now_ms()));
        tokio::spawn(sampler::run(
            Arc::downgrade(&node),
            Arc::downgrade(&requests),
            Arc::downgrade(&history),
        ));
        tokio::spawn(sampler::record_contacts(Arc::downgrade(&node), Arc::downgrade(&history)));

        Arc::new(Self {
            node,
            requests,
            manager,
            certificates,
            keyring,
            has_ca_key,
            backups,
            history,
            settings: Mutex::default(),
            differing_settings,
            other_clusters,
            registry,
            begun: Instant::now(),
            identity: Mutex::new(identity),
            clients: Mutex::default(),
        })
    }

    /// Uses another certificate for requests to other masters.
    pub fn set_identity(&self, identity: MasterIdentity) {
        *self.identity.lock() = identity;
        self.clients.lock().clear();
    }

    pub fn report(&self) -> MasterReport {
        use std::sync::atomic::Ordering::Relaxed;
        let progress = self.node.raft_status();
        let metrics = self.node.metrics();
        let status = self.node.status().borrow().clone();
        let snapshot = self.node.snapshot();
        MasterReport {
            id: status.id,
            name: status.name,
            role: progress.role.name().to_owned(),
            leads: status.leads,
            ready: status.ready,
            hears_quorum: self.node.hears_quorum(),
            leader: status.leader,
            term: status.term,
            last_index: progress.last_index,
            last_term: self.node.log_end().leader.term,
            committed_index: progress.committed_index,
            applied_index: status.applied_index,
            snapshot_index: progress.snapshot_index,
            revision: status.revision,
            compacted: snapshot.compacted(),
            epoch: status.epoch,
            lag: metrics.replication_lag(),
            elections_won: metrics.elections_won.load(Relaxed),
            leader_changes: metrics.leader_changes.load(Relaxed),
            watches: self.requests.watches_open(),
            watch_lag: self.requests.watch_lag(snapshot.revision()),
            history_bytes: self.requests.history.size_bytes.get(),
            history_budget_bytes: self.requests.history.budget_bytes.get(),
            counts_derived_data: true,
            is_store_full: self.node.memory_usage().is_some_and(MemoryUsage::is_full),
            write_refusal: status.refusal.map(|refusal| refusal.message),
            history_age_s: self.requests.history.age_seconds.get(),
            objects: store::counts(&snapshot).filter(|(_, count)| *count > 0).collect(),
            manager: self.manager.report(),
            certificates: self.certificates.all(),
            keyring: self.keyring.fingerprint(),
            settings: self.settings.lock().clone(),
            encryption: self.keyring.settings(),
            kms_error: self
                .keyring
                .kms_health()
                .and_then(Result::err)
                .map(|error| error.to_string()),
            has_ca_key: self.has_ca_key,
            backups: self.backups.report(),
            other_clusters: self.other_clusters.recent(Instant::now()),
            process: process::usage(),
            recent: self.history.latest(),
            uptime_s: self.begun.elapsed().as_secs(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            level: self.node.levels().own(),
            highest_level: raft_node::FEATURE_LEVEL,
            cluster_level: self.node.levels().cluster(),
        }
    }

    /// A client of another master's API. Its connection is kept.
    ///
    /// # Errors
    /// When this master's certificate cannot be read.
    pub fn client(&self, address: &str) -> Result<Client, api_kube::Error> {
        let mut clients = self.clients.lock();
        if let Some((_, client)) = clients.iter().find(|(known, _)| known == address) {
            return Ok(client.clone());
        }

        let MasterIdentity { ca_pem, pair } = self.identity.lock().clone();
        let options =
            api_kube::Options::new(vec![address.to_owned()], ca_pem, pair.cert_pem, pair.key_pem);
        let client = Client::new(options)?;
        clients.push((address.to_owned(), client.clone()));
        Ok(client)
    }
}
