//! The wiring of a master: its flags, the store, its ports, and the manager while it leads.
//!
//! This crate runs at the start and at the stop. What runs for every request is in
//! `server/common/https` and `server/master/ports`.

mod access;
mod admission;
mod args;
mod audit_file;
mod authorization;
pub mod etcd_member;
mod exit;
mod features;
mod identity;
mod isolated;
mod kubeconfig_client;
mod machine_duties;
mod manager_metrics;
mod manager_runtime;
mod manager_timers;
mod network;
mod nodes;
mod readiness;
mod request_signer;
mod router;
mod scheduler_config;
mod tasks;
mod token_issuer;
mod token_keys;
mod webhook_config;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use api_rest::token::Issuer;
use futures::future::BoxFuture;
use futures::future::LocalBoxFuture;
use raft_node::{Autopilot, Compaction, Hooks, Limits, NodeConfig, PeerTls, Scrub, Timing};
use raft_state::store::{MemberKind, Store};
use rustls::ServerConfig;
use server_manager::selection::Selection;
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use trireme_etcd_port::EtcdPort;
use trireme_https::catch_up::CatchUpGate;
use trireme_https::client_authentication::{ApiTls, ClientAuthorities, ServerTls};
use trireme_https::{https_server, middleware};
use trireme_join::check_members;
use trireme_operations::monitoring::{MasterStatus, comparison, lineage};
use trireme_operations::settings::{self, GivenSetting};
use trireme_outbound::NetworkDialer;
use trireme_pki::certificates::ActiveCertificates;
use trireme_pki::credentials::{CredentialFiles, MasterCredentials};
use trireme_pki::key_wrapping::KeyWrapping;
use trireme_pki::keyring::Keyring;
use trireme_pki::kubernetes_keys::InheritedKeys;
use trireme_pki::public_keys::PublicKeys;
use trireme_pki::rotation::ActiveCa;
use trireme_pki::{CertificateAuthority, CertifiedKey, reload, renewal, tls};
use trireme_process::config_errors::ConfigErrors;
use trireme_process::{shutdown, systemd};

pub use self::admission::Admission;
pub use self::args::Args;
pub use self::args::declarations::{CLUSTER_SCOPE, ClusterSetting, MACHINE_SCOPE};
pub use self::exit::Removed;
pub use self::features::Features;
pub use self::isolated::Isolated;
pub use self::kubeconfig_client::KubeconfigClient;
pub use self::network::Args as NetworkArgs;
pub use self::router::Mode;

use self::access::Access;
use self::exit::ExitReason;
use self::identity::MemberIdentity;
use self::identity::member_list::MemberList;
use self::identity::waiting_port::{self, WaitingPort};
use self::tasks::Tasks;

/// How long a master that leaves the cluster waits for the others to know it. They remove it
/// without that, too.
const LEAVE_LIMIT: Duration = Duration::from_secs(5);

/// How long a master that stops waits for the audit webhook: with the rest, well within the ten
/// seconds of a container.
const AUDIT_LIMIT: Duration = Duration::from_secs(2);

