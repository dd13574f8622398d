//! The flags of `trireme install --restore`.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::Args)]
#[serde(rename_all = "camelCase", default)]
pub struct RestoreArgs {
    /// Restore a lost cluster with its CA, Secrets and settings from a directory, a file, or
    /// `s3://bucket/prefix`.
    #[arg(long = "restore", value_name = "BACKUPS",
          conflicts_with_all = ["join", "replacing", "cluster_cidr", "service_cluster_ip_range"])]
    pub(super) source: Option<String>,
    /// With --restore: output of `trireme snapshot recovery-key`, or the cluster's secrets.key.
    /// [default: this machine's keys]
    #[arg(long, value_name = "FILE", requires = "source")]
    pub(super) recovery_key: Option<String>,
    /// With --restore: an earlier state, as 10m (ago), 14:05, 2026-03-01T14:05:00Z, or a revision.
    /// [default: the latest]
    #[arg(long, value_name = "MOMENT", requires = "source")]
    pub(super) at: Option<String>,
    /// With --restore: accept the nearest earlier state if the backups do not cover the moment.
    #[arg(long, requires = "source")]
    pub(super) nearest: bool,
    /// With --restore, after a theft: create a CA and a key for Secrets and tokens. Nodes must join
    /// again.
    #[arg(long, requires = "source")]
    pub(super) new_ca: bool,
    /// With --restore: a test beside the running cluster. It runs no pods and calls no webhook. It
    /// has a new CA, and neither that cluster's backup location nor its addresses.
    #[arg(long, requires = "source")]
    pub(super) drill: bool,
    /// With --restore: the cluster or timeline to restore, if the location has several.
    #[arg(long, value_name = "ID", requires = "source")]
    pub(super) from_cluster: Option<String>,
    /// With --restore: the backups' --backup-passphrase-file, in place of the recovery key.
    #[arg(long, value_name = "FILE", requires = "source", conflicts_with = "recovery_key")]
    pub(super) passphrase_file: Option<String>,
    /// With --restore, when the recovery key is lost: restore the objects that are not encrypted,
    /// under a new CA.
    #[arg(long, requires = "source")]
    pub(super) without_secrets: bool,
}

impl RestoreArgs {
    pub fn is_given(&self) -> bool {
        self.source.is_some()
    }

    pub(super) fn replaces_keys(&self) -> bool {
        self.new_ca || self.drill
    }
}
