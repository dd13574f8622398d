//! A member's storage: the Raft log and vote, the applied state, and checkpoints of it. The sole
//! user of RocksDB.
//!
//! Log and state are two databases: in one, the state's writes would queue behind the log's fsync.
//! The log is synced for every acknowledged append. The state has no write-ahead log. It is flushed
//! now and then, atomically with its last applied index; after a crash the missing entries are
//! applied again from the log.
//!
//! Invariants:
//! - an append is reported as done only when it is on disk;
//! - log indexes are contiguous; a record with a wrong checksum is reported, never served;
//! - every format begins with a version, and an unknown version is refused;
//! - the state on disk is always the state at one applied index. A crash during a bulk deletion may
//!   leave tombstones above that state's revision: they do not count, and a start removes them.

pub mod codec;
mod data_directory;
mod database;
mod error;
mod history_table;
mod identity;
mod log;
mod log_format;
mod loss;
mod memory_limit;
mod page_reader;
mod repair;
mod retry_window;
mod scan;
mod state;
mod state_directory;
mod state_format;
mod tail_marker;
mod version_reader;
mod wal;

pub use data_directory::held_files::HeldFiles;
pub use data_directory::standing::Standing;
pub use data_directory::{DataDirectory, make_directory};
pub use error::Error;
pub use identity::Identity;
pub use log::{Log, OnDamage, OnSync, RecoveredLog};
pub use loss::Loss;
pub use memory_limit::set_memory_limit;
pub use scan::{CheckpointReader, ScanPosition, ScanStep, drop_page_cache};
pub use state::salvage::Salvage;
pub use state::{OnUnreadable, StateStore, VerifiedCheckpoint};
pub use state_format::LastApplied;
pub use wal::{check_wal_block, wal_files};
