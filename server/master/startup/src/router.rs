//! The router of the API port: the Kubernetes API, gRPC, monitoring and the web page, and what
//! stands behind them.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Result;
use api_rest::Api;
use api_rest::access::AccessOptions;
use api_rest::outbound::NoNetwork;
use axum::Router;
use futures::future::{BoxFuture, FutureExt};
use raft_node::{Feature, Node};
use raft_state::store::Store;
use tokio::sync::watch;
use trireme_backup::{BackupSource, BackupStatus};
use trireme_https::middleware;
use trireme_manager::selection;
use trireme_operations::monitoring::{self, MasterStatus, lineage};
use trireme_operations::settings::{self, GivenSetting};
use trireme_operations::{
    ca_rotation, master_discovery, node_renewal, reencryption, revocation_check, signing_key, ui,
};
use trireme_outbound::{AgentTunnels, NetworkDialer};
use trireme_pki::certificates::ActiveCertificates;
use trireme_pki::credentials::MasterCredentials;
use trireme_pki::keyring::Keyring;
use trireme_pki::kubernetes_keys::InheritedKeys;
use trireme_pki::rotation::ActiveCa;

use crate::identity::member_addresses::MemberAddresses;
use crate::manager::metrics::LocalManager;
use crate::manager::runtime::TokioRuntime;
use crate::manager::timers::TimerTransfer;
use crate::nodes::monitor::Monitor;
use crate::options::{KubernetesOptions, Mode};
use crate::tokens::keys::DerivedTokenKeys;

/// A master whose store is open: what all its parts are built on.
pub(super) struct Master {
    pub(super) node: Arc<Node>,
    pub(super) name: String,
    pub(super) data_dir: PathBuf,
    pub(super) tls_dir: PathBuf,
    pub(super) keyring: Arc<Keyring>,
    /// As they were at the start.
    pub(super) credentials: MasterCredentials,
    /// The certificates in use, for monitoring.
    pub(super) certificates: Arc<ActiveCertificates>,
    pub(super) active_ca: watch::Sender<ActiveCa>,
    pub(super) virtual_address: Option<SocketAddr>,
    pub(super) given_settings: Vec<GivenSetting>,
    pub(super) mode: Mode,
    /// Whether the API has no network: see [`crate::Options::is_isolated`].
    pub(super) is_isolated: bool,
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
    pub(super) manager: Option<trireme_manager::Options>,
}

