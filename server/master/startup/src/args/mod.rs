//! The flags of `trireme server`.

mod history;

use std::net::SocketAddr;
use std::path::PathBuf;

use raft_node::{FEATURE_LEVEL, Limits, Scrub};
use raft_state::store::Member;
use trireme_join::FirstMember;

use crate::{admission, features, token_issuer};

/// `trireme server`
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Where the configuration lies.
    #[command(flatten)]
    _config: trireme_process::config_file::ConfigFile,
    /// This master's name.
    #[arg(long, env = "TRIREME_NAME")]
    pub(super) name: String,
    /// Names the cluster; the same on all first masters.
    #[arg(long, env = "TRIREME_CLUSTER_ID", required_unless_present = "join")]
    pub(super) cluster_id: Option<String>,
    /// Log, state and snapshots.
    #[arg(long, env = "TRIREME_DATA_DIR")]
    pub(super) data_dir: PathBuf,
    /// Holds ca.crt, apiserver.crt/.key, peer.crt/.key and secrets.key, and ca.key where this master is to take others in.
    /// sa.key and front-proxy-ca.crt/.key, where they exist, sign tokens and the certificate for aggregated APIs.
    #[arg(long, env = "TRIREME_TLS_DIR")]
    pub(super) tls_dir: PathBuf,
    /// Where this master records the other members, so that it rejoins them if it loses --data-dir. By default --tls-dir.
    #[arg(long, value_name = "DIRECTORY", env = "TRIREME_MEMBER_LIST_DIR")]
    pub(super) member_list_dir: Option<PathBuf>,
    /// Address of the API.
    #[arg(long, default_value = "127.0.0.1:6443", env = "TRIREME_API_LISTEN")]
    pub(super) api_listen: SocketAddr,
    /// Address for the other masters.
    #[arg(long, default_value = "127.0.0.1:2380", env = "TRIREME_PEER_LISTEN")]
    pub(super) peer_listen: SocketAddr,
    /// Where clients of etcd's API connect to: `https://<address>:<port>`, with a client certificate in system:masters; a
    /// store alone may also listen in plain text, `http://<address>:<port>`.
    #[arg(long, env = "TRIREME_ETCD_LISTEN")]
    pub(super) etcd_listen: Option<String>,
    /// Serve the store alone: etcd's API over an empty keyspace, without Kubernetes' API and its controllers.
    #[arg(long, env = "TRIREME_STORE_ONLY", requires = "etcd_listen")]
    pub(super) store_only: bool,
    /// Bytes of log beyond the latest snapshot that make the next one.
    #[arg(long, default_value_t = Limits::default().snapshot_log_bytes, env = "TRIREME_SNAPSHOT_LOG_BYTES")]
    pub(super) snapshot_log_bytes: u64,
    /// Bytes of room on the disk of --data-dir below which writes are refused.
    #[arg(long, default_value_t = Limits::default().reserve_bytes, env = "TRIREME_DISK_RESERVE")]
    pub(super) disk_reserve: u64,
    /// Size of the store at which writes that grow it are refused, in bytes or as in 512Mi or 8Gi. By default about 40% of the
    /// smallest voter's memory. The same on every master.
    #[arg(long, value_name = "SIZE", value_parser = budget_bytes, env = "TRIREME_MEMORY_BUDGET")]
    pub(super) memory_budget: Option<u64>,
    /// Bytes of log kept below the latest snapshot, for members that lag a little; others get the snapshot.
    #[arg(long, default_value_t = Limits::default().keep_log_bytes, env = "TRIREME_KEEP_LOG_BYTES")]
    pub(super) keep_log_bytes: u64,
    /// Between two passes of the scrub, which reads and checks what lies in --data-dir: 6h, or seconds; 0 turns it off.
    #[arg(long, value_name = "TIME", default_value_t = Scrub::default().every.as_secs(), value_parser = api_duration::flag::seconds::<u64>,
           env = "TRIREME_SCRUB_EVERY")]
    pub(super) scrub_every: u64,
    /// Bytes a second that the scrub reads; 0 turns it off.
    #[arg(long, default_value_t = Scrub::default().bytes_per_second, env = "TRIREME_SCRUB_RATE")]
    pub(super) scrub_rate: u64,
    /// Interval between the leader's heartbeats: 80ms, or milliseconds. Use the same value on all masters.
    #[arg(long, value_name = "TIME", default_value_t = raft_node::Timing::default().heartbeat.as_millis() as u64,
           value_parser = api_duration::flag::milliseconds::<u64>, env = "TRIREME_HEARTBEAT_INTERVAL")]
    pub(super) heartbeat_interval: u64,
    /// How long a leader may be silent before an election: 1s, or milliseconds. By default it follows the measured round trips.
    #[arg(long, value_name = "TIME", value_parser = api_duration::flag::milliseconds::<u64>, env = "TRIREME_ELECTION_TIMEOUT")]
    pub(super) election_timeout: Option<u64>,
    /// Leadership moves to the healthy master with the highest priority.
    #[arg(long, value_name = "NUMBER", default_value_t = raft_node::Timing::default().leader_priority, env = "TRIREME_LEADER_PRIORITY")]
    pub(super) leader_priority: u32,
    /// A first member, `<id>=<name>,<peer address>,<api address>[,<etcd url>]`; once for each, the same on all.
    #[arg(long = "member", required_unless_present = "join", env = "TRIREME_MEMBERS", value_delimiter = ';')]
    pub(super) members: Vec<FirstMember>,
    /// API address of a master of the cluster to join; once for each that is known. Once joined, it is not asked again.
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "members")]
    pub(super) join: Vec<String>,
    /// Peer address of another master; once for each. Needed when this one cannot find the others: all of them have moved, and it
    /// has no --member that says where to.
    #[arg(long = "peer", value_name = "HOST:PORT", env = "TRIREME_PEER", value_delimiter = ',')]
    pub(super) peers: Vec<String>,
    /// What `trireme cluster add` printed; needed unless --tls-dir holds a master's certificate.
    #[arg(long, env = "TRIREME_TOKEN", hide_env_values = true)]
    pub(super) token: Option<trireme_join::Token>,
    /// Join as a read replica: serve everything, never vote.
    #[arg(long, requires = "join")]
    pub(super) replica: bool,
    /// host:port by which clients reach the API, when it is not --api-listen.
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) advertise_api: Option<String>,
    /// host:port by which the other masters reach this one, when it is not --peer-listen.
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) advertise_peer: Option<String>,
    /// Work as a build of this level does: to be set on one master before masters are replaced by an older build.
    #[arg(long, env = "TRIREME_LEVEL", default_value_t = FEATURE_LEVEL,
          value_parser = clap::value_parser!(u32).range(1..=i64::from(FEATURE_LEVEL)))]
    pub(super) level: u32,
    /// The controllers that the leader runs, by kube-controller-manager's names: `*` is all, `-NAME` leaves one out, and an empty
    /// value is none. The same on every master.
    #[arg(
        long,
        value_name = "NAMES",
        value_delimiter = ',',
        default_value = "*",
        allow_hyphen_values = true,
        env = "TRIREME_CONTROLLERS"
    )]
    pub(super) controllers: Vec<server_manager::selection::Choice>,
    /// Whether the leader runs the scheduler. The same on every master.
    #[arg(long, action = clap::ArgAction::Set, default_value_t = true, value_name = "BOOL", env = "TRIREME_SCHEDULER")]
    pub(super) scheduler: bool,
    /// A KubeSchedulerConfiguration: profiles, plugins, extenders. The same on every master.
    #[arg(long, value_name = "FILE")]
    pub(super) scheduler_config: Option<PathBuf>,
    #[command(flatten)]
    pub(super) network: super::network::Args,
    #[command(flatten)]
    pub(super) nodes: super::nodes::Args,
    #[command(flatten)]
    pub(super) duties: super::machine_duties::Args,
    #[command(flatten)]
    pub(super) backups: trireme_backup::Args,
    #[command(flatten)]
    pub(super) traces: trireme_traces::Args,
    #[command(flatten)]
    pub(super) access: crate::access::AccessArgs,
    #[command(flatten)]
    pub(super) issuer: token_issuer::Args,
    #[command(flatten)]
    pub(super) admission: admission::Args,
    #[command(flatten)]
    pub(super) features: features::Args,
    #[command(flatten)]
    pub(super) history: history::Args,
}

