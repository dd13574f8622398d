//! The source of backups: a snapshot, what it says of its cluster, and the keys of Secrets.

use std::sync::Arc;

use anyhow::Context;
use raft_backup::{Backup, Origin};
use raft_state::Snapshot;
use trireme_pki::keyring::Keyring;

/// What a master puts into its backups beside the snapshot.
#[derive(Clone)]
pub struct BackupSource {
    /// Id of the cluster.
    pub cluster: String,
    /// Name of this master.
    pub member: String,
    /// Seals Secrets.
    pub keyring: Arc<Keyring>,
}

impl BackupSource {
    /// Makes a backup of a snapshot that was taken at `taken_s`, seconds since 1970. The keys of Secrets are in it when there is a
    /// passphrase to wrap them, which takes a third of a second.
    ///
    /// # Errors
    /// When the keys cannot be wrapped.
    pub fn backup(self, snapshot: Snapshot, taken_s: u64, passphrase: &[u8]) -> anyhow::Result<Backup> {
        let keys = (!passphrase.is_empty()).then(|| self.keyring.wrap(passphrase)).transpose();
        let keys = keys.context("wrapping the keys")?;
        let origin = Origin { cluster: self.cluster, member: self.member, taken_s, keys };
        Ok(Backup::new(snapshot, self.keyring, origin))
    }
}
