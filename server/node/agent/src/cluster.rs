//! The flags with which a node finds its cluster.
//!
//! A kubeconfig supplies only the address: the node has its own certificate and CA file, which it
//! renews. There is no default kubeconfig, so that a command without arguments never starts a node.

use anyhow::{Result, ensure};
use trireme_cluster_flags::KubeconfigArgs;

/// The connection flags of `trireme agent` and `trireme network`.
#[derive(Debug, clap::Args)]
// The main spelling is also the key in stored configuration files.
#[command(mut_arg("servers", |arg| arg.long("api").visible_alias(None).visible_alias("server")))]
#[command(mut_arg("kubeconfig", |arg| arg.help("Kubeconfig file, used only for the API server's address. [default: $KUBECONFIG]")))]
pub struct ClusterFlags {
    #[command(flatten)]
    common: KubeconfigArgs,
}

impl ClusterFlags {
    /// The masters' addresses.
    pub fn masters(&self) -> Result<Vec<String>> {
        let common = &self.common;
        if !common.servers.is_empty() {
            return Ok(common.servers.clone());
        }
        ensure!(
            common.named().is_some_and(|files| !files.is_empty()),
            "no cluster is selected: use --server (--api) or --kubeconfig, or set KUBECONFIG"
        );
        common.endpoints(&common.current()?)
    }
}