/// Builds the router, and the API and the manager's options behind it.
pub(super) fn build(
    master: &Master,
    access: AccessOptions,
    options: KubernetesOptions,
) -> Result<ApiPort> {
    let Master { node, keyring, .. } = master;
    let inherited = InheritedKeys::read(&master.tls_dir)?;
    let (tunnels, opened_tunnels) = AgentTunnels::new(node.status());
    let dialer = NetworkDialer::new(
        master.credentials.identity(),
        keyring,
        inherited.front_proxy_ca.as_ref(),
        Arc::new(tunnels.clone()),
    )?;

    let requests = Arc::<api_memory::Pool>::default();
    let tokens = token_keys(master, &options, &inherited)?;
    let api = (master.mode == Mode::Kubernetes).then(|| {
        kubernetes_api(master, access, &options, tokens.clone(), &dialer, requests.clone())
    });

    let memory = monitoring::MemoryPools { node: node.clone(), requests, api: api.clone() };
    let metrics = Arc::<trireme_manager::Metrics>::default();
    let backup_status = Arc::<BackupStatus>::default();
    let status = master_status(master, &memory, &metrics, &backup_status);
    let backup_source = BackupSource {
        cluster: node.cluster_id().to_owned(),
        member: master.name.clone(),
        keyring: keyring.clone(),
        tls_dir: master.tls_dir.clone(),
    };

    let grpc = grpc_options(master, backup_source.clone());
    let mut router = store_routes(master, &status, &grpc)?;
    let mut node_monitor = None;
    let mut manager = None;
    if let Some(api) = api {
        let (timers, timers_route) = TimerTransfer::new(node.clone(), status.clone());
        router = with_kubernetes(router, master, &api, &grpc, &tunnels)
            .merge(timers_route)
            .merge(signing_key::router(tokens));
        if options.controllers.includes(selection::NODE_LIFECYCLE) {
            let monitor = Monitor {
                store: node.clone(),
                api: api.clone(),
                tunnels,
                manager: metrics.clone(),
                masters: status.clone(),
            };
            node_monitor = Some(monitor.run(opened_tunnels).boxed());
        }
        manager = Some(manager_options(master, api, options, timers, metrics));
    } else {
        router = middleware::impersonate(router)
            .merge(monitoring::health_router(node.clone()))
            .merge(trireme_grpc::no_objects_router());
    }

    // These are outside the middleware of both modes.
    let router = router
        .merge(master_discovery::virtual_address_router(master.virtual_address))
        .merge(lineage::router(status.clone()))
        .merge(settings::router(master.given_settings.clone()));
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

/// The routes that every master has: monitoring, the list of masters, and `trireme.v1` but for
/// objects.
fn store_routes(
    master: &Master,
    status: &Arc<MasterStatus>,
    grpc: &trireme_grpc::Options,
) -> Result<Router> {
    let masters = master_discovery::router(master.node.clone());
    Ok(monitoring::router(status.clone()).merge(masters).merge(trireme_grpc::router(grpc)?))
}

fn grpc_options(master: &Master, source: BackupSource) -> trireme_grpc::Options {
    let for_joiners = trireme_grpc::JoinCredentials {
        ca: master.active_ca.subscribe(),
        keyring: master.keyring.clone(),
    };
    trireme_grpc::Options {
        node: master.node.clone(),
        registry_is_free: master.mode == Mode::StoreOnly,
        source,
        credentials: Arc::new(for_joiners),
        grant_budget: Arc::default(),
    }
}

/// Adds the routes of Kubernetes. The order matters: a middleware covers only the routes that were
/// merged before it.
fn with_kubernetes(
    router: Router,
    master: &Master,
    api: &Arc<Api>,
    grpc: &trireme_grpc::Options,
    tunnels: &AgentTunnels,
) -> Router {
    let Master { node, keyring, active_ca, tls_dir, .. } = master;
    let router = router
        .merge(reencryption::router(node.clone(), keyring.clone(), api.clone()))
        .merge(ui::router());
    let router = trireme_grpc::mark_audited(middleware::authenticate(router, api.clone()));

    let router = router
        .merge(revocation_check::router(node.clone()))
        .merge(node_renewal::router(node.clone(), active_ca.subscribe()))
        .merge(ca_rotation::router(node.clone(), active_ca.subscribe(), tls_dir.clone()));
    trireme_upgrade::with_inbox(router)
        .merge(tunnels.clone().router())
        .merge(trireme_grpc::objects_router(api.clone(), grpc))
        .merge(api.clone().router())
}

fn token_keys(
    master: &Master,
    options: &KubernetesOptions,
    inherited: &InheritedKeys,
) -> Result<Arc<DerivedTokenKeys>> {
    let node = master.node.clone();
    let is_asked = options.kubernetes_key_ids;
    let uses_kubernetes_ids =
        Box::new(move || is_asked || node.levels().allow(Feature::KubernetesKeyIds));
    let keys = DerivedTokenKeys::from_keyring(
        &master.keyring,
        inherited.token_key.as_ref(),
        uses_kubernetes_ids,
    )?
    .with_external(options.external_token_keys.clone());
    Ok(Arc::new(keys))
}

fn kubernetes_api(
    master: &Master,
    access: AccessOptions,
    options: &KubernetesOptions,
    tokens: Arc<DerivedTokenKeys>,
    dialer: &NetworkDialer,
    memory: Arc<api_memory::Pool>,
) -> Arc<Api> {
    let Master { node, keyring, .. } = master;
    let KubernetesOptions { network, admission, features, controllers, .. } = options;

    let ca_pem = master.credentials.ca_pem.clone();
    let defaults = api_rest::Config::new(keyring.clone(), tokens, ca_pem);

    let mut chain = admission.chain.clone();
    if master.is_isolated {
        for name in ["ImagePolicyWebhook", "MutatingAdmissionWebhook", "ValidatingAdmissionWebhook"]
        {
            chain = chain.without(name);
        }
    }

    let ca = master.active_ca.subscribe();
    let keyring = keyring.clone();
    let config = api_rest::Config {
        ca_pem: Arc::new(move || ca.borrow().ca_pem.clone()),
        is_kms_healthy: Arc::new(move || keyring.kms_health().map(|health| health.is_ok())),
        issuer: options.issuer.clone(),
        admission: chain,
        admission_settings: admission.settings.clone(),
        gates: features.gates,
        runtime_config: features.runtime_config.clone(),
        history: options.history.clone(),
        access: AccessOptions { stores_defaults: true, ..access },
        dialer: if master.is_isolated { Arc::new(NoNetwork) } else { Arc::new(dialer.clone()) },
        service_ranges: network.service_cluster_ip_range.clone(),
        node_ports: network.service_node_port_range.unwrap_or(defaults.node_ports),
        pod_ranges: network.cluster_cidr.clone(),
        awaits_default_account: controllers.includes(selection::SERVICE_ACCOUNTS),
        writes_policy_status: controllers.includes(selection::POLICY_STATUS),
        applies_need_declared_fields: options.applies_need_declared_fields,
        memory,
        ..defaults
    };
    Api::new(api_rest::quorum::fail_fast(node.clone()), config)
}

fn master_status(
    master: &Master,
    memory: &monitoring::MemoryPools,
    manager: &Arc<trireme_manager::Metrics>,
    backups: &Arc<BackupStatus>,
) -> Arc<MasterStatus> {
    MasterStatus::new(monitoring::StatusParts {
        memory: memory.clone(),
        node: master.node.clone(),
        requests: memory.api.as_ref().map(|api| api.metrics().clone()).unwrap_or_default(),
        manager: Box::new(LocalManager(manager.clone())),
        certificates: master.certificates.clone(),
        keyring: master.keyring.clone(),
        has_ca_key: master.active_ca.borrow().authority.is_some(),
        backups: backups.clone(),
        data_dir: master.data_dir.clone(),
        identity: master.credentials.identity(),
    })
}

fn manager_options(
    master: &Master,
    api: Arc<Api>,
    options: KubernetesOptions,
    timers: TimerTransfer,
    metrics: Arc<trireme_manager::Metrics>,
) -> trireme_manager::Options {
    let ca = master.active_ca.subscribe();
    let addresses = MemberAddresses::follow(master.node.status());
    trireme_manager::Options {
        store: master.node.clone(),
        api,
        runtime: Arc::new(TokioRuntime { ca, timers, addresses }),
        boot_id: master.node.boot_id(),
        ca_pem: master.credentials.ca_pem.clone(),
        controllers: options.controllers,
        nodes: options.nodes,
        scheduler: options.scheduler,
        metrics,
    }
}
