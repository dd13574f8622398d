//! The replicated state machine: an MVCC keyspace with revisions, leases, epochs, compaction and
//! watch events.
//!
//! Pure: equal command sequences give equal states, byte for byte. Time, randomness and identifiers
//! come in through the commands; nothing here reads a clock, spawns, blocks or does I/O.
//! [`store::Store`] is what the layers above build on.
//!
//! Invariants:
//! - a command that changes a key takes the next revision; epochs, refusals and compactions take
//!   none;
//! - `apply` is total: every command has an outcome, a refusal is an outcome too;
//! - a [`Snapshot`] is O(1) to take, needs no lock to read, and never changes afterwards;
//! - the [`watch_cache::WatchCache`] publishes events ordered by revision, without gaps;
//! - a transaction makes all of its changes or none. Its keys share a revision, and each of its
//!   objects has one.

pub mod apply;
pub mod charge;
pub mod cluster_metadata;
pub mod command;
pub mod entry;
mod entry_tree;
pub mod event;
pub mod history;
pub mod keyring;
pub mod keys;
pub mod lease;
pub mod object_history;
pub mod outcome;
pub mod payload;
pub mod resource_entries;
pub mod retry_window;
pub mod scalars;
pub mod snapshot;
pub mod state_delta;
pub mod state_hash;
pub mod store;
pub mod txn;
pub mod version_record;
pub mod watch_cache;

pub use apply::image::StateImage;
pub use apply::precondition::{Policies, Precondition, is_policy};
pub use apply::{ApplyResult, State};
pub use charge::Charge;
pub use cluster_metadata::backup_timeline::BackupTimeline;
pub use cluster_metadata::etcd_alarm::EtcdAlarm;
pub use cluster_metadata::lineage::{Lineage, LineageId, LineageRecord};
pub use cluster_metadata::record::MetadataRecord;
pub use cluster_metadata::request_table::RequestRecord;
pub use cluster_metadata::revision_times::RevisionTimes;
pub use cluster_metadata::revocation::{Revocation, RevocationKind};
pub use cluster_metadata::setting::ClusterSetting;
pub use cluster_metadata::{ClusterMetadata, ClusterMetadataChange, JoinToken};
pub use command::feature::{FEATURE_LEVEL, Feature, OLDEST_LEVEL};
pub use command::request_id::{RequestId, RequestPosition};
pub use command::transaction::Transaction;
pub use command::{
    Action, Attribution, Author, Command, CommandId, Expect, HistoryCommand, ObjectCommand,
    SequencedCommand,
};
pub use entry::{Entry, Siblings};
pub use event::Event;
pub use history::History;
pub use history::version_index::IndexedVersion;
pub use keyring::Keyring;
pub use keys::{KeyRange, RESERVED_KEY, RangeEnd};
pub use lease::Lease;
pub use outcome::{Outcome, Refusal};
pub use payload::Payload;
pub use resource_entries::ResourceEntries;
pub use scalars::Scalars;
pub use snapshot::{HashScrub, Snapshot};
pub use state_delta::StateDelta;
pub use txn::Txn;
pub use version_record::{RevisionKey, VersionRecord};
pub use watch_cache::WatchCache;

/// The cluster-wide revision counter. `metadata.resourceVersion` is the mod revision of an entry,
/// in decimal.
pub type Revision = u64;

/// The fencing number of a controller manager: each leader opens the next one with
/// [`Command::OpenEpoch`].
pub type Epoch = u64;
