//! The flags of `trireme server`.

pub(crate) mod declarations;
mod history;

use std::net::SocketAddr;
use std::path::PathBuf;

use raft_node::{FEATURE_LEVEL, Limits, Scrub};
use raft_state::store::Member;
use trireme_join::FirstMember;

use crate::{admission, features, tokens};

/// `trireme server`
#[derive(Debug, clap::Args)]
pub struct Args {
    // First, because parsing the other fields takes their values away.
    #[command(flatten)]
    pub(super) given: declarations::GivenSettings,
    /// Where the configuration lies.
    #[command(flatten)]
    _config: trireme_process::config_file::ConfigFile,
    /// This master's name. [scope: machine]
    #[arg(long, env = "TRIREME_NAME")]
    pub(super) name: String,
    /// Cluster ID. Must match on all initial masters. [scope: machine]
    #[arg(long, env = "TRIREME_CLUSTER_ID", required_unless_present = "join")]
    #[arg(help_heading = "Membership")]
    pub(super) cluster_id: Option<String>,
    /// Directory for the log, state and snapshots. [scope: machine]
    #[arg(long, env = "TRIREME_DATA_DIR")]
    pub(super) data_dir: PathBuf,
    /// Directory with ca.crt, apiserver.crt/.key, peer.crt/.key and secrets.key. Optional: ca.key
    /// to sign certificates of joining machines, sa.key to sign tokens, front-proxy-ca.crt/.key for
    /// aggregated APIs. [scope: machine]
    #[arg(long, env = "TRIREME_TLS_DIR")]
    pub(super) tls_dir: PathBuf,
    /// Directory for the member list, used to rejoin after losing --data-dir. [default: --tls-dir]
    /// [scope: machine]
    #[arg(long, value_name = "DIRECTORY", env = "TRIREME_MEMBER_LIST_DIR")]
    #[arg(help_heading = "Membership")]
    pub(super) member_list_dir: Option<PathBuf>,
    /// Listen address of the API. [scope: machine]
    #[arg(long, default_value = "127.0.0.1:6443", env = "TRIREME_API_LISTEN")]
    #[arg(help_heading = "Listeners")]
    pub(super) api_listen: SocketAddr,
    /// Listen address for other masters. [scope: machine]
    #[arg(long, default_value = "127.0.0.1:2380", env = "TRIREME_PEER_LISTEN")]
    #[arg(help_heading = "Listeners")]
    pub(super) peer_listen: SocketAddr,
    /// Listen URL of etcd's API: `https://<address>:<port>`, for client certificates in
    /// system:masters. --store-only also allows `http://`. [scope: machine]
    #[arg(long, env = "TRIREME_ETCD_LISTEN", help_heading = "Listeners")]
    pub(super) etcd_listen: Option<String>,
    /// Serve only etcd's API, without Kubernetes. [scope: cluster]
    #[arg(long, env = "TRIREME_STORE_ONLY", requires = "etcd_listen")]
    #[arg(help_heading = "Listeners")]
    pub(super) store_only: bool,
    /// EncryptionConfiguration: resources to encrypt besides Secrets, and a KMS v2 plugin that
    /// protects secrets.key. [scope: cluster]
    #[arg(
        long,
        value_name = "FILE",
        env = "TRIREME_ENCRYPTION_PROVIDER_CONFIG",
        help_heading = "Storage"
    )]
    pub(super) encryption_provider_config: Option<PathBuf>,
    /// Log growth in bytes that triggers a snapshot. [scope: cluster]
    #[arg(long, default_value_t = Limits::default().snapshot_log_bytes, env = "TRIREME_SNAPSHOT_LOG_BYTES")]
    #[arg(help_heading = "Storage", value_parser = trireme_process::size_flag::bytes)]
    pub(super) snapshot_log_bytes: u64,
    /// Refuse writes when the disk of --data-dir has fewer free bytes than this. [scope: machine]
    #[arg(long, default_value_t = Limits::default().reserve_bytes, env = "TRIREME_DISK_RESERVE")]
    #[arg(help_heading = "Storage", value_parser = trireme_process::size_flag::bytes)]
    pub(super) disk_reserve: u64,
    /// Store size at which writes that grow it are refused: bytes, 512Mi or 8Gi. [default: about
    /// 40% of the smallest voter's memory] [scope: cluster]
    #[arg(long, value_name = "SIZE", value_parser = budget_bytes, env = "TRIREME_MEMORY_BUDGET")]
    #[arg(help_heading = "Storage")]
    pub(super) memory_budget: Option<u64>,
    /// All masters run on this machine: divide its memory among them, unless --memory-budget is
    /// set. Compose and `trireme local` set it. [scope: machine]
    #[arg(long, env = "TRIREME_SHARED_MACHINE")]
    #[arg(help_heading = "Storage")]
    pub(super) shared_machine: bool,
    /// For a copy of a cluster: skip admission webhooks, and connect to no conversion webhook,
    /// aggregated API or kubelet. A drill sets it. [scope: machine]
    #[arg(long, help_heading = "Admission")]
    pub(super) isolated: bool,
    /// Bytes of log to keep before the latest snapshot, for lagging members; in a large store, for
    /// each 512 MiB. [scope: cluster]
    #[arg(long, default_value_t = Limits::default().keep_log_bytes, env = "TRIREME_KEEP_LOG_BYTES")]
    #[arg(help_heading = "Storage", value_parser = trireme_process::size_flag::bytes)]
    pub(super) keep_log_bytes: u64,
    /// Interval between integrity checks of --data-dir: 6h, or seconds; 0 disables them. [scope:
    /// cluster]
    #[arg(long, value_name = "TIME", default_value_t = Scrub::default().every.as_secs(), value_parser = api_duration::flag::seconds::<u64>,
           env = "TRIREME_SCRUB_EVERY", help_heading = "Storage")]
    pub(super) scrub_every: u64,
    /// Bytes per second that integrity checks read; 0 disables them. [scope: cluster]
    #[arg(long, default_value_t = Scrub::default().bytes_per_second, env = "TRIREME_SCRUB_RATE")]
    #[arg(help_heading = "Storage")]
    pub(super) scrub_rate: u64,
    /// Interval between the leader's heartbeats: 80ms, or milliseconds. [scope: cluster]
    #[arg(long, value_name = "TIME", default_value_t = raft_node::Timing::default().heartbeat.as_millis() as u64,
           value_parser = api_duration::flag::milliseconds::<u64>, env = "TRIREME_HEARTBEAT_INTERVAL")]
    #[arg(help_heading = "Elections")]
    pub(super) heartbeat_interval: u64,
    /// How long a leader may be silent before an election: 1s, or milliseconds. By default it
    /// follows the measured round trips. [scope: cluster]
    #[arg(long, value_name = "TIME", value_parser = api_duration::flag::milliseconds::<u64>, env = "TRIREME_ELECTION_TIMEOUT")]
    #[arg(help_heading = "Elections")]
    pub(super) election_timeout: Option<u64>,
    /// Leadership moves to the healthy master with the highest priority. [scope: machine]
    #[arg(long, value_name = "NUMBER", default_value_t = raft_node::Timing::default().leader_priority, env = "TRIREME_LEADER_PRIORITY")]
    #[arg(help_heading = "Elections")]
    pub(super) leader_priority: u32,
    /// Initial member: `<id>=<name>,<peer address>,<api address>[,<etcd url>]`. Repeatable; must
    /// match on all masters. A master that was removed joins through them again if it has --token.
    /// [scope: machine]
    #[arg(
        long = "member",
        required_unless_present = "join",
        env = "TRIREME_MEMBERS",
        value_delimiter = ';'
    )]
    #[arg(help_heading = "Membership")]
    pub(super) members: Vec<FirstMember>,
    /// API address of a master of the cluster to join. Repeatable. Overrides --member. Unused after
    /// joining. [scope: machine]
    #[arg(long, value_name = "HOST:PORT")]
    #[arg(help_heading = "Membership")]
    pub(super) join: Vec<String>,
    /// Peer address of another master. Repeatable. Needed if all others have moved to addresses
    /// that --member lacks. [scope: machine]
    #[arg(long = "peer", value_name = "HOST:PORT", env = "TRIREME_PEER", value_delimiter = ',')]
    #[arg(help_heading = "Membership")]
    pub(super) peers: Vec<String>,
    /// Join token from `trireme cluster add`. Required unless --tls-dir has a master's certificate.
    /// [scope: machine]
    #[arg(long, env = "TRIREME_TOKEN", hide_env_values = true, value_parser = token_or_empty)]
    #[arg(help_heading = "Membership")]
    pub(super) token: Option<TokenOrEmpty>,
    /// Join as a read replica, which serves all requests but never votes. [scope: machine]
    #[arg(long, requires = "join", help_heading = "Membership")]
    pub(super) replica: bool,
    /// Address at which clients reach the API. [default: --api-listen] [scope: machine]
    #[arg(long, value_name = "HOST:PORT", help_heading = "Listeners")]
    pub(super) advertise_api: Option<String>,
    /// URL at which clients reach etcd's API. [default: --etcd-listen, with the API's host in place
    /// of 0.0.0.0] [scope: machine]
    #[arg(long, value_name = "URL", value_parser = client_url, env = "TRIREME_ADVERTISE_ETCD", requires = "etcd_listen")]
    #[arg(help_heading = "Listeners")]
    pub(super) advertise_etcd: Option<String>,
    /// Address at which other masters reach this one. [default: --peer-listen] [scope: machine]
    #[arg(long, value_name = "HOST:PORT", help_heading = "Listeners")]
    pub(super) advertise_peer: Option<String>,
    /// Highest feature level to use. Lower it on one master before a downgrade. [scope: machine]
    #[arg(long, env = "TRIREME_LEVEL", default_value_t = FEATURE_LEVEL,
          value_parser = clap::value_parser!(u32).range(1..=i64::from(FEATURE_LEVEL)))]
    #[arg(help_heading = "Membership")]
    pub(super) level: u32,
    /// Controllers to run, by kube-controller-manager's names: `*` for all, `-NAME` to disable one,
    /// empty for none. [scope: cluster]
    #[arg(
        long,
        value_name = "NAMES",
        value_delimiter = ',',
        default_value = "*",
        allow_hyphen_values = true,
        env = "TRIREME_CONTROLLERS"
    )]
    #[arg(help_heading = "Controllers")]
    pub(super) controllers: Vec<trireme_manager::selection::Choice>,
    /// Run the scheduler. [scope: cluster]
    #[arg(long, action = clap::ArgAction::Set, default_value_t = true, value_name = "BOOL", env = "TRIREME_SCHEDULER")]
    #[arg(help_heading = "Controllers")]
    pub(super) scheduler: bool,
    /// KubeSchedulerConfiguration with profiles, plugins and extenders. [scope: cluster]
    #[arg(long, value_name = "FILE", help_heading = "Controllers")]
    pub(super) scheduler_config: Option<PathBuf>,
    #[command(flatten, next_help_heading = "Networking")]
    pub(super) network: super::network::Args,
    #[command(flatten, next_help_heading = "Node failures")]
    pub(super) nodes: super::nodes::Args,
    #[command(flatten, next_help_heading = "Controllers")]
    pub(super) duties: super::machine_duties::Args,
    #[command(flatten, next_help_heading = "Backups")]
    pub(super) backups: trireme_backup::Args,
    #[command(flatten, next_help_heading = "Tracing")]
    pub(super) traces: trireme_traces::Args,
    #[command(flatten, next_help_heading = "Authentication")]
    pub(super) access: crate::access::AccessArgs,
    #[command(flatten, next_help_heading = "ServiceAccount tokens")]
    pub(super) issuer: tokens::issuer::Args,
    #[command(flatten, next_help_heading = "Admission")]
    pub(super) admission: admission::Args,
    #[command(flatten, next_help_heading = "Features")]
    pub(super) features: features::Args,
    #[command(flatten, next_help_heading = "History")]
    pub(super) history: history::Args,
}

