//! A rehearsal: a copy of a cluster in this process, with one master and simulated nodes.
//!
//! The copy has its own CA and keys, so neither cluster accepts the other's credentials.
//! Its API has no network: webhooks are left out, and aggregated APIs and kubelets
//! are unreachable.

mod changes;

use std::collections::HashMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use api_kinds::Kind;
use api_kinds::core::node::NODE;
use api_kinds::pod::POD;
use api_types::View;
use api_types::core::{Node, Pod};
use clap::{Args as _, FromArgMatches};
use futures::future::LocalBoxFuture;
use raft_backup::{Contents, RevisionBump};
use raft_state::Snapshot;
use raft_state::store::Member;
use tokio::net::TcpSocket;
use tokio::sync::{oneshot, watch};
use tokio::task::{JoinHandle, JoinSet};
use trireme_master::Isolated;
use trireme_pki::encryption::EncryptionConfig;
use trireme_pki::keyring::Keyring;
use trireme_pki::{CertificateAuthority, Subject, kubeconfig};

pub use self::changes::{Action, Cause, Change};
use crate::options::Options;
use crate::report::Report;
use crate::source;

const NAME: &str = "copy";
/// The flags of the report that the copy's master takes. The others name files, servers and users
/// of the original.
const CARRIED_FLAGS: [&str; 4] =
    ["--cluster-cidr=", "--controllers=", "--feature-gates=", "--service-cluster-ip-range="];
/// The copy encrypts every object, because the source's API does not tell which of them the
/// original encrypts.
const ENCRYPTION: &str = "\
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources: [{resources: ['*.*'], providers: [{aesgcm: {}}]}]
";
/// Where the copy's master reads [`ENCRYPTION`].
const ENCRYPTION_FILE: &str = "encryption.yaml";
/// Nodes that share a connection: each holds one of its streams for a watch.
const NODES_PER_CLIENT: usize = 50;
/// How often the controllers are polled. They publish their queues twice a second.
const POLL: Duration = Duration::from_millis(250);
/// A copy that is still changing this long after the quiet period is reported as it is.
const SETTLE_LIMIT: Duration = Duration::from_secs(120);

/// A running copy. Dropping it stops the nodes, and tells the master to stop.
pub struct Rehearsal {
    kubeconfig: PathBuf,
    master: JoinHandle<Result<()>>,
    handle: Isolated,
    nodes: JoinSet<()>,
    stop: StopOnDrop,
}

struct StopOnDrop(watch::Sender<bool>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.send_replace(true);
    }
}

/// Reads the source into a new copy in `dir`, and starts it.
pub(crate) async fn create(
    options: &Options,
    dir: &Path,
    port: u16,
) -> Result<(Report, Rehearsal)> {
    let is_empty = std::fs::read_dir(dir).map_or(true, |mut entries| entries.next().is_none());
    ensure!(is_empty, "{} is not empty: name a new directory for the copy", dir.display());

    let encrypted = EncryptionConfig::parse(ENCRYPTION.as_bytes())?.resources;
    let keyring = Arc::new(Keyring::generate()?.with_resources(encrypted));
    let mut contents = Contents::default();
    let mut keep = |version| {
        contents.versions.push(version);
        Ok(())
    };
    let report = source::read(options, &keyring, &mut keep).await?;
    contents.scalars.revision = report.revision;
    contents.versions.sort_by_key(|(at, _)| *at);
    contents.bump_revisions(RevisionBump::default())?;

    write_directory(dir, &keyring, &report)?;
    restore(dir, keyring, contents)?;
    Ok((report, Rehearsal::resume(dir, port).await?))
}

/// Creates the copy's directory, with its key and its master's flags.
fn write_directory(dir: &Path, keyring: &Keyring, report: &Report) -> Result<()> {
    let creating = || format!("creating {}", dir.display());
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir.join("tls"))
        .with_context(creating)?;
    // A directory that exists, as a temporary one does, may be open to other users.
    std::fs::set_permissions(dir, PermissionsExt::from_mode(0o700)).with_context(creating)?;
    keyring.write(&dir.join("tls/secrets.key"))?;

    let flags: String = CARRIED_FLAGS
        .iter()
        .filter_map(|name| report.flags.iter().find(|flag| flag.starts_with(name)))
        .map(|flag| format!("{flag}\n"))
        .collect();
    std::fs::write(dir.join("flags"), flags).with_context(creating)
}

