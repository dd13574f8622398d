//! Cluster settings: numbers that the leader derives from the members' reports, and that must outlast a restart of all members.
//!
//! Like a [revocation](super::revocation), a setting is a row in the table of join tokens, which builds of every level replicate.
//! Backups leave settings out.

use crate::{ClusterMetadata, Command, JoinToken};

/// A replicated number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterSetting {
    /// The lowest feature level of all members.
    FeatureLevel,
    /// The memory of the smallest voter, in bytes.
    VoterMemory,
}

impl ClusterSetting {
    /// The ids of tokens are hexadecimal, so no token has one of these.
    fn row_id(self) -> &'static str {
        match self {
            Self::FeatureLevel => "setting/feature-level",
            Self::VoterMemory => "setting/voter-memory",
        }
    }

    /// The command that stores a value.
    pub fn command(self, value: u64) -> Command {
        let row = JoinToken { hash: [0; 32], replica: false, name: Some(value.to_string()), expires_s: u64::MAX };
        Command::JoinToken { id: self.row_id().to_owned(), token: Some(row) }
    }
}

impl ClusterMetadata {
    /// The value of a setting; `None` until a leader has stored one.
    pub fn setting<T: std::str::FromStr>(&self, setting: ClusterSetting) -> Option<T> {
        self.token(setting.row_id())?.name.as_ref()?.parse().ok()
    }
}