/// What a master is started with, by `trireme server` or `trireme dev`.
pub struct Options {
    /// The member.
    pub node: NodeConfig,
    /// Encrypts and decrypts Secrets.
    pub keyring: Arc<Keyring>,
    /// The cluster's authority, when this master may sign certificates of others that join.
    pub authority: Option<CertificateAuthority>,
    /// Certificates and keys of the ports.
    pub credentials: MasterCredentials,
    /// Takes new certificates of the peer port.
    pub peer_tls: watch::Sender<PeerTls>,
    /// The files of the credentials, which are reloaded.
    pub files: CredentialFiles,
    /// The API port, bound already: a taken port is known before the store opens.
    pub api_listener: TcpListener,
    /// A second API port with a certificate of its own, for clients that cannot verify that of the
    /// first.
    pub second_api_port: Option<(TcpListener, CertifiedKey)>,
    /// The port of etcd's API, when that is served.
    pub etcd: Option<EtcdPort>,
    /// What the API port serves.
    pub mode: Mode,
    /// Authentication, authorization, audit and flow control.
    pub access: Access,
    /// Address ranges, and the cloud provider.
    pub network: NetworkArgs,
    /// The virtual address, and the directory of manifests.
    pub duties: machine_duties::Args,
    /// Scheduled backups, and their target as people write it.
    pub backups: Option<(trireme_backup::BackupPlan, String)>,
    /// As [`api_rest::Config::applies_need_declared_fields`].
    pub applies_need_declared_fields: bool,
    /// The controllers that run.
    pub controllers: Selection,
    /// The flags about nodes that fail.
    pub nodes: server_manager::NodeSettings,
    /// The scheduler's configuration.
    pub scheduler: server_manager::SchedulerOptions,
    /// Chooses which requests are traced.
    pub tracing: Option<trireme_traces::TraceSampler>,
    /// The issuer of ServiceAccount tokens.
    pub issuer: Issuer,
    /// The keys of other signers of ServiceAccount tokens.
    pub external_token_keys: PublicKeys,
    /// Whether new ServiceAccount tokens name their key as Kubernetes does.
    pub kubernetes_key_ids: bool,
    /// The admission plugins that are enabled, and their settings.
    pub admission: Admission,
    /// Feature gates, and the kinds that are served.
    pub features: Features,
    /// What is kept of the past of objects.
    pub history: api_rest::HistoryOptions,
    /// Whether all masters run on this machine, and divide its memory.
    pub shares_machine: bool,
    /// The cluster's settings as text, for the comparison and for masters that join.
    pub given_settings: Vec<GivenSetting>,
    /// Set for the master of a copy: its API dials nothing, and it sends a handle here before its
    /// controllers start.
    pub isolated: Option<oneshot::Sender<Isolated>>,
}

/// Runs `trireme server`.
pub fn run(args: Args) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        if let Some(address) = identity::clone::missing_address(&args.tls_dir, &args.peer_address())
        {
            anyhow::bail!(
                "this master was installed at {address}, which this machine does not have. If its address has changed, run \
                 `trireme install --address NEW`. A clone of a master must not run"
            );
        }
        let directory = args.member_list_dir().to_owned();
        let is_installed =
            args.tls_dir.with_file_name(trireme_backup::recovery::INSTALLATION).exists();
        let cluster_id = args.cluster_id.clone();
        // Joining can wait for ever, and a container's first process ignores signals that it does
        // not handle.
        let mut stop = shutdown::on_signal()?;
        let mut options = tokio::select! {
            options = prepare(args) => options?,
            () = shutdown::requested(&mut stop) => return Ok(()),
        };
        let member_list =
            MemberList::open(&directory, is_installed, cluster_id, &mut options.node)?;
        serve(options, Some(member_list), stop).await
    })
}

