//! `trireme upgrade`: a rolling upgrade of all machines of an installation. `trireme_upgrade` has
//! the protocol.
//!
//! `trireme config set` and `trireme keys rotate` roll over the masters in the same way, with the
//! same authority.

mod apply;
mod change;
mod comparison;
pub mod config_set;
pub mod key_rotation;
mod masters;
mod pod_tokens;
mod rollout;
mod setup;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::future::LocalBoxFuture;

pub use self::masters::RolloutArgs;
pub(crate) use self::setup::{distrust_keys, set_up};
use crate::layout::{Installation, UPGRADE_KEY};
use crate::steps::require_root;

/// `trireme upgrade`
#[derive(Debug, clap::Args)]
pub struct Args {
    /// New binary, one per architecture in the cluster.
    #[arg(value_name = "FILE", required_unless_present = "apply")]
    files: Vec<PathBuf>,
    /// Private key that authorizes upgrades. `trireme install` creates it on the first master.
    #[arg(long, value_name = "FILE", default_value = UPGRADE_KEY)]
    key: PathBuf,
    /// How long to wait for each machine to become ready.
    #[arg(long, value_name = "TIME", default_value = "3m", value_parser = api_duration::flag::period)]
    timeout: Duration,
    /// Check the cluster and print the steps, but change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Apply this machine's pending upgrade. Used by trireme-upgrade.service.
    #[arg(long, hide = true, conflicts_with_all = ["files", "dry_run"])]
    apply: bool,
}

/// Runs `trireme upgrade`.
pub fn run(args: Args) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        require_root()?;
        let installation = Installation::read()?
            .context("`trireme install` has installed nothing on this machine")?;
        if args.apply {
            apply::run(&installation).await
        } else {
            rollout::run(&args, &installation).await
        }
    })
}
