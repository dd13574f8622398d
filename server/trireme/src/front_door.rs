//! `trireme front-door`: its flags, and its port for metrics.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use trireme_front_door::{Address, FrontDoor};

/// `trireme front-door`
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Where the configuration lies.
    #[command(flatten)]
    _config: trireme_process::config_file::ConfigFile,
    /// Listen address.
    #[arg(long)]
    listen: SocketAddr,
    /// API address of a master. Repeatable. Other masters are discovered.
    #[arg(long = "backend", value_name = "HOST:PORT", required = true)]
    backends: Vec<Address>,
    /// The cluster's CA certificate.
    #[arg(long)]
    ca: std::path::PathBuf,
    /// Where its metrics are served, over mutual TLS.
    #[command(flatten)]
    metrics: trireme_metrics::port::Args,
}

/// Runs a front door as a process.
pub async fn run(args: Args) -> Result<()> {
    let ca_pem = std::fs::read_to_string(&args.ca)
        .with_context(|| format!("reading {}", args.ca.display()))?;
    let stop = trireme_process::shutdown::on_signal()?;

    let door = FrontDoor::new(args.backends, trireme_pki::tls::anonymous_client(&ca_pem)?);
    let collector = Box::new(door.clone());
    args.metrics
        .open(&ca_pem, move |registry| registry.register_collector(collector), stop.clone())
        .await?;
    trireme_front_door::serve(args.listen, door, stop).await
}