/// Writes the objects as the data of a cluster with one master.
fn restore(dir: &Path, keyring: Arc<Keyring>, contents: Contents) -> Result<()> {
    // The master corrects its addresses at each start.
    let address = |port: u16| SocketAddr::from((Ipv4Addr::LOCALHOST, port)).to_string();
    let member = Member {
        id: 1,
        name: NAME.to_owned(),
        peer_address: address(2380),
        api_address: address(6443),
        voter: true,
        ..Member::default()
    };
    let state = raft_node::RestoredState {
        scalars: contents.scalars,
        versions: contents.versions,
        ..Default::default()
    };
    raft_node::restore(&dir.join("data"), &[member], keyring, &state)?;
    Ok(())
}

impl Rehearsal {
    /// Starts the copy that is in `dir`, and waits until its API is ready. With `port` 0 the API
    /// takes a free one.
    ///
    /// # Errors
    /// When there is no copy, or its master does not start.
    pub fn resume(dir: &Path, port: u16) -> LocalBoxFuture<'_, Result<Self>> {
        Box::pin(async move {
            let flags = std::fs::read_to_string(dir.join("flags"))
                .with_context(|| format!("{} holds no copy", dir.display()))?;
            trireme_pki::write_private(&dir.join(ENCRYPTION_FILE), ENCRYPTION.as_bytes())?;

            let tls = dir.join("tls");
            let authority =
                CertificateAuthority::open_or_generate(&tls.join("ca.crt"), &tls.join("ca.key"))?;
            authority.read_or_issue(&tls.join("apiserver"), &Subject::api_server(&[]))?;
            authority.read_or_issue(&tls.join("peer"), &Subject::master(NAME))?;
            let admin = authority
                .read_or_issue(&dir.join("admin"), &Subject::client("admin", "system:masters"))?;

            let reserved = [reserve_port(port)?, reserve_port(0)?];
            let api_address = reserved[0].local_addr()?;
            let peer_address = reserved[1].local_addr()?;
            let args = master_args(dir, api_address, peer_address, &flags)?;
            let options = trireme_master::prepare(args).await?;

            let (starter, started) = oneshot::channel();
            let (stop, stopped) = watch::channel(false);
            let stop = StopOnDrop(stop);
            let options = trireme_master::Options { isolated: Some(starter), ..options };
            let mut master = tokio::spawn(trireme_master::start(options, stopped));
            let ready = async {
                let handle = started.await.ok()?;
                handle.ready().await;
                Some(handle)
            };
            let handle = tokio::select! {
                Some(handle) = Box::pin(ready) => handle,
                ended = &mut master => {
                    ended??;
                    bail!("the copy's master has stopped");
                }
            };

            let kubeconfig = dir.join("kubeconfig");
            let ca_pem = authority.cert_pem;
            let text =
                kubeconfig::administrator(&format!("https://{api_address}"), &ca_pem, &admin);
            trireme_pki::write_private(&kubeconfig, text.as_bytes())?;

            let access = api_kube::Options::new(
                vec![api_address.to_string()],
                ca_pem,
                admin.cert_pem,
                admin.key_pem,
            );
            let nodes = start_nodes(handle.first(), &access)?;
            Ok(Self { kubeconfig, master, handle, nodes, stop })
        })
    }

    /// The kubeconfig of the copy's administrator.
    pub fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    /// Waits until the controllers are idle and no object has changed for `quiet`, and two minutes
    /// longer at most.
    ///
    /// # Errors
    /// When the master has stopped.
    pub fn settle(&self, quiet: Duration) -> LocalBoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let started = Instant::now();
            let mut quiet_since = started;
            let mut seen_revision = self.handle.first().revision();
            while started.elapsed() < quiet.saturating_add(SETTLE_LIMIT) {
                tokio::time::sleep(POLL).await;
                ensure!(!self.master.is_finished(), "the copy's master has stopped");

                let snapshot = self.handle.snapshot();
                if !self.handle.is_idle() {
                    quiet_since = Instant::now();
                    continue;
                }

                let has_changed = changes::any_since(&snapshot, seen_revision);
                seen_revision = snapshot.revision();
                if has_changed {
                    quiet_since = Instant::now();
                } else if quiet_since.elapsed() >= quiet {
                    break;
                }
            }
            Ok(())
        })
    }

    /// How the objects have changed since the copy started, except for Events and the Leases
    /// of nodes.
    pub fn changes(&self) -> Vec<Change> {
        changes::between(self.handle.first(), &self.handle.snapshot())
    }

    /// The controllers whose writes the API refuses, each with the number of objects.
    pub fn failing(&self) -> Vec<(&'static str, usize)> {
        self.handle.failing()
    }

    /// Stops the copy. Its directory stays.
    ///
    /// # Errors
    /// When the master has failed.
    pub fn stop(mut self) -> LocalBoxFuture<'static, Result<()>> {
        Box::pin(async move {
            self.nodes.shutdown().await;
            drop((self.stop, self.handle));
            self.master.await?
        })
    }
}