/// Checks the flags, reads the files that they name, and binds the ports.
pub fn prepare(args: Args) -> LocalBoxFuture<'static, Result<Options>> {
    Box::pin(async move {
        let mut errors = ConfigErrors::default();
        errors.collect(check_members(&args.members));
        errors.collect(args.network.check());
        errors.collect(etcd_member::check_data_dir(&args.data_dir));
        if args.api_listen == args.peer_listen {
            errors.push(format!("--api-listen and --peer-listen are both {}", args.api_listen));
        }
        let wrapping = errors.collect(KeyWrapping::new(
            args.tls_dir.join("secrets.key"),
            args.encryption_provider_config.as_deref(),
        ));
        renewal::renew_due(&args.tls_dir);
        tokio::spawn(renewal::keep_renewed(args.tls_dir.clone()));
        let join_addresses = identity::join_addresses::choose(&args).await;
        let is_founder = join_addresses.is_empty();
        let identity = match is_founder {
            true => errors.collect(MemberIdentity::of_first_member(&args)),
            // Joining brings the certificates, and is tried only when all else is in order.
            false => {
                std::mem::take(&mut errors).into_result()?;
                Some(MemberIdentity::by_joining(&args, join_addresses).await?)
            }
        };
        let files = CredentialFiles::in_folder(&args.tls_dir);
        let credentials = errors.collect(files.read());
        let authority =
            errors.collect(CertificateAuthority::open(&files.ca, &args.tls_dir.join("ca.key")));
        let keyring = match &wrapping {
            // The plugin may be a static pod, and the node starts only after this unit.
            Some(wrapping) => errors.collect(
                systemd::waiting_for_peers("waiting for the KMS plugin", wrapping.open()).await,
            ),
            None => None,
        };
        let access = errors.collect(args.access.read()).unwrap_or_default();
        let store_disk = trireme_backup::StoreDisk {
            data_dir: args.data_dir.clone(),
            reserve_bytes: args.disk_reserve,
        };
        let backups = errors.collect(args.backups.plan(store_disk)).flatten();
        let scheduler = errors
            .collect(scheduler_config::read(args.scheduler, args.scheduler_config.as_deref()))
            .unwrap_or_default();
        let tracing = errors.collect(args.traces.begin(&args.name)).flatten();
        let issuer = errors.collect(args.issuer.issuer()).unwrap_or_default();
        let external_token_keys = errors.collect(args.issuer.external_keys()).unwrap_or_default();
        let kubernetes_key_ids = args.issuer.kubernetes_key_ids;
        let features = errors.collect(args.features.read()).unwrap_or_default();
        let admission = errors.collect(args.admission.read(&features.gates)).unwrap_or_default();
        errors.into_result()?;
        let (Some(identity), Some(credentials), Some(authority), Some(keyring), Some(wrapping)) =
            (identity, credentials, authority, keyring, wrapping)
        else {
            unreachable!("the credentials are incomplete")
        };
        let keyring = Arc::new(keyring);
        wrapping.maintain(keyring.clone()).await;
        let peer_tls = watch::Sender::new(credentials.peer_tls());
        let node = NodeConfig {
            id: identity.id,
            cluster_id: identity.cluster_id,
            kind: if args.replica { MemberKind::Replica } else { MemberKind::Master },
            peer_address: args.peer_address(),
            api_address: args.api_address(),
            etcd_url: args.etcd_url(),
            name: args.name,
            data_dir: args.data_dir,
            peer_listen: args.peer_listen,
            initial_members: if is_founder {
                args.members.into_iter().map(|m| m.0).collect()
            } else {
                Vec::new()
            },
            peers: args.peers,
            tls: peer_tls.subscribe(),
            keyring: keyring.clone(),
            timing: Timing {
                heartbeat: Duration::from_millis(args.heartbeat_interval),
                election: args.election_timeout.map(Duration::from_millis),
                leader_priority: args.leader_priority,
                ..Timing::default()
            },
            // Clients of a store alone compact it themselves, as with etcd.
            compaction: if args.store_only {
                Compaction { every: Duration::ZERO, ..Compaction::default() }
            } else {
                Compaction::default()
            },
            limits: Limits {
                snapshot_log_bytes: args.snapshot_log_bytes,
                keep_log_bytes: args.keep_log_bytes,
                reserve_bytes: args.disk_reserve,
                memory_budget_bytes: args.memory_budget,
                ..Limits::default()
            },
            scrub: Scrub {
                every: Duration::from_secs(args.scrub_every),
                bytes_per_second: args.scrub_rate,
            },
            member_list: Default::default(),
            autopilot: Autopilot {
                fresh: Autopilot::default()
                    .fresh
                    .max(Duration::from_millis(args.heartbeat_interval) * 4),
                ..Autopilot::default()
            },
            level: args.level,
        };
        let api_listener = https_server::bind(args.api_listen).await?;
        let etcd = match &args.etcd_listen {
            Some(url) => Some(
                EtcdPort::bind(url, args.store_only, &credentials.ca_pem, &credentials.api).await?,
            ),
            None => None,
        };
        let mode = if args.store_only { Mode::StoreOnly } else { Mode::Kubernetes };
        Ok(Options {
            node,
            keyring,
            authority,
            credentials,
            peer_tls,
            files,
            api_listener,
            second_api_port: None,
            etcd,
            mode,
            access,
            network: args.network,
            duties: args.duties,
            backups,
            applies_need_declared_fields: false,
            controllers: Selection(args.controllers),
            nodes: args.nodes.settings(),
            scheduler,
            tracing,
            issuer,
            external_token_keys,
            kubernetes_key_ids,
            admission,
            features,
            history: args.history.into(),
            shares_machine: args.shared_machine && args.memory_budget.is_none(),
            given_settings: args.given.0,
            isolated: None,
        })
    })
}

/// Runs a master until `stop` turns true or the cluster removes it. Then it hands leadership over,
/// and answers the requests that it has.
pub fn start(options: Options, stop: watch::Receiver<bool>) -> BoxFuture<'static, Result<()>> {
    serve(options, None, stop)
}