/// Compose passes a blanked variable to every master, and that must not stop them.
type TokenOrEmpty = Option<trireme_join::Token>;

fn token_or_empty(
    text: &str,
) -> Result<TokenOrEmpty, <trireme_join::Token as std::str::FromStr>::Err> {
    if text.is_empty() { Ok(None) } else { text.parse().map(Some) }
}

/// Parses a budget. A new cluster's own objects need most of a MiB, so less is a mistake, such as a
/// missing unit.
pub fn budget_bytes(text: &str) -> Result<u64, &'static str> {
    trireme_process::size_flag::bytes(text)
        .ok()
        .filter(|bytes| *bytes >= 1 << 20)
        .ok_or("expected a size of at least 1Mi, such as 512Mi or 8Gi")
}

fn client_url(text: &str) -> Result<String, &'static str> {
    match url::Url::parse(text) {
        Ok(url) if matches!(url.scheme(), "http" | "https") && url.path() == "/" => {
            Ok(text.to_owned())
        }
        _ => Err("expected https://HOST:PORT or http://HOST:PORT"),
    }
}

impl Args {
    pub(crate) fn member_list_dir(&self) -> &std::path::Path {
        self.member_list_dir.as_ref().unwrap_or(&self.tls_dir)
    }

    /// The `--member` that has this master's name.
    pub(super) fn own_member(&self) -> Option<&Member> {
        self.members.iter().map(|founder| &founder.0).find(|member| member.name == self.name)
    }

