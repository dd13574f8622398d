//! `trireme etcd`, and the binary under the name `etcd`: translates etcd's configuration onto the
//! store.
//!
//! `config` reads the flags, `peer_port` and `tls` connect members as etcd's flags say, and
//! `bootstrap` finds the member's cluster. `conversion` decides for it, and `move_in` converts the
//! data directory of a stopped etcd. `docs/reference/etcd.md` is the manual.

mod background;
mod bootstrap;
mod check;
mod config;
mod move_in;
mod peer_port;
mod report;
mod tls;

use std::ffi::OsString;
use std::net::Ipv4Addr;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use futures::future::LocalBoxFuture;
use raft_node::{Autopilot, Limits, Node, NodeConfig, PeerTls, Scrub};
use raft_state::store::{MemberKind, Store};
use tokio::sync::watch;
use tokio::task::JoinSet;
use trireme_etcd_api::Settings;
use trireme_etcd_api::metrics::MetricsPage;
use trireme_etcd_port::{Audience, EtcdPort};
use trireme_pki::keyring::Keyring;
use trireme_process::{say, shutdown, systemd};

use crate::background::PeerMetrics;
use crate::config::Config;
use crate::config::cluster::founded_id;
use crate::config::sources::{self, Sources};
use crate::move_in::data_dir::DataDir;
use crate::peer_port::PeerPort;

/// `trireme etcd`
#[derive(Debug, clap::Args)]
#[command(after_long_help = sources::help())]
pub struct Args {
    /// etcd's flags. Its ETCD_* variables and its configuration file work too. With --check, only
    /// report whether the running etcd can move in.
    #[arg(allow_hyphen_values = true, trailing_var_arg = true)]
    flags: Vec<OsString>,
}

impl Args {
    /// The arguments of a command line whose program is named `etcd`.
    pub fn of_program(line: &[OsString]) -> Option<Self> {
        let (program, flags) = line.split_first()?;
        Path::new(program).ends_with("etcd").then(|| Self { flags: flags.to_vec() })
    }
}

/// Runs a member until it gets a signal or is removed. `start_logging` takes a filter, and whether
/// to write JSON.
pub fn run(args: Args, start_logging: fn(&str, bool)) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let mut flags = sources::command_line(&args.flags)?;
        if flags.asks_for_help() {
            say!("Usage: etcd [flags]\n\n{}", sources::help());
            return Ok(());
        }
        if flags.has("version") {
            say!(
                "etcd Version: {}\nTrireme Version: {}",
                trireme_etcd_api::API_VERSION,
                env!("CARGO_PKG_VERSION")
            );
            return Ok(());
        }

        let only_checks = flags.take_bool("check")? == Some(true);
        let mut warnings = Vec::new();
        let config = Sources::merge(flags, std::env::vars_os()).and_then(|sources| {
            warnings = sources.warnings;
            Config::read(sources.flags, &mut warnings)
        });
        if only_checks {
            return check::run(config, &warnings).await;
        }

        let config = config?;
        if !tracing::dispatcher::has_been_set() {
            start_logging(&config.log_filter, config.logs_json);
        }
        for warning in warnings {
            tracing::warn!("{warning}");
        }
        serve(Arc::new(config)).await
    })
}