fn serve(
    options: Options,
    member_list: Option<MemberList>,
    mut stop: watch::Receiver<bool>,
) -> BoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let Options {
            node,
            keyring,
            authority,
            credentials,
            peer_tls,
            files,
            api_listener,
            second_api_port,
            etcd,
            mode,
            access,
            network,
            duties,
            backups,
            applies_need_declared_fields,
            controllers,
            nodes,
            scheduler,
            tracing,
            issuer,
            external_token_keys,
            kubernetes_key_ids,
            admission,
            features,
            history,
            shares_machine,
            given_settings,
            isolated,
        } = options;
        std::fs::create_dir_all(&node.data_dir)
            .with_context(|| format!("making {}", node.data_dir.display()))?;
        let (data_dir, name) = (node.data_dir.clone(), node.name.clone());
        let digests = settings::digests(&given_settings, &keyring);
        let certificates = Arc::new(ActiveCertificates::default());
        credentials.publish(&certificates);
        let members = member_list
            .as_ref()
            .map(|list| list.members(&node.initial_members))
            .unwrap_or_default();
        let hooks = Hooks::default();
        let port = WaitingPort {
            name: &name,
            members,
            files: &files,
            lacks_data: hooks.lacks_data.subscribe(),
        };
        let opening = port.beside(
            waiting_port::share(&api_listener),
            Box::pin(readiness::open_store(node, hooks, shares_machine)),
        );
        let node = tokio::select! {
            started = Box::pin(opening) => started?,
            () = shutdown::requested(&mut stop) => return Ok(()),
        };
        access.spawn_reloads();
        let active_ca = watch::Sender::new(credentials.active_ca(authority.map(Arc::new)));
        let ca = active_ca.subscribe();
        let parts = router::Parts {
            name,
            data_dir: data_dir.clone(),
            access: access.options,
            keyring,
            inherited: files.ca.parent().map(InheritedKeys::read).transpose()?.unwrap_or_default(),
            issuer,
            external_token_keys,
            kubernetes_key_ids,
            admission,
            features,
            history,
            ca: ca.clone(),
            tls_dir: files.ca.with_file_name(""),
            applies_need_declared_fields,
            controllers,
            nodes,
            scheduler,
            is_isolated: isolated.is_some(),
            network: &network,
            credentials: &credentials,
            certificates: certificates.clone(),
        };
        let mut api = router::build(&node, parts, mode)?;
        let api_port = api_listener.local_addr()?.port();
        let virtual_address = duties.virtual_address.map(|address| (address, api_port).into());
        api.router = api
            .router
            .merge(trireme_operations::master_discovery::virtual_address_router(virtual_address));
        api.router = api.router.merge(lineage::router(api.status.clone()));
        api.router = api.router.merge(settings::router(given_settings.clone()));
        let api_tls =
            watch::Sender::new(api_tls(&ca.borrow(), &credentials.api, &access.authorities)?);
        let tls = api_tls.subscribe();
        let etcd_tls = etcd.as_ref().and_then(EtcdPort::tls_sender);
        let reloader = Reloader {
            api: api_tls,
            authorities: access.authorities.clone(),
            peer: peer_tls,
            etcd: etcd_tls,
            status: api.status.clone(),
            dialer: api.dialer,
            certificates,
            active_ca,
        };
        tokio::spawn(reload::watch_files(files.all(), move || reloader.reload(&files)));
        let kubernetes = api.manager.as_ref().map(|manager| manager.api.clone());
        tokio::spawn(readiness::notify_systemd(node.clone(), kubernetes.clone()));
        let mut tasks = Tasks::default();
        let pool = api.memory.requests.clone();
        tasks.spawn_background(api.memory.clone().guard(shares_machine));
        let reports =
            trireme_operations::monitoring::cluster::backup_report_fetcher(api.status.clone());
        tasks.spawn_background(comparison::start(api.status.clone(), given_settings, digests));
        tasks.spawn_background(lineage::search(api.status));
        if let Some(list) = member_list {
            tasks.spawn_background(list.keep(node.clone()));
        }
        let cloud = network.cloud(duties.virtual_address);
        duties.start(&mut tasks, &node, &data_dir, kubernetes.as_ref());
        let backups = backups.map(|(plan, target)| {
            trireme_backup::BackupScheduler::start(
                node.clone(),
                api.backup_source,
                plan,
                target,
                api.backup_status,
                reports,
            )
        });
        tracing::info!(address = %api_listener.local_addr()?, "serving the API");

        let routes = match tracing.clone() {
            Some(tracing) => middleware::trace(api.router, tracing),
            None => api.router,
        };
        let (revocations, gate) = (node.revocations().clone(), CatchUpGate::of(node.status()));
        if let Some((listener, pair)) = second_api_port {
            let (_, tls) =
                watch::channel(ApiTls::build(&credentials.ca_pem, &pair, &access.authorities)?);
            let (revocations, gate, routes) = (revocations.clone(), gate.clone(), routes.clone());
            tasks.spawn_server(|stop| {
                https_server::serve(listener, tls, revocations, gate, routes, pool.clone(), stop)
            });
        }
        tasks.spawn_server(|stop| {
            https_server::serve(api_listener, tls, revocations, gate, routes, pool.clone(), stop)
        });
        if let Some(port) = etcd {
            let etcd_api = etcd_member::api(api.memory, mode == Mode::StoreOnly);
            tasks.spawn_server(|stop| {
                port.serve(etcd_api, node.revocations().clone(), tracing, stop)
            });
        }
        if let Some(monitor) = api.node_monitor {
            tasks.spawn_background(monitor);
        }
        if let Some(manager) = api.manager {
            if let Some(starter) = isolated {
                // An error: the starter no longer waits.
                let _ = starter.send(Isolated::of(&manager));
            }
            tasks.spawn_background(server_cloud::run(
                manager.store.clone(),
                manager.api.clone(),
                cloud,
            ));
            tasks.spawn_background(manager.api.clone().keep_history());
            tasks.spawn_background(manager.api.clone().refresh_indexes());
            tasks.spawn_manager(|stop| manager_runtime::run(manager, ca, stop))?;
        }
        let reason = tokio::select! {
            () = shutdown::requested(&mut stop) => ExitReason::Signal,
            reason = exit::removal(&node) => reason,
        };
        systemd::stopping();
        if let Some(backups) = backups {
            backups.stop().await;
        }
        tasks.shut_down(&node).await?;
        if let Some(api) = kubernetes
            && tokio::time::timeout(AUDIT_LIMIT, api.flush_audit()).await.is_err()
        {
            tracing::warn!("the last audit events were not delivered to the webhook");
        }
        if reason == ExitReason::Leaving
            && let Err(e) = node.leave(Instant::now() + LEAVE_LIMIT).await
        {
            tracing::warn!("cannot notify the other masters of the shutdown: {e}");
        }
        node.shutdown().await;
        tracing::info!("stopped");
        reason.into_result(node.id(), &data_dir)
    })
}