    /// The address that other masters use: from `--advertise-peer`, `--member` or `--peer-listen`.
    pub(super) fn peer_address(&self) -> String {
        let listed = self.own_member().map(|member| &member.peer_address);
        let given = self.advertise_peer.as_ref().or(listed);
        given.cloned().unwrap_or_else(|| self.peer_listen.to_string())
    }

    /// The address that clients use: from `--advertise-api`, `--member` or `--api-listen`.
    pub(super) fn api_address(&self) -> String {
        let listed = self.own_member().map(|member| &member.api_address);
        let given = self.advertise_api.as_ref().or(listed);
        given.cloned().unwrap_or_else(|| self.api_listen.to_string())
    }

    /// The URL that clients of etcd's API use; empty when it is not served.
    pub(super) fn etcd_url(&self) -> String {
        let listed = self.own_member().map(|member| &member.etcd_url).filter(|url| !url.is_empty());
        if let Some(url) = self.advertise_etcd.as_ref().or(listed) {
            return url.clone();
        }

        let api = self.api_address();
        let host = format!("//{}:", api.rsplit_once(':').map_or(api.as_str(), |(host, _)| host));
        self.etcd_listen
            .as_deref()
            .unwrap_or_default()
            .replace("//0.0.0.0:", &host)
            .replace("//[::]:", &host)
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches};