/// Holds a loopback port for the master. The kernel does not hand out a bound port as a free one,
/// and it lets the master listen on the port because this socket does not.
fn reserve_port(port: u16) -> Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket
        .bind((Ipv4Addr::LOCALHOST, port).into())
        .with_context(|| format!("listening on port {port}"))?;
    Ok(socket)
}

/// The master's flags. The environment is ignored: on a master's machine it may name the original's
/// backups and collectors.
fn master_args(
    dir: &Path,
    api: SocketAddr,
    peer: SocketAddr,
    carried: &str,
) -> Result<trireme_master::Args> {
    let flags = [
        format!("--name={NAME}"),
        format!("--cluster-id={NAME}"),
        format!("--data-dir={}", dir.join("data").display()),
        format!("--tls-dir={}", dir.join("tls").display()),
        format!("--encryption-provider-config={}", dir.join(ENCRYPTION_FILE).display()),
        format!("--api-listen={api}"),
        format!("--peer-listen={peer}"),
        format!("--member=1={NAME},{peer},{api}"),
        "--cloud-provider=external".to_owned(),
        "--kubernetes-pod-security".to_owned(),
        "--isolated".to_owned(),
        // Other users of this machine must not get in by a token or a binding of the original.
        "--anonymous-auth=false".to_owned(),
        "--enable-bootstrap-token-auth=false".to_owned(),
    ];

    let command = trireme_master::Args::augment_args(clap::Command::new(NAME).no_binary_name(true))
        .mut_args(|flag| flag.env(None));
    let matches =
        command.try_get_matches_from(flags.iter().map(String::as_str).chain(carried.lines()));
    matches
        .and_then(|matches| trireme_master::Args::from_arg_matches(&matches))
        .context("the flags of the copy's master")
}

/// Starts a simulated node for each node that is ready.
fn start_nodes(first: &Snapshot, access: &api_kube::Options) -> Result<JoinSet<()>> {
    // The generation of each pod, by node and UID.
    let mut pods: HashMap<String, HashMap<String, Option<i64>>> = HashMap::new();
    for_each(first, &POD, |pod: &Pod| {
        let of_node = pods.entry(pod.spec().node_name().to_owned()).or_default();
        of_node.insert(pod.metadata().uid().to_owned(), pod.metadata().generation());
    });
    let mut ready = Vec::new();
    for_each(first, &NODE, |node: &Node| {
        if node.is_ready() {
            ready.push(node.clone());
        }
    });

    let mut tasks = JoinSet::new();
    let mut numbers = 0..;
    for group in ready.chunks(NODES_PER_CLIENT) {
        let client = api_kube::Client::new(access.clone())?;
        for (node, number) in group.iter().zip(&mut numbers) {
            let inherited = pods.remove(node.metadata().name()).unwrap_or_default();
            tasks.spawn(trireme_simulated_node::stand_in(node, number, client.clone(), inherited));
        }
    }
    Ok(tasks)
}

fn for_each<V: View>(snapshot: &Snapshot, kind: &Kind, mut visit: impl FnMut(&V)) {
    for entry in snapshot.range(kind.key_prefix().as_bytes(), None) {
        visit(V::of(&api_json::from_slice(&entry.value()).unwrap_or_default()));
    }
}
