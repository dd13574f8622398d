//! The router of the API port: the Kubernetes API, gRPC, monitoring and the web page, and what
//! stands behind them.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Result;
use api_rest::Api;
use api_rest::access::AccessOptions;
use api_rest::outbound::NoNetwork;
use api_rest::token::Issuer;
use axum::Router;
use futures::future::{BoxFuture, FutureExt};
use raft_node::{Feature, Node};
use raft_state::store::Store;
use server_manager::selection::{self, Selection};
use trireme_backup::{BackupSource, BackupStatus};
use trireme_https::middleware;
use trireme_operations::monitoring::{self, MasterStatus};
use trireme_operations::{
    ca_rotation, master_discovery, node_renewal, reencryption, revocation_check, ui,
};
use trireme_outbound::{AgentTunnels, NetworkDialer};
use trireme_pki::certificates::ActiveCertificates;
use trireme_pki::credentials::MasterCredentials;
use trireme_pki::keyring::Keyring;
use trireme_pki::kubernetes_keys::InheritedKeys;
use trireme_pki::public_keys::PublicKeys;
use trireme_pki::rotation::CaWatch;

use crate::admission::Admission;
use crate::features::Features;
use crate::identity::member_addresses::MemberAddresses;
use crate::manager_metrics::LocalManager;
use crate::manager_runtime::TokioRuntime;
use crate::manager_timers::TimerTransfer;
use crate::nodes::monitor::Monitor;
use crate::token_keys::DerivedTokenKeys;

/// What a master serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Kubernetes: API, controllers, scheduler.
    Kubernetes,
    /// The store, without Kubernetes (`--store-only`).
    StoreOnly,
}

/// What the router is built of, beside the member.
pub(super) struct Parts<'a> {
    /// The master's name.
    pub(super) name: String,
    pub(super) data_dir: PathBuf,
    pub(super) access: AccessOptions,
    pub(super) keyring: Arc<Keyring>,
    pub(super) issuer: Issuer,
    pub(super) external_token_keys: PublicKeys,
    pub(super) kubernetes_key_ids: bool,
    pub(super) inherited: InheritedKeys,
    pub(super) admission: Admission,
    pub(super) features: Features,
    pub(super) history: api_rest::HistoryOptions,
    pub(super) ca: CaWatch,
    pub(super) tls_dir: PathBuf,
    pub(super) applies_need_declared_fields: bool,
    pub(super) controllers: Selection,
    pub(super) nodes: server_manager::NodeSettings,
    pub(super) scheduler: server_manager::SchedulerOptions,
    /// Whether the API has no network: see [`crate::Options::isolated`].
    pub(super) is_isolated: bool,
    pub(super) network: &'a super::network::Args,
    pub(super) credentials: &'a MasterCredentials,
    pub(super) certificates: Arc<ActiveCertificates>,
}

/// The router, and what other tasks of the master share with it.
pub(super) struct ApiPort {
    pub(super) router: Router,
    pub(super) status: Arc<MasterStatus>,
    pub(super) memory: monitoring::MemoryPools,
    pub(super) dialer: NetworkDialer,
    pub(super) backup_source: BackupSource,
    pub(super) backup_status: Arc<BackupStatus>,
    /// The task that finds dead nodes; `None` without the node lifecycle controller.
    pub(super) node_monitor: Option<BoxFuture<'static, ()>>,
    /// Options of the manager; `None` without Kubernetes.
    pub(super) manager: Option<server_manager::Options>,
}