/// Hands new certificates to all that use them.
struct Reloader {
    api: watch::Sender<Arc<dyn ServerTls>>,
    authorities: ClientAuthorities,
    peer: watch::Sender<PeerTls>,
    etcd: Option<watch::Sender<Arc<ServerConfig>>>,
    status: Arc<MasterStatus>,
    dialer: NetworkDialer,
    certificates: Arc<ActiveCertificates>,
    active_ca: watch::Sender<ActiveCa>,
}

fn api_tls(
    ca: &ActiveCa,
    pair: &CertifiedKey,
    others: &ClientAuthorities,
) -> Result<Arc<dyn ServerTls>> {
    let retired =
        ca.authority.iter().flat_map(|it| it.predecessors()).map(|earlier| earlier.pem).collect();
    ApiTls::build(&ca.ca_pem, pair, &ClientAuthorities { retired, ..others.clone() })
}

impl Reloader {
    fn reload(&self, files: &CredentialFiles) -> Result<()> {
        let new = files.read()?;
        let authority =
            CertificateAuthority::open(&files.ca, &files.ca.with_extension("key"))?.map(Arc::new);
        // `trireme dev` keeps the key elsewhere.
        let ca = new.active_ca(authority.or_else(|| self.active_ca.borrow().authority.clone()));
        let api = api_tls(&ca, &new.api, &self.authorities)?;
        if let Some(etcd) = &self.etcd {
            etcd.send_replace(tls::mutual_server(&new.ca_pem, &new.api)?);
        }
        self.api.send_replace(api);
        self.peer.send_replace(new.peer_tls());
        self.status.set_identity(new.identity());
        self.dialer.set_identity(new.identity());
        new.publish(&self.certificates);
        // Last: a rotation goes on when it sees this.
        self.active_ca.send_replace(ca);
        Ok(())
    }
}
