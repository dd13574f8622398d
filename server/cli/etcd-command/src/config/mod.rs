//! etcd's configuration in the store's terms. Defaults are etcd's, except that timeouts adapt and
//! there is no quota.

pub(crate) mod cluster;
mod jwt;
pub(crate) mod sources;
pub(crate) mod tls;
pub(crate) mod url;

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use raft_node::{Compaction, FEATURE_LEVEL, Timing};
use trireme_envtest::Flags;
use trireme_etcd_api::Settings;

use self::cluster::{DEFAULT_PEER_URL, InitialCluster};
use self::tls::{Protocols, TlsFlags};
use self::url::Url;

const DEFAULT_CLIENT_URL: &str = "http://localhost:2379";
/// The working directory of etcd's image, and so the parent of a relative data directory there.
const ETCD_WORKING_DIR: &str = "/var/lib/etcd";
/// Half of the largest message between members.
const REQUEST_BYTES_MAX: u64 = 32 << 20;
/// The intervals of heartbeats that the store accepts.
const HEARTBEAT_MS: RangeInclusive<u64> = 10..=1000;
/// The longest election timeout that the store accepts. The shortest is three heartbeats.
const ELECTION_MS_MAX: u64 = 60_000;
/// etcd's shortest interval of progress notifications.
const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// etcd's longest interval of periodic compactions.
const COMPACTION_INTERVAL_MAX: Duration = Duration::from_secs(3600);
/// etcd's default.
const TOKEN_TTL_S: u64 = 300;

pub(crate) struct Config {
    pub(crate) cluster: InitialCluster,
    pub(crate) data_dir: PathBuf,
    /// Where etcd kept its log.
    pub(crate) wal_dir: PathBuf,
    pub(crate) listen_clients: Vec<Url>,
    pub(crate) listen_metrics: Vec<Url>,
    pub(crate) listen_peers: Vec<Url>,
    /// URLs, separated by commas.
    pub(crate) advertised_clients: String,
    pub(crate) client_tls: TlsFlags,
    pub(crate) peer_tls: TlsFlags,
    /// Whether a peer's certificate must name the address that it connects from.
    pub(crate) verifies_peer_addresses: bool,
    pub(crate) api: Settings,
    pub(crate) timing: Timing,
    pub(crate) compaction: Compaction,
    pub(crate) kept_revisions: Option<u64>,
    pub(crate) forces_new_cluster: bool,
    /// Whether etcd served the v2 API.
    pub(crate) enables_v2: bool,
    pub(crate) memory_budget_bytes: Option<u64>,
    /// The highest feature level to use.
    pub(crate) level: u32,
    pub(crate) skips_syncs: bool,
    pub(crate) log_filter: String,
    pub(crate) logs_json: bool,
}

impl Config {
    pub(crate) fn read(mut given: Flags, warnings: &mut Vec<String>) -> Result<Self> {
        let flags = &mut given;
        let mut cluster = InitialCluster::read(flags)?;
        let data_dir: PathBuf =
            flags.take("data-dir")?.unwrap_or_else(|| format!("{}.etcd", cluster.name).into());
        check_not_misplaced(&data_dir, Path::new(ETCD_WORKING_DIR))?;

        let mut listen_clients = Url::take(flags, "listen-client-urls", Some(DEFAULT_CLIENT_URL))?;
        listen_clients.extend(Url::take(flags, "listen-client-http-urls", None)?);
        check_shared_ports(&listen_clients)?;
        let listen_peers = Url::take(flags, "listen-peer-urls", Some(DEFAULT_PEER_URL))?;
        cluster.load_peer_url(&data_dir, &listen_peers[0]);
        let advertised =
            Url::take(flags, "advertise-client-urls", Some(&listen_clients[0].to_string()))?;

        let protocols = Protocols::read(flags)?;
        let (compaction, kept_revisions) = compaction(flags, warnings)?;
        let enables_v2 = flags.take_bool("enable-v2")? == Some(true);
        if enables_v2 {
            warnings.push("--enable-v2 has no effect: Trireme serves only the v3 API".to_owned());
        }
        let budget = flags
            .take::<String>("memory-budget")?
            .map(|text| trireme_master::etcd_member::budget_bytes(&text));

        Ok(Self {
            wal_dir: flags.take("wal-dir")?.unwrap_or_else(|| data_dir.join("member/wal")),
            listen_metrics: Url::take(flags, "listen-metrics-urls", None)?,
            advertised_clients: advertised.iter().map(Url::to_string).collect::<Vec<_>>().join(","),
            client_tls: TlsFlags::read(flags, "client", &advertised, protocols.clone(), &data_dir)?,
            peer_tls: TlsFlags::read(flags, "peer", &listen_peers, protocols, &data_dir)?,
            verifies_peer_addresses: flags.take_bool("peer-skip-client-san-verification")?
                != Some(true),
            api: api_settings(flags, cluster.peer_url.scheme(), warnings)?,
            timing: timing(flags, warnings)?,
            memory_budget_bytes: budget
                .transpose()
                .map_err(|why| anyhow!("--memory-budget: {why}"))?,
            level: flags.take("level")?.unwrap_or(FEATURE_LEVEL),
            enables_v2,
            forces_new_cluster: flags.take_bool("force-new-cluster")? == Some(true),
            skips_syncs: flags.take_bool("unsafe-no-fsync")? == Some(true),
            log_filter: log_filter(flags)?,
            logs_json: flags.take::<String>("log-format")?.is_none_or(|format| format == "json"),
            cluster,
            data_dir,
            listen_clients,
            listen_peers,
            compaction,
            kept_revisions,
        })
    }