/// Builds the router.
pub(super) fn build(node: &Arc<Node>, parts: Parts<'_>, mode: Mode) -> Result<ApiPort> {
    let Parts {
        name,
        data_dir,
        access,
        keyring,
        issuer,
        external_token_keys,
        kubernetes_key_ids,
        inherited,
        admission,
        features,
        history,
        ca,
        tls_dir,
        applies_need_declared_fields,
        controllers,
        nodes,
        scheduler,
        is_isolated,
        network,
        credentials,
        certificates,
    } = parts;
    let store: Arc<dyn Store> = node.clone();
    let source = BackupSource {
        cluster: node.cluster_id().to_owned(),
        member: name,
        keyring: keyring.clone(),
        tls_dir: tls_dir.clone(),
    };
    let (backup_status, backup_source) = (Arc::<BackupStatus>::default(), source.clone());
    let ca_pem = credentials.ca_pem.clone();
    let for_joiners = trireme_grpc::JoinCredentials { ca: ca.clone(), keyring: keyring.clone() };
    let requests = Arc::<api_memory::Pool>::default();
    let grpc = trireme_grpc::router(&trireme_grpc::Options {
        node: node.clone(),
        registry_is_free: mode == Mode::StoreOnly,
        source,
        credentials: Arc::new(for_joiners),
    })?;
    let (tunnels, opened_tunnels) = AgentTunnels::new(store.status());
    let front_proxy_ca = inherited.front_proxy_ca.as_ref();
    let dialer = NetworkDialer::new(
        credentials.identity(),
        &keyring,
        front_proxy_ca,
        Arc::new(tunnels.clone()),
    )?;
    let api = match mode {
        Mode::Kubernetes => {
            let members = node.clone();
            let all_know = Box::new(move |feature| members.levels().allow(feature));
            let tokens =
                DerivedTokenKeys::from_keyring(&keyring, inherited.token_key.as_ref(), all_know)?;
            let tokens = Arc::new(
                tokens.with_external(external_token_keys).with_kubernetes_ids(kubernetes_key_ids),
            );
            let access = AccessOptions { stores_defaults: true, ..access };
            let reached = |feature| {
                let members = node.clone();
                Arc::new(move || members.levels().allow(feature))
            };
            let config = api_rest::Config::new(keyring.clone(), tokens, ca_pem.clone());
            let active = ca.clone();
            let member = node.clone();
            Some(Api::new(
                api_rest::quorum::fail_fast(store.clone()),
                api_rest::Config {
                    ca_pem: Arc::new(move || active.borrow().ca_pem.clone()),
                    is_kms_healthy: Arc::new(move || {
                        keyring.kms_health().map(|health| health.is_ok())
                    }),
                    issuer,
                    admission: admission.chain,
                    admission_settings: Arc::new(admission.settings),
                    gates: features.gates,
                    runtime_config: features.runtime_config,
                    all_know_atomic_writes: reached(Feature::AtomicObjects),
                    all_know_charges: reached(Feature::Charges),
                    all_know_premises: reached(Feature::Premises),
                    all_know_request_ids: Arc::new(move || {
                        let member = member.clone();
                        Box::pin(async move {
                            member.levels().allow_once_known(Feature::RequestIds).await
                        })
                    }),
                    all_know_keyed_request_ids: reached(Feature::KeyedRequestIds),
                    history,
                    all_keep_history: reached(Feature::History),
                    access,
                    dialer: if is_isolated {
                        Arc::new(NoNetwork)
                    } else {
                        Arc::new(dialer.clone())
                    },
                    service_ranges: network.service_cluster_ip_range.clone(),
                    node_ports: network.service_node_port_range.unwrap_or(config.node_ports),
                    pod_ranges: network.cluster_cidr.clone(),
                    awaits_default_account: controllers.includes(selection::SERVICE_ACCOUNTS),
                    writes_policy_status: controllers.includes(selection::POLICY_STATUS),
                    applies_need_declared_fields,
                    memory: requests.clone(),
                    ..config
                },
            ))
        }
        Mode::StoreOnly => None,
    };
    let metrics = Arc::<server_manager::Metrics>::default();
    let memory = monitoring::MemoryPools { node: node.clone(), requests, api: api.clone() };
    let status = MasterStatus::new(monitoring::StatusParts {
        memory: memory.clone(),
        node: node.clone(),
        requests: api.as_ref().map(|api| api.metrics().clone()).unwrap_or_default(),
        manager: Box::new(LocalManager(metrics.clone())),
        certificates,
        keyring: backup_source.keyring.clone(),
        has_ca_key: ca.borrow().authority.is_some(),
        backups: backup_status.clone(),
        data_dir,
        identity: credentials.identity(),
    });
    let router = monitoring::router(status.clone())
        .merge(master_discovery::router(store.clone()))
        .merge(grpc);
    let Some(api) = api else {
        let router = middleware::impersonate(router).merge(monitoring::health_router(store));
        return Ok(ApiPort {
            router,
            status,
            memory,
            dialer,
            backup_source,
            backup_status,
            node_monitor: None,
            manager: None,
        });
    };
    let router = router.merge(reencryption::router(
        store.clone(),
        backup_source.keyring.clone(),
        api.clone(),
    ));
    let router = middleware::authenticate(router.merge(ui::router()), api.clone());
    let router = trireme_grpc::mark_audited(router).merge(revocation_check::router(node.clone()));
    let monitor = Monitor {
        store: store.clone(),
        api: api.clone(),
        tunnels: tunnels.clone(),
        manager: metrics.clone(),
        masters: status.clone(),
    };
    let node_monitor = controllers
        .includes(selection::NODE_LIFECYCLE)
        .then(|| monitor.run(opened_tunnels).boxed());
    let router = router.merge(node_renewal::router(node.clone(), ca.clone()));
    let router = trireme_upgrade::with_inbox(router.merge(ca_rotation::router(
        node.clone(),
        ca.clone(),
        tls_dir,
    )));
    let router = router
        .merge(tunnels.router())
        .merge(trireme_grpc::objects_router(api.clone()))
        .merge(api.clone().router());
    let (timers, timers_route) = TimerTransfer::new(store.clone(), status.clone());
    let router = router.merge(timers_route);
    let runtime =
        Arc::new(TokioRuntime { ca, timers, addresses: MemberAddresses::follow(node.status()) });
    let boot_id = node.boot_id();
    let manager = Some(server_manager::Options {
        store,
        api,
        runtime,
        boot_id,
        ca_pem,
        controllers,
        nodes,
        scheduler,
        metrics,
    });
    Ok(ApiPort {
        router,
        status,
        memory,
        dialer,
        backup_source,
        backup_status,
        node_monitor,
        manager,
    })
}