    use super::*;

    fn etcd_url(flags: &str) -> Option<String> {
        let line = format!("server --name=m1 --cluster-id=c --data-dir=d --tls-dir=t {flags}");
        let matches = Args::augment_args(clap::Command::new("server"))
            .try_get_matches_from(line.split(' '))
            .ok()?;
        Some(Args::from_arg_matches(&matches).ok()?.etcd_url())
    }

    #[test]
    fn the_advertised_etcd_url_is_one_that_clients_reach() {
        for (flags, expected) in [
            ("--member=1=m1,p:1,a:2", Some("")),
            ("--member=1=m1,p:1,a:2 --etcd-listen=https://0.0.0.0:3", Some("https://a:3")),
            (
                "--member=1=m1,p:1,a:2,https://e:4 --etcd-listen=https://0.0.0.0:3",
                Some("https://e:4"),
            ),
            (
                "--join=j:2 --advertise-api=[fd00::1]:2 --etcd-listen=https://[::]:3",
                Some("https://[fd00::1]:3"),
            ),
            ("--join=j:2 --etcd-listen=https://10.0.0.0:3", Some("https://10.0.0.0:3")),
            (
                "--join=j:2 --etcd-listen=https://0.0.0.0:3 --advertise-etcd=https://e:4",
                Some("https://e:4"),
            ),
            ("--join=j:2 --etcd-listen=https://0.0.0.0:3 --advertise-etcd=e:4", None),
        ] {
            assert_eq!(etcd_url(flags).as_deref(), expected, "{flags}");
        }
    }
}