    /// The store's own data directory, beside etcd's `member`.
    pub(crate) fn store_dir(&self) -> PathBuf {
        self.data_dir.join("trireme")
    }
}

/// etcd serves `http` and `https` on one port, and Trireme does not.
fn check_shared_ports(urls: &[Url]) -> Result<()> {
    for url in urls.iter().filter(|url| url.is_tls && !url.address.ends_with(":0")) {
        let plain = Url { is_tls: false, ..url.clone() };
        ensure!(
            !urls.contains(&plain),
            "{plain} and {url} cannot share a port: remove one, or give it another port"
        );
    }
    Ok(())
}

/// Refuses to start an empty store while its data lie below another working directory.
fn check_not_misplaced(data_dir: &Path, working_dir: &Path) -> Result<()> {
    let has_data = |dir: &Path| ["member", "trireme"].iter().any(|name| dir.join(name).exists());
    // For an absolute path, this is the same directory.
    let other = working_dir.join(data_dir);
    ensure!(
        has_data(data_dir) || !has_data(&other),
        "{} has no data here, but {} has: set the working directory to {} (working_dir in Compose), or \
         give an absolute --data-dir",
        data_dir.display(),
        other.display(),
        working_dir.display()
    );
    Ok(())
}

/// Removes a number that etcd accepts in a wider range than the store.
fn take_clamped(
    flags: &mut Flags,
    name: &str,
    range: RangeInclusive<u64>,
    warnings: &mut Vec<String>,
) -> Result<Option<u64>> {
    let Some(given) = flags.take::<u64>(name)? else { return Ok(None) };
    let used = given.clamp(*range.start(), *range.end());
    if used != given {
        warnings.push(format!("--{name}={given} is outside of Trireme's range: using {used}"));
    }
    Ok(Some(used))
}

fn timing(flags: &mut Flags, warnings: &mut Vec<String>) -> Result<Timing> {
    let default = Timing::default();
    let heartbeat_ms = take_clamped(flags, "heartbeat-interval", HEARTBEAT_MS, warnings)?;
    let heartbeat = heartbeat_ms.map_or(default.heartbeat, Duration::from_millis);

    let election_range_ms = heartbeat.as_millis() as u64 * 3..=ELECTION_MS_MAX;
    let election_ms = take_clamped(flags, "election-timeout", election_range_ms, warnings)?;
    Ok(Timing { heartbeat, election: election_ms.map(Duration::from_millis), ..default })
}

fn log_filter(flags: &mut Flags) -> Result<String> {
    let level = flags.take::<String>("log-level")?.map(|level| level.to_lowercase());
    let filter = match level.as_deref() {
        None | Some("info") => "info,openraft=error",
        Some("debug") => "info,trireme=debug,raft_node=debug,openraft=error",
        Some("warn") => "warn,openraft=error",
        Some("error" | "panic" | "fatal") => "error",
        Some(other) => bail!("--log-level must be debug, info, warn or error, not {other:?}"),
    };
    Ok(filter.to_owned())
}

