//! The configuration of a member.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use openraft::SnapshotPolicy;
use raft_membership::Position;
use raft_state::Keyring;
use raft_state::store::{Member, MemberKind};
use tokio::sync::watch;

use crate::peer::transport::external::ExternalTransport;

/// Masters try a lost member every 100 ms. This covers a repeated SYN, and the handshakes at a
/// round trip of 300 ms.
const FOUNDING_DELAY: Duration = Duration::from_secs(3);
const FOUNDING_DELAY_ON_LOOPBACK: Duration = Duration::from_millis(500);

/// Everything that [`Node::start`](crate::Node::start) needs.
#[derive(Clone)]
pub struct NodeConfig {
    /// This member's id: its id as a first member, or the one that it joined under. With 0 it asks
    /// for one, and founds no cluster. Read only while the data directory is empty; afterwards the
    /// directory has it.
    pub id: u64,
    /// Its name, as in `m1`.
    pub name: String,
    /// The id of the cluster, which every peer message carries. Read only while the data directory
    /// is empty.
    pub cluster_id: String,
    /// What this member is meant to be: a master, or a read replica.
    pub kind: MemberKind,
    /// host:port by which the other members reach its peer port.
    pub peer_address: String,
    /// host:port by which clients reach its API.
    pub api_address: String,
    /// URL by which clients of the etcd API reach it; empty when it does not serve that API.
    pub etcd_url: String,
    /// The data directory, with log, state and snapshots. Only this member may write to it.
    pub data_dir: PathBuf,
    /// Where the peer port listens. Port 0 is not allowed, because the other members must know it.
    pub peer_listen: SocketAddr,
    /// The first voters, the same list on all of them. Who votes is read while the data directory
    /// is empty, and never again; the addresses also help to find members that have moved.
    pub initial_members: Vec<Member>,
    /// Peer addresses of other members: this one asks them for an id, and finds members there that
    /// have moved.
    pub peers: Vec<String>,
    /// What this member has recorded outside its data directory.
    pub member_list: MemberList,
    /// The certificate for the peer port. A new one is used from the next connection on; open
    /// connections stay.
    pub tls: watch::Receiver<PeerTls>,
    /// Decrypts sealed values.
    pub keyring: Arc<dyn Keyring>,
    pub timing: Timing,
    pub compaction: Compaction,
    pub limits: Limits,
    pub scrub: Scrub,
    pub autopilot: Autopilot,
    /// The feature level of this member: [`FEATURE_LEVEL`](crate::FEATURE_LEVEL), or a lower one
    /// before a downgrade.
    pub level: u32,
}

impl NodeConfig {
    /// Rejects contradictory and missing settings.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.initial_members.iter().any(|m| m.id == 0) {
            return Err("member ids begin at 1".to_owned());
        }
        if self.id == 0 && self.peers.is_empty() && self.initial_members.is_empty() {
            return Err("this member has no id, and no member to join".to_owned());
        }
        if self.peer_listen.port() == 0 && self.tls.borrow().external.is_none() {
            return Err("the peer port must be known to the others, so it cannot be 0".to_owned());
        }
        self.timing.check().map_err(|error| error.to_string())?;
        if self.cluster_id.is_empty() {
            return Err("the cluster has no id".to_owned());
        }
        let ids: BTreeSet<u64> = self.initial_members.iter().map(|m| m.id).collect();
        if ids.len() != self.initial_members.len() {
            return Err("two initial members have the same id".to_owned());
        }
        Ok(())
    }

    /// Whether this is the id of a first member.
    pub(crate) fn is_first_member(&self, id: u64) -> bool {
        self.initial_members.iter().any(|m| m.id == id)
    }

    /// Whether this member joined a running cluster, and got its id from it.
    pub(crate) fn has_joined(&self) -> bool {
        self.id != 0 && !self.is_first_member(self.id)
    }

    /// This member's entry for the membership.
    pub(crate) fn this_member(&self) -> Member {
        Member {
            id: self.id,
            name: self.name.clone(),
            peer_address: self.peer_address.clone(),
            api_address: self.api_address.clone(),
            etcd_url: self.etcd_url.clone(),
            voter: false,
            kind: self.kind,
        }
    }

    /// The configuration of openraft.
    pub(crate) fn raft(&self) -> Result<openraft::Config, String> {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let lease = self.timing.write_lease();
        openraft::Config {
            cluster_name: self.cluster_id.clone(),
            heartbeat_interval: millis(self.timing.heartbeat),
            // `election/timer.rs` starts elections. These limit only a transfer of leadership, and
            // writes without a quorum.
            election_timeout_min: millis(lease) - 1,
            election_timeout_max: millis(lease),
            enable_elect: false,
            enable_pre_vote: Some(true),
            // A restarted leader would stand without a pre-vote, and depose its successor.
            enable_leader_restore: Some(false),
            // `maintenance/snapshot_policy.rs` makes snapshots and purges the log, by bytes.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            replication_lag_threshold: u64::MAX,
            // The transfer has no limit of its own: it ends with the connection or the leader.
            install_snapshot_timeout: 3_600_000,
            // `LogStorage` bounds them by bytes.
            max_payload_entries: 256,
            broadcast_submitted_on_append: Some(true),
            ..openraft::Config::default()
        }
        .validate()
        .map_err(|e| e.to_string())
    }
}

