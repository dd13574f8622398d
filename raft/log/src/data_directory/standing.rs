//! The standing of a member: what it must know of its cluster to ask for a state, after damage to
//! its own. It is a small file beside the databases.

use std::path::Path;
use std::{fs, io};

use raft_state::{ClusterMetadata, ClusterMetadataChange, JoinToken, MetadataRecord};
use serde::{Deserialize, Serialize};

use crate::{Error, LastApplied, codec};

const FILE: &str = "standing";

/// An applied position with its membership, and who was refused then.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    pub applied: LastApplied,
    retired: Vec<u64>,
    revocations: Vec<(String, JoinToken)>,
}

impl Standing {
    pub fn new(applied: LastApplied, metadata: &ClusterMetadata) -> Self {
        let rows = metadata.revocations().filter_map(|revocation| match revocation.change() {
            ClusterMetadataChange::Token(id, Some(row)) => Some((id, row)),
            _ => None,
        });
        let retired = metadata.retired().iter().copied().collect();
        Self { applied, retired, revocations: rows.collect() }
    }

    /// Whether both have the same members, and refuse the same others.
    pub fn agrees_with(&self, other: &Self) -> bool {
        self.applied.membership == other.applied.membership
            && self.retired == other.retired
            && self.revocations == other.revocations
    }

    /// The retired ids and the revocations.
    pub fn metadata(&self) -> ClusterMetadata {
        let mut metadata = ClusterMetadata::default();
        for id in &self.retired {
            metadata.apply(&ClusterMetadataChange::Retired(*id));
        }
        for (id, row) in &self.revocations {
            metadata.apply(&ClusterMetadataChange::Token(id.clone(), Some(row.clone())));
        }
        metadata
    }

    /// Reads the standing in a data directory, if it has one.
    ///
    /// # Errors
    /// When the file cannot be read or is damaged.
    pub fn read(directory: &Path) -> Result<Option<Self>, Error> {
        let path = directory.join(FILE);
        match fs::read(&path) {
            Ok(stored) => codec::decode_with_checksum("the standing", 0, &stored).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Error::file(&path)(error)),
        }
    }

    /// Writes it durably.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn write(&self, directory: &Path) -> Result<(), Error> {
        super::replace(&directory.join(FILE), &codec::encode_with_checksum(0, self, 0))
    }

    /// Removes the standing from a data directory, durably.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn remove(directory: &Path) -> Result<(), Error> {
        let path = directory.join(FILE);
        match fs::remove_file(&path) {
            Ok(()) => super::sync(directory),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(Error::file(&path)(error)),
        }
    }
}
