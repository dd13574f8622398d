//! The life of a master: it opens the store, serves, and shuts down.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use api_rest::Api;
use raft_node::{Hooks, Node, NodeConfig};
use raft_state::store::Store;
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use trireme_backup::{BackupPlan, BackupScheduler};
use trireme_etcd_port::EtcdPort;
use trireme_https::catch_up::CatchUpGate;
use trireme_https::client_authentication::{ApiTls, ClientAuthorities, ServerTls};
use trireme_https::{https_server, middleware};
use trireme_operations::monitoring::{comparison, lineage};
use trireme_operations::settings::{self, GivenSetting};
use trireme_pki::credentials::CredentialFiles;
use trireme_process::{shutdown, systemd};

use crate::exit::{self, ExitReason};
use crate::identity::member_list::MemberList;
use crate::identity::waiting_port::{self, WaitingPort};
use crate::options::{Keys, Mode, Options, Ports};
use crate::reloader::{self, Reloader};
use crate::router::{self, ApiPort, Master};
use crate::tasks::Tasks;
use crate::{Isolated, etcd_member, manager, readiness};

/// How long a master that leaves the cluster waits for the others to know it. They remove it
/// without that, too.
const LEAVE_LIMIT: Duration = Duration::from_secs(5);

/// How long a master that stops waits for the audit webhook: with the rest, well within the ten
/// seconds of a container.
const AUDIT_LIMIT: Duration = Duration::from_secs(2);

/// Runs a master until `stop` turns true or the cluster removes it.
pub(super) async fn serve(
    options: Options,
    member_list: Option<MemberList>,
    mut stop: watch::Receiver<bool>,
) -> Result<()> {
    let Options { node: config, keys, ports, access, kubernetes, duties, .. } = options;
    let name = config.name.clone();
    let data_dir = config.data_dir.clone();

    // The store. Founders wait here for each other, perhaps forever.
    let opening =
        open_store(config, options.shares_machine, member_list.as_ref(), &ports.api, &keys.files);
    let node = tokio::select! {
        opened = Box::pin(opening) => opened?,
        () = shutdown::requested(&mut stop) => return Ok(()),
    };

    // The API, which no port serves yet.
    access.spawn_reloads();
    let Keys { keyring, authority, credentials, files, peer_tls } = keys;
    let cloud = kubernetes.network.clone().cloud(duties.virtual_address);
    let api_port = ports.api.local_addr()?.port();
    let master = Master {
        node: node.clone(),
        name,
        data_dir,
        tls_dir: files.ca.with_file_name(""),
        keyring,
        active_ca: watch::Sender::new(credentials.active_ca(authority.map(Arc::new))),
        credentials,
        certificates: Arc::default(),
        virtual_address: duties.virtual_address.map(|ip| SocketAddr::from((ip, api_port))),
        given_settings: options.given_settings,
        mode: options.mode,
        is_isolated: options.is_isolated,
    };
    let mut api = router::build(&master, access.options, kubernetes)?;
    let kubernetes_api = api.manager.as_ref().map(|manager| manager.api.clone());
    let tls =
        keep_certificates_loaded(&master, &api, &ports, &access.authorities, peer_tls, files)?;

    // The tasks.
    let mut tasks = Tasks::default();
    tokio::spawn(readiness::notify_systemd(node.clone(), kubernetes_api.clone()));
    tasks.spawn_background(api.memory.clone().guard(options.shares_machine));
    start_monitors(&mut tasks, &master, &api, member_list);
    duties.start(&mut tasks, &node, &master.data_dir, kubernetes_api.as_ref());
    let backups = options.backups.map(|(plan, target)| start_backups(&node, &api, plan, target));
    start_servers(&mut tasks, &master, &api, ports, tls, &access.authorities)?;
    start_manager(&mut tasks, &master, &mut api, cloud, options.isolated)?;
    drop(api);

    let reason = tokio::select! {
        () = shutdown::requested(&mut stop) => ExitReason::Signal,
        reason = exit::removal(&node) => reason,
    };
    shut_down(&node, tasks, backups, kubernetes_api, reason).await?;
    reason.into_result(node.id(), &master.data_dir)
}

/// Opens the store. Meanwhile the API port tells clients what this master waits for.
async fn open_store(
    config: NodeConfig,
    shares_machine: bool,
    member_list: Option<&MemberList>,
    api_listener: &TcpListener,
    files: &CredentialFiles,
) -> Result<Arc<Node>> {
    let data_dir: &Path = &config.data_dir;
    std::fs::create_dir_all(data_dir).with_context(|| format!("making {}", data_dir.display()))?;

    let name = config.name.clone();
    let members = member_list.map(|list| list.members(&config.initial_members)).unwrap_or_default();
    let hooks = Hooks::default();
    let port =
        WaitingPort { name: &name, members, files, lacks_data: hooks.lacks_data.subscribe() };
    let opening = Box::pin(readiness::open_store(config, hooks, shares_machine));
    port.beside(waiting_port::share(api_listener), opening).await
}