/// A member's record of its cluster. It is kept outside the data directory, so that it survives
/// when the directory is lost or restored from a copy.
#[derive(Clone, Debug, Default)]
pub struct MemberList {
    /// The peer addresses of the other members.
    pub peers: Vec<String>,
    /// The latest result of [`Node::stored_membership`](crate::Node::stored_membership) for this
    /// data directory.
    pub stored: Position,
    /// Whether the list shows that a cluster exists even if all founders are empty. Otherwise empty
    /// founders create a new cluster.
    pub forbids_founding: bool,
}

/// The certificates for the peer port, PEM.
#[derive(Clone, Default)]
pub struct PeerTls {
    /// The certificate authority that issued every master's certificate.
    pub ca_pem: String,
    /// This master's certificate: organization [`MASTERS_GROUP`](crate::MASTERS_GROUP), DNS name
    /// [`PEER_NAME`](crate::PEER_NAME), for server and client use.
    pub cert_pem: String,
    /// The private key of this certificate.
    pub key_pem: String,
    /// Replaces the peer port and these certificates.
    pub external: Option<Arc<dyn ExternalTransport>>,
}

/// The settings of heartbeats and elections. `election/timeouts.rs` derives the timeouts in force from them.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// Interval between heartbeats.
    pub heartbeat: Duration,
    /// How long a leader may be silent; `None` to follow the measured round trips.
    pub election: Option<Duration>,
    /// Leadership moves to the healthy voter with the highest priority.
    pub leader_priority: u32,
    /// A leader whose disk does not finish a write for this long hands leadership to one with a
    /// faster disk.
    pub fsync_stall: Duration,
    /// How long [`Node::shutdown`](crate::Node::shutdown) waits for another leader, beyond one
    /// election.
    pub handover: Duration,
    /// How long a member without data, which knows no other, waits for a call from an existing
    /// cluster.
    pub founding_delay: Duration,
}

/// A value of [`Timing`] that is out of range.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimingError {
    #[error("the heartbeat interval must be between 10ms and 1s, not {0:?}")]
    Heartbeat(Duration),
    #[error("the election timeout must be between three heartbeats ({min:?}) and 60s")]
    Election { min: Duration },
}

