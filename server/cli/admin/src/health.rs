//! `trireme health`: asks a master, or the front door, whether it can serve.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use futures::future::LocalBoxFuture;
use trireme_net::readiness;
use trireme_process::say;

/// `trireme health`
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Address of the API.
    #[arg(long, default_value = "127.0.0.1:6443")]
    api: SocketAddr,
    /// The cluster's CA certificate.
    #[arg(long)]
    ca: PathBuf,
    /// How long to wait for an answer: 2s, or milliseconds.
    #[arg(long, default_value_t = 2000, value_name = "TIME", value_parser = api_duration::flag::milliseconds::<u64>)]
    timeout_ms: u64,
}

/// Runs the command.
pub fn run(args: Args) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let ca_pem = std::fs::read_to_string(&args.ca).with_context(|| format!("reading {}", args.ca.display()))?;
        let tls = trireme_pki::tls::anonymous_client(&ca_pem)?;
        if !readiness::ready(args.api, &tls, Duration::from_millis(args.timeout_ms)).await {
            bail!("{} is not ready", args.api);
        }
        say!("ready");
        Ok(())
    })
}