/// Starts the reloader of certificates. Returns the TLS configuration of the API port, which it
/// keeps current.
fn keep_certificates_loaded(
    master: &Master,
    api: &ApiPort,
    ports: &Ports,
    authorities: &ClientAuthorities,
    peer: watch::Sender<raft_node::PeerTls>,
    files: CredentialFiles,
) -> Result<watch::Receiver<Arc<dyn ServerTls>>> {
    master.credentials.publish(&master.certificates);
    let first =
        reloader::api_tls(&master.active_ca.borrow(), &master.credentials.api, authorities)?;
    let (api_tls, tls) = watch::channel(first);
    let reloader = Reloader {
        api: api_tls,
        authorities: authorities.clone(),
        peer,
        etcd: ports.etcd.as_ref().and_then(EtcdPort::tls_sender),
        status: api.status.clone(),
        dialer: api.dialer.clone(),
        certificates: master.certificates.clone(),
        active_ca: master.active_ca.clone(),
    };
    reloader.spawn(files);
    Ok(tls)
}

/// Starts the tasks that follow the other masters: their settings, their lineage, and who they are.
fn start_monitors(tasks: &mut Tasks, master: &Master, api: &ApiPort, list: Option<MemberList>) {
    let given: Vec<GivenSetting> = master.given_settings.clone();
    let digests = settings::digests(&given, &master.keyring);
    tasks.spawn_background(comparison::start(api.status.clone(), given, digests));
    tasks.spawn_background(lineage::search(api.status.clone()));
    if let Some(list) = list {
        tasks.spawn_background(list.keep(master.node.clone()));
    }
}

fn start_backups(
    node: &Arc<Node>,
    api: &ApiPort,
    plan: BackupPlan,
    target: String,
) -> BackupScheduler {
    let source = api.backup_source.clone();
    let status = api.backup_status.clone();
    let mut scheduler = BackupScheduler::start(node.clone(), source, plan, target, status);
    scheduler.serve_node();
    scheduler
}

fn start_servers(
    tasks: &mut Tasks,
    master: &Master,
    api: &ApiPort,
    ports: Ports,
    tls: watch::Receiver<Arc<dyn ServerTls>>,
    authorities: &ClientAuthorities,
) -> Result<()> {
    let node = &master.node;
    tracing::info!(address = %ports.api.local_addr()?, "serving the API");
    let routes = match ports.tracing.clone() {
        Some(sampler) => middleware::trace(api.router.clone(), sampler),
        None => api.router.clone(),
    };
    let routes = middleware::note_arrival(routes, node.clone());

    let gate = CatchUpGate::of(node.status());
    let mut serve_api = |listener, tls| {
        let revocations = node.revocations().clone();
        let pool = api.memory.requests.clone();
        tasks.spawn_server(|stop| {
            https_server::serve(
                listener,
                tls,
                revocations,
                gate.clone(),
                routes.clone(),
                pool,
                stop,
            )
        });
    };
    if let Some((listener, pair)) = ports.second_api {
        let (_, own_tls) =
            watch::channel(ApiTls::build(&master.credentials.ca_pem, &pair, authorities)?);
        serve_api(listener, own_tls);
    }
    serve_api(ports.api, tls);

    if let Some(port) = ports.etcd {
        let keyring = master.keyring.clone();
        let etcd = etcd_member::api(api.memory.clone(), keyring, master.mode == Mode::StoreOnly);
        tasks
            .spawn_server(|stop| port.serve(etcd, node.revocations().clone(), ports.tracing, stop));
    }
    Ok(())
}

/// Starts what Kubernetes needs beside its API. The controllers and the scheduler act only while
/// this master leads.
fn start_manager(
    tasks: &mut Tasks,
    master: &Master,
    api: &mut ApiPort,
    cloud: trireme_cloud::Settings,
    isolated: Option<oneshot::Sender<Isolated>>,
) -> Result<()> {
    if let Some(monitor) = api.node_monitor.take() {
        tasks.spawn_background(monitor);
    }
    let Some(manager) = api.manager.take() else { return Ok(()) };
    if let Some(starter) = isolated {
        // An error: the starter no longer waits.
        let _ = starter.send(Isolated::of(&manager));
    }

    tasks.spawn_background(trireme_cloud::run(manager.store.clone(), manager.api.clone(), cloud));
    tasks.spawn_background(manager.api.clone().keep_history());
    tasks.spawn_background(manager.api.clone().refresh_indexes());
    let ca = master.active_ca.subscribe();
    tasks.spawn_manager(|stop| manager::runtime::run(manager, ca, stop))
}

/// Stops all parts, each before those that it needs.
async fn shut_down(
    node: &Node,
    tasks: Tasks,
    backups: Option<BackupScheduler>,
    api: Option<Arc<Api>>,
    reason: ExitReason,
) -> Result<()> {
    systemd::stopping();
    // The last changes reach the backup through a watch, and the next step ends all watches.
    if let Some(backups) = backups {
        backups.stop().await;
    }
    tasks.shut_down(node).await?;

    if let Some(api) = api
        && tokio::time::timeout(AUDIT_LIMIT, api.flush_audit()).await.is_err()
    {
        tracing::warn!("the last audit events were not delivered to the webhook");
    }
    if reason == ExitReason::Leaving
        && let Err(error) = node.leave(Instant::now() + LEAVE_LIMIT).await
    {
        tracing::warn!("cannot notify the other masters of the shutdown: {error}");
    }

    node.shutdown().await;
    tracing::info!("stopped");
    Ok(())
}
