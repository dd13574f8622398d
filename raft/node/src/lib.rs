//! Raft: the replicated store of one member, on openraft.
//!
//! [`Node`] implements [`raft_state::store::Store`] for the layers above. The Raft core, the peer
//! port and their timers run on a runtime of their own, so that no load on the API delays a
//! heartbeat. One thread writes the log, and another applies it.
//!
//! Where things are:
//! - `start` opens the data directory and starts every task;
//! - `node` is what the layers above see;
//! - `raft`: the Raft core, and the types that openraft is instantiated with;
//! - `storage`: the log, the state and its state machine;
//! - `peer`: both sides of the peer protocol, its connections and their certificates;
//! - `requests`: writes, reads and leases;
//! - `membership_check`: whether this member may found, join, vote and acknowledge;
//! - `election`: who leads, and how long members wait for each other;
//! - `members`: who belongs, and at which feature level;
//! - `maintenance`: upkeep;
//! - `repair`: what happens after damage;
//! - `environment`: threads, disks and the network, which the simulator replaces.
//!
//! Invariants:
//! - an outcome is returned only when its entry is committed by a quorum and applied on this
//!   member;
//! - a command is applied at most once, however often and through however many leaders it was sent:
//!   its id is (boot id of the member that took it, sequence number), and the state keeps the
//!   outcomes of ids that may still be in flight;
//! - a linearizable read waits for an index that a quorum confirmed after the read began, never for
//!   a clock;
//! - a member that has been without a quorum for seconds says so in its status;
//! - a learner votes only when it has caught up; a removed id, or one whose data directory was
//!   emptied, never votes again;
//! - every peer message has protocol version, cluster, sender and addressee, and is refused when
//!   one of them is wrong;
//! - the sender of a peer message is the member that its certificate names, and the certificate is
//!   not revoked;
//! - members compare the hashes of their states at equal log indexes; one that differs from a
//!   majority is fenced;
//! - data on the disk are read and checked in the background, and a received snapshot is checked as
//!   a whole before it is installed;
//! - damaged data are never served. A damaged state is repaired in place; a member with a damaged
//!   log steps down when the others are a quorum without it, and is rebuilt under a new id;
//! - other errors of the storage or the Raft core end the process.

mod config;
mod election;
pub mod environment;
mod maintenance;
mod members;
mod membership_check;
mod node;
mod peer;
mod raft;
mod repair;
mod requests;
mod start;
mod storage;

pub use config::{
    Autopilot, Compaction, Limits, MemberList, NodeConfig, PeerTls, Scrub, Timing, TimingError,
};
pub use environment::Hooks;
pub use environment::exit::Exit;
pub use maintenance::disk_space::disk_headroom_bytes;
pub use members::admin::AdminError;
pub use members::feature_level::{FEATURE_LEVEL, Feature, FeatureLevels, OLDEST_LEVEL};
pub use members::recover::{REVISION_BUMP, Survivor, inspect, recover};
pub use members::removal::RejoinRefusal;
pub use members::restore::{RestoreError, RestoredState, restore, restore_with_history};
pub use members::status::{ClusterStatus, MemberStatus};
pub use members::view::Liveness;
pub use node::metrics::{Histogram, Metrics};
pub use node::{Node, StateHash};
pub use peer::certificates::certificate::{Certificate, MASTERS_GROUP, PEER_NAME, REPLICAS_GROUP};
pub use peer::certificates::guard::{Guarded, Validity};
pub use peer::certificates::revocations::Revocations;
pub use peer::headers::PROTOCOL_VERSION;
pub use peer::transport::external::{AdmitPeer, ExternalTransport, PeerIo};
pub use peer::transport::socket::set_options as set_peer_socket_options;
pub use raft::status::{RaftStatus, Role};
pub use start::StartError;

pub use raft_log::{Identity, set_memory_limit};
pub use raft_membership::{Ballot, Position, majority};
pub use raft_proto::peer::MemberTiming;
pub use raft_state::Keyring;
