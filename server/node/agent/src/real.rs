//! A node that runs containers: its certificates, the pod network and the kubelet.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use anyhow::Result;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use trireme_kubelet::{Kubelet, ServerTls, Shutdown};
use trireme_node_network::Network;
use trireme_process::{shutdown, systemd};

use crate::certificates::{self, NodeCertificates};
use crate::lineage_file::LineageFile;
use crate::process_metrics;

/// The flags of a node that runs containers.
#[derive(Debug, clap::Args)]
#[group(id = "real")]
#[command(next_help_heading = "Containers")]
pub struct Flags {
    /// The node's address. [default: from the route to the masters]
    #[arg(long)]
    node_ip: Option<IpAddr>,
    /// Remove a stopped agent's containers, mounts, cgroups, links and rules, and exit.
    #[arg(long = "cleanup")]
    pub clean_up: bool,
    #[command(flatten)]
    pub certificates: certificates::Flags,
    #[command(flatten)]
    pub kubelet: trireme_kubelet::Flags,
    #[command(flatten, next_help_heading = "Networking")]
    pub network: trireme_node_network::Flags,
}

/// Runs the node until `stop` turns true. Its containers keep running, unless the machine is
/// shutting down.
pub async fn run(
    flags: Flags,
    certificates: NodeCertificates,
    mut stop: watch::Receiver<bool>,
) -> Result<()> {
    let name = certificates.node.clone();
    let api = certificates.api.clone();
    let client = certificates.client()?;
    let address = flags
        .node_ip
        .or_else(|| trireme_kubelet::default_address(&api))
        .unwrap_or(Ipv4Addr::LOCALHOST.into());
    LineageFile::in_root_dir(&flags.kubelet.root_dir).attach(&client)?;
    client.observe(process_metrics::count_request);

    let certificate_files = certificates.files();
    let masters = client.clone();
    let tls = ServerTls {
        config: Arc::new(certificates).keep_fresh(&client, address)?,
        identify: Box::new(move |stream| {
            Box::pin(super::port_clients::identify(masters.clone(), stream))
        }),
        routes: trireme_upgrade::serve,
    };
    tokio::spawn(crate::registries::follow(
        client.clone(),
        name.clone(),
        flags.kubelet.root_dir.clone(),
    ));

    let mut power_failure = signal(SignalKind::from_raw(rustix::process::Signal::POWER.as_raw()))?;
    let network = Network::start(trireme_node_network::Options {
        node: name.clone(),
        address,
        external_addresses: flags.kubelet.node_external_ip.clone(),
        client: client.clone(),
        api,
        flags: flags.network,
        cni_dirs: flags.kubelet.cni_dirs(),
        cluster_domain: flags.kubelet.cluster_domain.clone(),
        resolv_conf: flags.kubelet.resolv_conf.clone(),
        process_metrics: Arc::new(process_metrics::write),
    })
    .await?;

    let version =
        format!("{}-trireme-{}", api_types::version::reported(), env!("CARGO_PKG_VERSION"));
    let options = trireme_kubelet::Options {
        name,
        address,
        version,
        flags: flags.kubelet,
        client,
        cluster_dns: network.cluster_dns(),
        master_disk: crate::master_disk::read,
        process_metrics: process_metrics::with_certificates(certificate_files),
    };
    let kubelet = Kubelet::start(options, tls).await?;
    systemd::ready("the node runs");

    let machine_shutdown = tokio::select! {
        () = shutdown::requested(&mut stop) => is_system_stopping().await.then_some(Shutdown::Planned),
        _ = power_failure.recv() => Some(Shutdown::PowerFailure),
    };
    if let Some(reason) = machine_shutdown {
        systemd::extending(kubelet.shut_down(reason)).await;
    } else {
        // Only the agent stops, so the next one takes over the DNS sockets.
        drop(kubelet);
        network.hand_over().await;
    }
    Ok(())
}

/// Removes what a stopped agent has left.
pub async fn clean_up(flags: &Flags) -> Result<()> {
    trireme_kubelet::clean_up(&flags.kubelet).await?;
    trireme_node_network::clean_up(&flags.kubelet.cni_dirs()).await
}

async fn is_system_stopping() -> bool {
    let state = tokio::process::Command::new("systemctl").arg("is-system-running").output().await;
    state.is_ok_and(|state| state.stdout.starts_with(b"stopping"))
}
