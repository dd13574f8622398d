//! Raft: the replicated store of one member, on openraft.
//!
//! [`Node`] implements [`raft_state::store::Store`] for the layers above. The Raft core, the peer
//! port and their timers run on a runtime of their own, so that no load on the API delays a
//! heartbeat. One thread writes the log, and another applies it (`threads`).
//!
//! Where things are:
//! - `start` opens the data directory and starts every task; `node` is what the layers above see;
//! - `log`, `state`: what is on the disk, and the state machine;
//! - `peer`, `service`: the two sides of the peer protocol; `transport`: its connections;
//! - `certificates`: which are revoked, and the end of their connections;
//! - `propose`, `read`, `leases`: what clients ask for;
//! - `fencing`: whether this member may found, join, vote and acknowledge;
//! - `election`, `members`: who leads, and who belongs; `timeouts`: how long they wait;
//! - `maintenance`, `repair`: upkeep, and what happens after damage;
//! - `environment`: what the simulator replaces.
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
//! - data on the disk are read and checked in the background; a member that finds damage steps down
//!   when the others are a quorum without it, and a received snapshot is checked as a whole before
//!   it is installed;
//! - errors of the storage or the Raft core end the process; damaged data are never served: the
//!   member is fenced, and rebuilt from its peers under a new id.

mod burst;
mod certificates;
mod config;
mod context;
mod damage;
mod data_directory;
mod election;
pub mod environment;
mod exit;
mod feature_level;
mod fence;
mod fencing;
mod leader;
mod leases;
mod log;
mod maintenance;
mod members;
mod metrics;
mod node;
mod peer;
mod propose;
mod raft;
mod raft_status;
mod read;
mod repair;
mod runtime;
mod service;
mod shutdown;
mod start;
mod state;
mod status;
mod threads;
mod timeouts;
mod transport;
mod types;

pub use certificates::certificate::{Certificate, MASTERS_GROUP, PEER_NAME, REPLICAS_GROUP};
pub use certificates::guard::{Guarded, Validity};
pub use certificates::revocations::Revocations;
pub use config::{
    Autopilot, Compaction, Limits, MemberList, NodeConfig, PeerTls, Scrub, Timing, TimingError,
};
pub use environment::Hooks;
pub use exit::Exit;
pub use feature_level::{FEATURE_LEVEL, Feature, FeatureLevels, OLDEST_LEVEL};
pub use maintenance::disk_space::disk_headroom_bytes;
pub use members::admin::{AdminError, ClusterStatus, MemberStatus};
pub use members::recover::{REVISION_BUMP, Survivor, inspect, recover};
pub use members::removal::RejoinRefusal;
pub use members::restore::{RestoreError, RestoredState, restore, restore_with_history};
pub use metrics::{Histogram, Metrics};
pub use node::{Node, StateHash};
pub use peer::headers::PROTOCOL_VERSION;
pub use raft_status::{RaftStatus, Role};
pub use start::StartError;
pub use transport::external::{AdmitPeer, ExternalTransport, PeerIo};
pub use transport::socket::set_options as set_peer_socket_options;

pub use raft_log::{Identity, set_memory_limit};
pub use raft_membership::{Ballot, Position, majority};
pub use raft_proto::peer::MemberTiming;
pub use raft_state::Keyring;