impl Timing {
    /// Sets the founding delay that suits a member at this peer address.
    #[must_use]
    pub fn with_founding_delay(self, address: &str) -> Self {
        let is_local = address.starts_with("localhost:")
            || address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback());
        let founding_delay = if is_local { FOUNDING_DELAY_ON_LOOPBACK } else { FOUNDING_DELAY };
        Self { founding_delay, ..self }
    }

    /// Checks the limits of the heartbeat interval and the election timeout.
    ///
    /// # Errors
    /// If one is out of range.
    pub fn check(&self) -> Result<(), TimingError> {
        let Self { heartbeat, election, .. } = *self;
        if !(Duration::from_millis(10)..=Duration::from_secs(1)).contains(&heartbeat) {
            return Err(TimingError::Heartbeat(heartbeat));
        }
        let min = heartbeat * 3;
        if election.is_some_and(|timeout| !(min..=Duration::from_secs(60)).contains(&timeout)) {
            return Err(TimingError::Election { min });
        }
        Ok(())
    }

    /// How long after a quorum's last answer openraft accepts writes. It is fixed, so it must cover
    /// the slowest link.
    pub(crate) fn write_lease(&self) -> Duration {
        (self.election.unwrap_or(self.heartbeat * 4) * 2).max(Duration::from_secs(3))
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            // Four of them and an election fit in 0.4 s. Heartbeats are most of what an idle
            // cluster costs.
            heartbeat: Duration::from_millis(80),
            election: None,
            // Leaves room for priorities on both sides.
            leader_priority: 100,
            // Cheap disks stall for a second now and then, and the followers commit meanwhile.
            fsync_stall: Duration::from_millis(1500),
            founding_delay: Duration::ZERO,
            handover: Duration::from_secs(3),
        }
    }
}

/// History older than `keep` is compacted every `every`, by a command of the leader.
#[derive(Clone, Copy, Debug)]
pub struct Compaction {
    /// Interval between compactions; zero turns them off.
    pub every: Duration,
    /// Revisions younger than this are not compacted.
    pub keep: Duration,
}

impl Default for Compaction {
    fn default() -> Self {
        Self { every: Duration::from_secs(300), keep: Duration::from_secs(300) }
    }
}

/// How the data on the disk are read and checked in the background.
#[derive(Clone, Copy, Debug)]
pub struct Scrub {
    /// Interval between two passes; zero turns them off.
    pub every: Duration,
    /// How fast the scrub reads; zero turns it off.
    pub bytes_per_second: u64,
}

impl Default for Scrub {
    fn default() -> Self {
        Self { every: Duration::from_secs(6 * 3600), bytes_per_second: 4 << 20 }
    }
}

/// Limits for the log, for proposals, and for the disk, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The log after the latest snapshot that triggers the next snapshot.
    pub snapshot_log_bytes: u64,
    /// The log kept before the latest snapshot, for followers that lag a little.
    pub keep_log_bytes: u64,
    /// Commands that share one log entry. A single larger proposal gets an entry of its own.
    pub batch_bytes: usize,
    /// The largest proposal that is accepted.
    pub proposal_bytes: usize,
    /// Free space on the disk below which writes are refused.
    pub reserve_bytes: u64,
    /// The store's memory budget; `None` derives it from the memory of the smallest voter.
    pub memory_budget_bytes: Option<u64>,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            snapshot_log_bytes: 64 << 20,
            keep_log_bytes: 64 << 20,
            batch_bytes: 1 << 20,
            proposal_bytes: 16 << 20,
            // The buffers of log and state, and what flushes, an election and a small compaction
            // write besides.
            reserve_bytes: 128 << 20,
            memory_budget_bytes: None,
        }
    }
}

/// When autopilot counts a member as alive, dead, caught up.
#[derive(Clone, Copy, Debug)]
pub struct Autopilot {
    /// A member that answered within this time is alive.
    pub fresh: Duration,
    /// A voter that has been silent for this long is replaced as soon as a learner is ready.
    pub dead_after: Duration,
    /// A learner that lacks at most this many entries has caught up.
    pub lag_entries: u64,
    /// How long a member that is being removed may go on serving.
    pub drain: Duration,
    /// Whether every master votes once it has caught up, as in etcd. Otherwise the number of voters
    /// stays odd.
    pub allows_even_voters: bool,
}

impl Autopilot {
    /// Whether a member that lacks this many entries has caught up.
    pub(crate) fn is_caught_up(&self, lag: u64) -> bool {
        lag <= self.lag_entries
    }
}

impl Default for Autopilot {
    fn default() -> Self {
        Self {
            fresh: Duration::from_millis(1500),
            dead_after: Duration::from_secs(30),
            lag_entries: 64,
            drain: Duration::from_secs(15),
            allows_even_voters: false,
        }
    }
}
