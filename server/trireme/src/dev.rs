//! `trireme dev`: a whole cluster in one process, with nothing to configure.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use raft_node::{Autopilot, Compaction, Limits, NodeConfig, PeerTls, Scrub, Timing};
use raft_state::store::{Member, MemberKind};
use tokio::sync::watch;
use trireme_agent::simulated;
use trireme_https::https_server;
use trireme_net::readiness;
use trireme_pki::credentials::{CredentialFiles, MasterCredentials};
use trireme_pki::keyring::Keyring;
use trireme_pki::{CertificateAuthority, Subject, kubeconfig, tls};
use trireme_process::{say, shutdown};

/// `trireme dev`
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Directory for certificates, kubeconfig and data.
    #[arg(long, default_value = ".trireme-dev", env = "TRIREME_DIR")]
    dir: PathBuf,
    /// Number of simulated nodes.
    #[arg(long, default_value_t = 2)]
    nodes: usize,
    /// Address that the API listens on: 127.0.0.1, or 0.0.0.0 in a container with a published port.
    #[arg(long, default_value = "127.0.0.1", env = "TRIREME_DEV_BIND", value_name = "IP")]
    bind: IpAddr,
    /// Port of the API.
    #[arg(long, default_value_t = 6443)]
    port: u16,
    /// Raft port. It must be free, although no other master connects.
    #[arg(long, default_value_t = 2380)]
    peer_port: u16,
}

/// Runs the cluster until it gets a signal.
pub async fn run(args: Args) -> Result<()> {
    let begun = Instant::now();
    let stop = shutdown::on_signal()?;
    let dir = args.dir;
    let api_address = SocketAddr::from((Ipv4Addr::LOCALHOST, args.port));
    let peer_address = SocketAddr::from((Ipv4Addr::LOCALHOST, args.peer_port));
    anyhow::ensure!(
        args.bind == api_address.ip() || args.bind == Ipv4Addr::UNSPECIFIED,
        "--bind must be 127.0.0.1 or 0.0.0.0"
    );
    let api_listener = https_server::bind(SocketAddr::new(args.bind, args.port)).await?;

    let authority =
        CertificateAuthority::open_or_generate(&dir.join("ca.crt"), &dir.join("pki/ca.key"))?;
    let admin =
        authority.read_or_issue(&dir.join("admin"), &Subject::client("admin", "system:masters"))?;
    let files = CredentialFiles {
        ca: dir.join("ca.crt"),
        api: dir.join("tls/apiserver"),
        peer: dir.join("tls/peer"),
    };
    let api_pair =
        authority.read_or_issue(&dir.join("tls/apiserver"), &Subject::api_server(&[]))?;
    let peer = authority.read_or_issue(&dir.join("tls/peer"), &Subject::master("dev"))?;
    let keyring = Arc::new(Keyring::open_or_generate(&dir.join("tls/secrets.key"))?);
    let ca_pem = authority.cert_pem.clone();
    let config = kubeconfig::administrator(&format!("https://{api_address}"), &ca_pem, &admin);
    trireme_pki::write_private(&dir.join("kubeconfig"), config.as_bytes())?;

    let credentials = MasterCredentials { ca_pem: ca_pem.clone(), api: api_pair, peer };
    let peer_tls = watch::Sender::new(credentials.peer_tls());
    let node = single_member(dir.join("data"), api_address, peer_address, &peer_tls, &keyring);
    let nodes = (1..=args.nodes)
        .map(|number| {
            let name = format!("node-{number}");
            let stem = dir.join("tls").join(&name);
            let pair = authority.read_or_issue(&stem, &Subject::node(&name))?;
            Ok(simulated::NodeIdentity { name, pair, stem })
        })
        .collect::<Result<Vec<_>>>()?;

    let options = trireme_master::Options {
        node,
        shares_machine: false,
        keys: trireme_master::Keys {
            keyring,
            authority: Some(authority),
            credentials,
            files,
            peer_tls,
        },
        ports: trireme_master::Ports {
            api: api_listener,
            second_api: None,
            etcd: None,
            tracing: None,
        },
        mode: trireme_master::Mode::Kubernetes,
        access: Default::default(),
        kubernetes: Default::default(),
        duties: Default::default(),
        backups: None,
        given_settings: Vec::new(),
        is_isolated: false,
        isolated: None,
    };

    let mut master = tokio::spawn(trireme_master::start(options, stop.clone()));
    let tls = tls::anonymous_client(&ca_pem)?;
    let ready = async {
        let mut tick = tokio::time::interval(Duration::from_millis(5));
        while !readiness::ready(api_address, &tls, Duration::from_secs(1)).await {
            tick.tick().await;
        }
    };
    tokio::select! {
        () = ready => {}
        ended = &mut master => return ended.context("the master")?,
    }

    say!("serving after {} ms; try:\n", begun.elapsed().as_millis());
    say!("  export KUBECONFIG={}", std::fs::canonicalize(dir.join("kubeconfig"))?.display());
    if trireme_local::is_in_checkout() {
        say!("  kubectl apply -f docs/examples/web.yaml");
    }
    say!("  kubectl create deployment hello --image=nginx --replicas=3");
    say!("  kubectl get pods -o wide");

    let agents = tokio::spawn(simulated::run(simulated::Options {
        api: vec![api_address.to_string()],
        ca_pem,
        nodes,
        behaviour: simulated::Behaviour::default(),
        counts: Arc::default(),
        shutdown: stop,
    }));
    master.await.context("the master")??;
    agents.await.context("the nodes")?
}

/// The store's configuration for a cluster of one master.
fn single_member(
    data_dir: PathBuf,
    api_address: SocketAddr,
    peer_address: SocketAddr,
    peer_tls: &watch::Sender<PeerTls>,
    keyring: &Arc<Keyring>,
) -> NodeConfig {
    let member = Member {
        id: 1,
        name: "dev".to_owned(),
        peer_address: peer_address.to_string(),
        api_address: api_address.to_string(),
        etcd_url: String::new(),
        voter: true,
        kind: MemberKind::Master,
    };
    NodeConfig {
        id: 1,
        name: "dev".to_owned(),
        cluster_id: "dev".to_owned(),
        kind: MemberKind::Master,
        peer_address: peer_address.to_string(),
        api_address: api_address.to_string(),
        etcd_url: String::new(),
        data_dir,
        peer_listen: peer_address,
        initial_members: vec![member],
        peers: Vec::new(),
        tls: peer_tls.subscribe(),
        keyring: keyring.clone(),
        timing: Timing::default(),
        compaction: Compaction::default(),
        limits: Limits::default(),
        scrub: Scrub::default(),
        member_list: Default::default(),
        autopilot: Autopilot::default(),
        level: raft_node::FEATURE_LEVEL,
    }
}