async fn serve(config: Arc<Config>) -> Result<()> {
    let mut stop = shutdown::on_signal()?;
    trireme_process::open_files::raise_limit();
    if config.skips_syncs
        && let Err(error) = trireme_envtest::skip_syncs()
    {
        tracing::warn!(%error, "--unsafe-no-fsync has no effect: this system has no seccomp");
    }

    let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&config.data_dir);
    created.with_context(|| format!("creating {}", config.data_dir.display()))?;
    let ports = client_ports(&config)?;

    // Probes are answered in tasks of their own, because a move from etcd keeps this task busy. As
    // in etcd, the client ports wait until the member has started.
    let mut probes = JoinSet::new();
    for port in ports.iter().filter(|port| port.audience() == Audience::Monitoring) {
        probes.spawn(port.answer_probes()?);
    }

    let data_dir = Arc::new(DataDir::open(config.clone())?);
    let peer_port = PeerPort::open(config.clone(), data_dir.clone())?;
    let starting = systemd::waiting_for_peers(
        "waits for the other members",
        Box::pin(start(&config, &data_dir, &peer_port)),
    );
    let node = tokio::select! {
        node = starting => node?,
        () = shutdown::requested(&mut stop) => return Ok(()),
    };
    drop(probes);

    peer_port.follow(&node);
    let peers = PeerMetrics::start(node.clone(), peer_port.traffic());
    tokio::spawn(background::announce_ready(node.clone()));
    tokio::spawn(background::close_to_etcd(node.status(), data_dir));
    if let Some(revisions) = config.kept_revisions {
        tokio::spawn(background::compact_by_revision(node.clone(), revisions));
    }

    let cluster_id = founded_id(node.cluster_id());
    // Data that moved in must be able to move back to an older etcd.
    let settings =
        Settings { cluster_id, versions_snapshots: cluster_id.is_some(), ..config.api.clone() };
    let write_metrics = Box::new(move |page: &mut MetricsPage| peers.write(page));
    trireme_master::etcd_member::serve(node, ports, settings, write_metrics, stop).await
}

fn client_ports(config: &Config) -> Result<Vec<EtcdPort>> {
    let clients = if config.client_tls.verifies_clients {
        Audience::EveryoneByName
    } else {
        Audience::Everyone
    };

    let mut ports = Vec::new();
    let audiences =
        [(&config.listen_clients, clients), (&config.listen_metrics, Audience::Monitoring)];
    for (urls, audience) in audiences {
        for url in urls {
            let tls = tls::for_url(url, &config.client_tls, tls::server)?;
            ports.push(EtcdPort::new(url.bind()?, tls, audience));
        }
    }
    Ok(ports)
}

async fn start(config: &Config, data_dir: &DataDir, peer_port: &PeerPort) -> Result<Arc<Node>> {
    // etcd's API stores no encrypted values, so the key is never used.
    let keyring = Arc::new(Keyring::generate()?);
    let cluster_id = bootstrap::find_cluster(config, data_dir, peer_port, keyring.clone()).await?;
    peer_port.set_cluster(&cluster_id);
    config.cluster.save_peer_url(&config.data_dir);

    let is_founder = cluster_id == config.cluster.new_id();
    let (_, tls) = watch::channel(PeerTls {
        external: Some(Arc::new(peer_port.clone())),
        ..PeerTls::default()
    });

    let limits = Limits::default();
    let autopilot = Autopilot::default();
    let id = if is_founder {
        config.cluster.own_id().unwrap_or(0)
    } else {
        data_dir.store()?.map_or(0, |store| store.member)
    };
    let node = NodeConfig {
        id,
        name: config.cluster.name.clone(),
        cluster_id,
        kind: MemberKind::Master,
        peer_address: config.cluster.peer_url.address.clone(),
        api_address: String::new(),
        etcd_url: config.advertised_clients.clone(),
        data_dir: config.store_dir(),
        // The store binds no port of its own.
        peer_listen: (Ipv4Addr::UNSPECIFIED, 0).into(),
        initial_members: if is_founder { config.cluster.members.clone() } else { Vec::new() },
        peers: if is_founder { Vec::new() } else { config.cluster.other_addresses() },
        tls,
        keyring,
        timing: config.timing.with_founding_delay(&config.cluster.peer_url.address),
        compaction: config.compaction,
        limits: Limits {
            proposal_bytes: limits.proposal_bytes + config.api.request_bytes_max,
            memory_budget_bytes: config.memory_budget_bytes,
            ..limits
        },
        scrub: Scrub::default(),
        member_list: Default::default(),
        autopilot: Autopilot {
            fresh: autopilot.fresh.max(config.timing.heartbeat * 4),
            allows_even_voters: true,
            ..autopilot
        },
        level: config.level,
    };

    if let Some(bytes) = trireme_master::etcd_member::memory_limit_bytes() {
        raft_node::set_memory_limit(bytes);
    }
    Node::start(node).await.context("starting the store")
}
