//! The program `kube-apiserver`: a master that is its cluster's only member, with simulated nodes
//! if they are asked for.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use clap::FromArgMatches;
use tokio::net::TcpListener;
use tokio::sync::watch;
use trireme_agent::simulated;
use trireme_net::readiness;
use trireme_pki::{CertificateAuthority, Subject, tls};
use trireme_process::{say, shutdown};

use crate::credentials::{self, ServingCertificate};
use crate::flags::Flags;
use crate::master_flags::{self, Scope};
use crate::{etcd, no_sync};

pub(crate) const NAME: &str = "kube-apiserver";

pub(crate) const HELP: &str = "\
Trireme as kube-apiserver, for tests.
  --etcd-servers URL         the etcd of `trireme envtest`
  --etcd-prefix PATH         servers with different prefixes can share an etcd [default: /registry]
  --bind-address IP          [default: 0.0.0.0]
  --secure-port PORT         [default: 6443]
  --advertise-address IP     the endpoint of the Service kubernetes [default: the bind address, or 127.0.0.1]
  --cert-dir DIR             holds apiserver.crt and apiserver.key, which are made if they are missing
  --tls-cert-file FILE       in place of those, with --tls-private-key-file
  --enable-priority-and-fairness=false
                             turns flow control off
kube-apiserver's other flags work as far as `trireme server` has them; the rest get a warning.
TRIREME_ENVTEST=gc adds garbage collection and namespace deletion, TRIREME_ENVTEST=cluster all controllers, the
scheduler and simulated nodes.";

/// The pause between two probes of the master before the nodes start. It is ready within some tens
/// of milliseconds.
const PROBE_EVERY: Duration = Duration::from_millis(10);
/// A probe that takes longer is repeated.
const PROBE_LIMIT: Duration = Duration::from_secs(1);

/// Enough for a test of spreading or anti-affinity.
const NODES: usize = 3;

/// Runs until it gets a signal.
pub(crate) async fn run(mut flags: Flags) -> Result<()> {
    if flags.asks_for_help() {
        say!("{HELP}");
        return Ok(());
    }
    if flags.has("version") {
        say!("Kubernetes {}", api_rest::git_version());
        return Ok(());
    }

    let scope = std::env::var("TRIREME_ENVTEST").unwrap_or_default().parse()?;
    let bind: IpAddr = flags.take("bind-address")?.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
    let listen = SocketAddr::new(bind, flags.take("secure-port")?.unwrap_or(6443));
    let default_address = if bind.is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { bind };
    let advertise_address = flags.take("advertise-address")?.unwrap_or(default_address);
    let advertised = SocketAddr::new(advertise_address, listen.port());
    let serving = ServingCertificate::from_flags(&mut flags)?;
    let etcd_url = flags
        .take_list("etcd-servers")
        .into_iter()
        .next()
        .context("--etcd-servers must be specified")?;
    let prefix: String = flags.take("etcd-prefix")?.unwrap_or_else(|| "registry".to_owned());

    let parser = master_flags::parser();
    let master_flags::Translation { mut words, ignored } =
        master_flags::translate(flags, scope, &parser)?;
    for flag in ignored {
        tracing::warn!(flag, "this flag of kube-apiserver has no effect in Trireme");
    }

    let store = etcd::ask(&etcd_url).await.context("--etcd-servers")?;
    if store.no_fsync
        && let Err(error) = no_sync::skip_syncs()
    {
        tracing::warn!(%error, "--unsafe-no-fsync has no effect: this system has no seccomp");
    }

    let dir =
        store.data_dir.join(format!("trireme-{}", prefix.trim_matches('/').replace('/', "%")));
    let data_dir = dir.join("data");
    let tls_dir = dir.join("tls");
    let authority = credentials::write(&tls_dir, &serving, advertised.ip())?;
    let peer = peer_address(store.peer_port)?;
    words.extend([
        "--name=envtest".to_owned(),
        "--cluster-id=envtest".to_owned(),
        format!("--member=1=envtest,{peer},{advertised}"),
        format!("--api-listen={listen}"),
        format!("--peer-listen={peer}"),
        format!("--data-dir={}", data_dir.display()),
        format!("--tls-dir={}", tls_dir.display()),
        "--scrub-every=0".to_owned(),
        "--kubernetes-pod-security".to_owned(),
    ]);

    let args = parser
        .try_get_matches_from(words)
        .and_then(|matches| trireme_master::Args::from_arg_matches(&matches));
    let mut options = trireme_master::prepare(args.map_err(first_line)?).await?;
    options.kubernetes.applies_need_declared_fields = true;
    options.kubernetes.admission.allow_all_services();

    let stop = shutdown::on_signal()?;
    if scope == Scope::Cluster {
        run_with_nodes(options, &authority, &tls_dir, stop).await
    } else {
        trireme_master::start(options, stop).await
    }
}

/// Runs the master, and the simulated nodes as soon as it is ready.
async fn run_with_nodes(
    mut options: trireme_master::Options,
    authority: &CertificateAuthority,
    tls_dir: &Path,
    stop: watch::Receiver<bool>,
) -> Result<()> {
    // The nodes get a port of their own. They cannot verify the host's serving certificate: its CA
    // is in no file.
    let listener =
        TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.context("listening for the nodes")?;
    let address = listener.local_addr()?;
    let nodes = nodes(address, authority, tls_dir, stop.clone())?;
    options.ports.second_api = Some((listener, authority.issue(&Subject::api_server(&[]))?));

    let mut master = trireme_master::start(options, stop);
    let tls = tls::anonymous_client(&authority.cert_pem)?;
    let ready = async {
        while !readiness::ready(address, &tls, PROBE_LIMIT).await {
            tokio::time::sleep(PROBE_EVERY).await;
        }
    };
    tokio::select! {
        () = ready => tokio::try_join!(master, simulated::run(nodes)).map(drop),
        ended = &mut master => ended,
    }
}

/// The message of clap's error, without the usage of a command line that the user has not written.
fn first_line(error: clap::Error) -> anyhow::Error {
    let text = error.to_string();
    let message = text.trim_start_matches("error: ").split("\n\n").next().unwrap_or_default();
    anyhow!("{}", message.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// An address for the store's peer port, to which nothing connects: the port that the host has
/// reserved, or else a free one.
fn peer_address(reserved: u16) -> Result<SocketAddr> {
    let bind = |port| std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    bind(reserved)
        .or_else(|_| bind(0))
        .and_then(|listener| listener.local_addr())
        .context("finding a free port")
}

/// The simulated nodes. They are in `system:masters`, so they work whichever authorizers a suite
/// chooses.
fn nodes(
    api: SocketAddr,
    authority: &CertificateAuthority,
    tls_dir: &Path,
    shutdown: watch::Receiver<bool>,
) -> Result<simulated::Options> {
    let identity = |number| {
        let name = format!("node-{number}");
        let stem = tls_dir.join(&name);
        let subject = Subject::client(&format!("system:node:{name}"), "system:masters");
        let pair = authority.read_or_issue(&stem, &subject)?;
        Ok(simulated::NodeIdentity { name, pair, stem })
    };
    Ok(simulated::Options {
        api: vec![api.to_string()],
        ca_pem: authority.cert_pem.clone(),
        nodes: (1..=NODES).map(identity).collect::<Result<_>>()?,
        behaviour: simulated::Behaviour::default(),
        counts: Default::default(),
        shutdown,
    })
}
