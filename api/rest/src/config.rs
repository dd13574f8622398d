//! Configuration of the API.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use api_kinds::Kind;
use api_kinds::features::{FeatureGates, RuntimeConfig};
use api_kinds::networking::cidr::IpNet;
use raft_state::Keyring;

use crate::access::AccessOptions;
use crate::admission::settings::AdmissionSettings;
use crate::dialer::{Dialer, NoNetwork};
use crate::token::{Issuer, TokenKeys};

/// The version of Kubernetes that this server reports.
pub fn git_version() -> String {
    format!("{}+trireme-{}", api_types::version::reported(), env!("CARGO_PKG_VERSION"))
}

/// What is kept of the past of objects.
#[derive(Clone, Debug)]
pub struct HistoryOptions {
    /// How long changes are kept.
    pub keep: Duration,
    /// The size of all changes, before compression.
    pub budget_bytes: u64,
    /// The resources that are left out, as `plural` or `plural.group`.
    pub excluded: Vec<String>,
}

impl Default for HistoryOptions {
    fn default() -> Self {
        // A new master is sent all of it with its first snapshot.
        let budget_bytes = 2 << 30;
        Self {
            keep: Duration::from_hours(7 * 24),
            budget_bytes,
            excluded: vec!["leases.coordination.k8s.io".to_owned()],
        }
    }
}

impl HistoryOptions {
    /// Whether anything is kept.
    pub fn is_on(&self) -> bool {
        !self.keep.is_zero() && self.budget_bytes > 0
    }

    /// Whether `plural` or `plural.group` names a built-in resource, or can name a custom one.
    pub fn is_resource(name: &str) -> bool {
        let (plural, group) = name.split_once('.').unwrap_or((name, ""));
        let is_plain =
            name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.'));
        api_kinds::registry::by_plural(group, plural).is_some()
            || (is_plain && !plural.is_empty() && group.contains('.'))
    }
}

/// Configuration. Time and randomness are functions, so that a simulation can replace them.
#[derive(Clone)]
pub struct Config {
    /// Encrypts Secrets, and other configured resources.
    pub keyring: Arc<dyn Keyring>,
    /// Whether the KMS plugin works; `None` without one.
    pub is_kms_healthy: Arc<dyn Fn() -> Option<bool> + Send + Sync>,
    /// Signs tokens of ServiceAccounts.
    pub tokens: Arc<dyn TokenKeys>,
    /// Issuer and audiences of these tokens.
    pub issuer: Issuer,
    /// Authentication, authorization, audit and flow control.
    pub access: AccessOptions,
    /// Gives the cluster's CAs, PEM. They change in a rotation.
    pub ca_pem: Arc<dyn Fn() -> String + Send + Sync>,
    pub gates: FeatureGates,
    /// The built-in versions and resources that clients are served. Controllers in process reach
    /// all of them.
    pub runtime_config: RuntimeConfig,
    /// The admission plugins that are enabled.
    pub admission: api_admission::Chain,
    /// The settings from the admission configuration file.
    pub admission_settings: Arc<AdmissionSettings>,
    /// What is kept of the past of objects.
    pub history: HistoryOptions,
    /// Reaches webhooks, aggregated APIs, kubelets and pods.
    pub dialer: Arc<dyn Dialer>,
    /// Microseconds since the epoch.
    pub now_us: fn() -> i64,
    pub random: fn() -> u128,
    /// The ranges of Services' addresses, one for each family; empty for those that the cluster
    /// has.
    pub service_ranges: Vec<IpNet>,
    /// The ranges of pods' addresses, in the same form.
    pub pod_ranges: Vec<IpNet>,
    /// Ports on nodes, first and last.
    pub node_ports: (u16, u16),
    /// The memory of requests, which the other APIs of this process share.
    pub memory: Arc<api_memory::Pool>,
    /// The longest time that a request may take.
    pub request_timeout: Duration,
    /// Whether a controller creates the account `default`. Then the API is not ready before it
    /// exists.
    pub awaits_default_account: bool,
    /// Whether the leader type-checks ValidatingAdmissionPolicies and writes their status.
    pub writes_policy_status: bool,
    /// Whether an apply fails, as in kube-apiserver, when the version of one of a custom object's
    /// managers lacks a field of the object. Tests of operators need to see that; a cluster is
    /// better off without it.
    pub applies_need_declared_fields: bool,
}

impl Config {
    /// The default configuration, with these keys and this CA.
    pub fn new(keyring: Arc<dyn Keyring>, tokens: Arc<dyn TokenKeys>, ca_pem: String) -> Self {
        Self {
            keyring,
            is_kms_healthy: Arc::new(|| None),
            tokens,
            issuer: Issuer::default(),
            access: AccessOptions::default(),
            ca_pem: Arc::new(move || ca_pem.clone()),
            gates: FeatureGates::default(),
            runtime_config: RuntimeConfig::default(),
            admission: api_admission::Chain::default(),
            admission_settings: Arc::default(),
            history: HistoryOptions::default(),
            dialer: Arc::new(NoNetwork),
            now_us: || {
                let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
                i64::try_from(elapsed.as_micros()).unwrap_or(i64::MAX)
            },
            random: rand::random,
            service_ranges: Vec::new(),
            pod_ranges: Vec::new(),
            node_ports: (30_000, 32_767),
            memory: Arc::default(),
            request_timeout: Duration::from_secs(60),
            awaits_default_account: true,
            writes_policy_status: true,
            applies_need_declared_fields: false,
        }
    }

    /// Whether clients are served a built-in kind.
    pub(crate) fn serves(&self, kind: &Kind) -> bool {
        self.runtime_config.serves(kind, &self.gates)
    }

    /// The random suffix of a generated name, of Kubernetes' alphabet.
    pub fn suffix(&self) -> String {
        const ALPHABET: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
        let mut bits = (self.random)();
        (0..5)
            .map(|_| {
                let letter = ALPHABET[(bits % ALPHABET.len() as u128) as usize];
                bits /= ALPHABET.len() as u128;
                char::from(letter)
            })
            .collect()
    }

    /// A fresh uid.
    pub fn uid(&self) -> String {
        uuid::Builder::from_random_bytes((self.random)().to_be_bytes()).into_uuid().to_string()
    }
}