/// Parses a budget. A new cluster's own objects need most of a MiB, so less is a mistake, such as a missing unit.
fn budget_bytes(text: &str) -> Result<u64, &'static str> {
    let units = [("Ki", 1 << 10), ("Mi", 1 << 20), ("Gi", 1 << 30), ("Ti", 1 << 40), ("", 1)];
    let bytes =
        units.iter().find_map(|(unit, factor)| text.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(*factor));
    bytes.filter(|bytes| *bytes >= 1 << 20).ok_or("expected a size of at least 1Mi, such as 512Mi or 8Gi")
}

impl Args {
    /// The address that others use: of `--advertise-…`, else of this master's `--member`, else where it listens.
    fn address(&self, advertised: Option<&String>, of: impl Fn(&Member) -> &String, listen: SocketAddr) -> String {
        let first = self.members.iter().find(|m| m.0.name == self.name).map(|m| of(&m.0));
        advertised.or(first).cloned().unwrap_or_else(|| listen.to_string())
    }

    /// For other masters.
    pub(super) fn peer_address(&self) -> String {
        self.address(self.advertise_peer.as_ref(), |m| &m.peer_address, self.peer_listen)
    }

    /// For clients of etcd's API; empty when it is not served.
    pub(super) fn etcd_url(&self) -> String {
        let first = self.members.iter().find(|m| m.0.name == self.name).map(|m| &m.0.etcd_url);
        first.or(self.etcd_listen.as_ref()).cloned().unwrap_or_default()
    }

    /// For clients of the API.
    pub(super) fn api_address(&self) -> String {
        self.address(self.advertise_api.as_ref(), |m| &m.api_address, self.api_listen)
    }
}
