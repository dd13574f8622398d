//! Keeps the [`Standing`] in the data directory current.

use std::path::PathBuf;

use raft_log::Standing;
use raft_state::{ClusterSetting, Feature};

use crate::raft::types::LogId;
use crate::storage::state::replica::Replica;

pub(super) struct StandingFile {
    directory: PathBuf,
    /// The position of the membership and the digest of the metadata at the last update. Most
    /// entries change neither.
    seen: Option<(Option<LogId>, u128)>,
    written: Option<Standing>,
}

impl StandingFile {
    pub(super) fn new(directory: PathBuf) -> Self {
        Self { directory, seen: None, written: None }
    }

    /// Makes the next update write the file: the position has jumped.
    pub(super) fn forget(&mut self) {
        self.seen = None;
        self.written = None;
    }

    /// Writes the file if it is outdated, before anybody learns of the change. It exists only while
    /// the release before, which would leave it outdated, cannot run.
    pub(super) fn update(&mut self, replica: &Replica, metadata: &raft_state::ClusterMetadata) {
        let seen = Some((*replica.position.last_membership.log_id(), metadata.sum()));
        if std::mem::replace(&mut self.seen, seen) == seen {
            return;
        }

        if metadata.setting(ClusterSetting::FeatureLevel) >= Some(Feature::STATE_REPAIR as u32) {
            let standing = Standing::new(replica.last_applied(), metadata);
            if self.written.as_ref().is_some_and(|written| written.agrees_with(&standing)) {
                return;
            }
            match standing.write(&self.directory) {
                Ok(()) => return self.written = Some(standing),
                Err(error) => tracing::warn!("writing this member's standing: {error}"),
            }
        }
        self.written = None;
        if let Err(error) = Standing::remove(&self.directory) {
            tracing::error!("removing this member's outdated standing: {error}");
        }
    }
}
