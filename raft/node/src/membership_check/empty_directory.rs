//! An empty data directory while its member waits for an id. It may be the mount point of a disk
//! that is still to come.
//!
//! No database is open meanwhile: RocksDB writes and deletes by path, and would do so among the
//! files of that disk.

use std::io;
use std::path::PathBuf;

use raft_log::{DataDirectory, Identity};

use crate::config::NodeConfig;
use crate::environment::simulation::{RandomSource, run_blocking};
use crate::repair::fence;

/// A locked directory that has an identity without an id, and no data.
pub(crate) struct EmptyDirectory {
    path: PathBuf,
    _lock: DataDirectory,
    pub(super) identity: Identity,
}

impl EmptyDirectory {
    /// `None` if the directory has data, a member id or a fence.
    pub(super) async fn lock(config: &NodeConfig) -> io::Result<Option<Self>> {
        let path = config.data_dir.clone();
        let cluster = config.cluster_id.clone();
        run_blocking(move || {
            if ["log", "state", "snapshots"].iter().any(|name| path.join(name).exists()) {
                return Ok(None);
            }
            let lock = DataDirectory::lock(&path)?;
            // `data_directory::open` reports errors of these reads.
            let (Ok(stored), Ok(None)) = (Identity::read(&path), fence::reason(&path)) else {
                return Ok(None);
            };
            let birth = match &stored {
                None => RandomSource.id(),
                Some(Identity { member: 0, birth: birth @ 1.., .. }) => *birth,
                Some(_) => return Ok(None),
            };

            let identity = Identity { cluster, member: 0, birth };
            if stored.as_ref() != Some(&identity) {
                identity.write(&path)?;
            }
            Ok(Some(Self { path, _lock: lock, identity }))
        })
        .await
    }

    /// Fails if another directory has taken the place of this one.
    pub(super) async fn check_unchanged(&self) -> io::Result<()> {
        let path = self.path.clone();
        let stored = run_blocking(move || Ok(Identity::read(&path)?)).await?;
        if stored.as_ref() == Some(&self.identity) {
            return Ok(());
        }
        Err(io::Error::other(
            "it was mounted or replaced while this master waited: start the master again",
        ))
    }
}
