//! Feature levels: what a build writes that the release before it cannot read, or does not expect.

/// The level of the release before. Every cluster has at least this level, whatever it has stored.
pub const OLDEST_LEVEL: u32 = 12;

/// The highest level of this build.
pub const FEATURE_LEVEL: u32 = Feature::KubernetesKeyIds as u32;

/// What the levels above [`OLDEST_LEVEL`] add. Numbers are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u32)]
pub enum Feature {
    /// New tokens of ServiceAccounts name their key by Kubernetes' id.
    KubernetesKeyIds = 13,
}

impl Feature {
    /// A member with a damaged state keeps its id. It asks its peers for a state, and may store one
    /// that has lost old versions.
    pub const STATE_REPAIR: Self = Self::KubernetesKeyIds;
    /// Snapshots in etcd's format have Secrets encrypted. The release before would restore the
    /// ciphertext as their value.
    pub const ENCRYPTED_ETCD_SNAPSHOTS: Self = Self::KubernetesKeyIds;
    /// The command `IdentifiedSince`.
    pub const REQUEST_POSITIONS: Self = Self::KubernetesKeyIds;
    /// The command `Transaction`.
    pub const TRANSACTIONS: Self = Self::KubernetesKeyIds;
}