fn api_settings(
    flags: &mut Flags,
    peer_scheme: &'static str,
    warnings: &mut Vec<String>,
) -> Result<Settings> {
    let default = Settings::default();
    let checks_reconfig = flags.take_bool("strict-reconfig-check")? != Some(false);
    let streams_max = flags.take("max-concurrent-streams")?.filter(|count| *count > 0);
    let request_bytes_max =
        take_clamped(flags, "max-request-bytes", 0..=REQUEST_BYTES_MAX, warnings)?;
    let txn_ops_max = flags.take("max-txn-ops")?;
    let quota_bytes = flags.take::<i64>("quota-backend-bytes")?.filter(|bytes| *bytes > 0);
    let token_ttl_s = flags.take("auth-token-ttl")?.filter(|ttl_s| *ttl_s > 0);
    // As in etcd, a cost that bcrypt does not have means the default.
    let bcrypt_cost = flags.take("bcrypt-cost")?.filter(|cost| (4..=31).contains(cost));

    let mut settings = Settings {
        peer_scheme,
        checks_reconfig,
        streams_max: streams_max.unwrap_or(default.streams_max),
        request_bytes_max: request_bytes_max
            .map_or(default.request_bytes_max, |bytes| bytes as usize),
        txn_ops_max: txn_ops_max.unwrap_or(default.txn_ops_max),
        quota_bytes: quota_bytes.map(i64::cast_unsigned),
        token_ttl: Duration::from_secs(token_ttl_s.unwrap_or(TOKEN_TTL_S)),
        bcrypt_cost: bcrypt_cost.unwrap_or(default.bcrypt_cost),
        has_gateway: flags.take_bool("enable-grpc-gateway")? != Some(false),
        times_calls: flags.take::<String>("metrics")?.is_some_and(|detail| detail == "extensive"),
        ..default
    };

    if let Some(text) = flags.take::<String>("watch-progress-notify-interval")? {
        let interval = api_duration::flag::duration(&text)
            .map_err(|why| anyhow!("--watch-progress-notify-interval: {why}"))?;
        if !interval.is_zero() {
            settings.progress_interval = interval.max(PROGRESS_INTERVAL_MIN);
        }
    }
    if let Some(value) = flags.take::<String>("auth-token")? {
        jwt::configure(&value, &mut settings).context("--auth-token")?;
    }
    Ok(settings)
}

/// The compaction by age, and the number of revisions to keep.
fn compaction(flags: &mut Flags, warnings: &mut Vec<String>) -> Result<(Compaction, Option<u64>)> {
    let retention: String =
        flags.take("auto-compaction-retention")?.unwrap_or_else(|| "0".to_owned());
    let by_age = |keep: Duration| Compaction { every: keep.min(COMPACTION_INTERVAL_MAX), keep };

    match flags.take::<String>("auto-compaction-mode")?.as_deref() {
        None | Some("periodic") => {
            let unit = if retention.parse::<u64>().is_ok() { "h" } else { "" };
            let keep = api_duration::flag::duration(&(retention + unit))
                .map_err(|why| anyhow!("--auto-compaction-retention: {why}"))?;
            Ok((by_age(keep), None))
        }
        // etcd takes a duration's nanoseconds for the number of revisions.
        Some("revision")
            if retention.parse::<u64>().is_err()
                && api_duration::flag::duration(&retention).is_ok() =>
        {
            warnings.push(format!(
                "--auto-compaction-retention={retention} is no number of revisions: nothing is compacted"
            ));
            Ok((by_age(Duration::ZERO), None))
        }
        Some("revision") => {
            let revisions: u64 = retention
                .parse()
                .context("--auto-compaction-retention must be a number of revisions")?;
            Ok((by_age(Duration::ZERO), (revisions > 0).then_some(revisions)))
        }
        Some(other) => bail!("--auto-compaction-mode must be periodic or revision, not {other:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_empty_store_starts_beside_etcds_data() {
        let image = std::env::temp_dir().join(format!("etcd-image-{}", std::process::id()));
        let check = |data_dir: &Path| check_not_misplaced(data_dir, &image);
        check(Path::new("default.etcd")).unwrap();

        std::fs::create_dir_all(image.join("default.etcd/member")).unwrap();
        let error = check(Path::new("default.etcd")).unwrap_err().to_string();
        assert!(error.contains("working_dir"), "{error}");
        check(Path::new("other.etcd")).unwrap();
        check(&image.join("default.etcd")).unwrap();
        check(&image.join("new/default.etcd")).unwrap();
        std::fs::remove_dir_all(image).unwrap();
    }

    #[test]
    fn settings_that_etcd_accepts_get_a_warning() {
        let line = "--enable-v2 --max-request-bytes=104857600 --heartbeat-interval=2000 --election-timeout=20000 \
            --auto-compaction-mode=revision --auto-compaction-retention=5m";
        let flags = Flags::parse(&line.split(' ').map(Into::into).collect::<Vec<_>>()).unwrap();
        let mut warnings = Vec::new();
        let config = Config::read(flags, &mut warnings).unwrap();
        assert_eq!(config.api.request_bytes_max, 32 << 20);
        assert_eq!(config.timing.heartbeat, Duration::from_secs(1));
        assert_eq!(config.kept_revisions, None);
        assert_eq!(warnings.len(), 4, "{warnings:?}");
    }
}
