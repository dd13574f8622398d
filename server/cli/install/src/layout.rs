//! The paths of an installation on a machine, and the record of its choices.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

/// The program that the units run.
pub const BINARY: &str = "/usr/local/bin/trireme";
/// A link to the binary, by which it is `kubectl trireme`.
pub const KUBECTL_PLUGIN: &str = "/usr/local/bin/kubectl-trireme";
/// The runtime of `--runtime-dir`, and the binary from before an upgrade.
pub const LIB: &str = "/usr/local/lib/trireme";
/// Settings, certificates and manifests.
pub const ETC: &str = "/etc/trireme";
/// A master's certificates and keys.
pub const TLS: &str = "/etc/trireme/tls";
pub const MANIFESTS: &str = "/etc/trireme/manifests";
/// Holds the [`Installation`].
pub const RECORD: &str = "/etc/trireme/installation.json";
/// The master's configuration file.
pub const SERVER_SETTINGS: &str = "/etc/trireme/server.yaml";
pub const NODE_SETTINGS: &str = "/etc/trireme/node.yaml";
/// On the first master, and readable by root alone.
pub const UPGRADE_KEY: &str = "/etc/trireme/upgrade.key";
pub const STATE: &str = "/var/lib/trireme";
pub const BACKUPS: &str = "/var/backups/trireme";
/// Where `uninstall` leaves recovery keys, for root alone.
pub const RECOVERY_KEYS: &str = "/var/lib/trireme-recovery";
/// A link to the administrator's kubeconfig, where root has none.
pub const ROOT_KUBECONFIG: &str = "/root/.kube/config";
/// The master's user and group.
pub const USER: &str = "trireme";
pub const API_PORT: u16 = 6443;
pub const PEER_PORT: u16 = 2380;

/// Settings as in a configuration file: the values of each key.
pub type Settings = BTreeMap<String, Vec<String>>;

/// The settings that are the same on all masters. A joining master reads them from the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SharedSettings {
    pub virtual_address: Option<Ipv4Addr>,
    pub names: Vec<String>,
    pub cluster_cidr: Vec<String>,
    pub service_cluster_ip_range: Vec<String>,
}

/// The choices of an installation. It holds no secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Installation {
    /// The name of both the master and the node.
    pub name: String,
    pub address: IpAddr,
    pub is_master: bool,
    pub is_node: bool,
    /// API addresses by which it has joined; none on a cluster's first master.
    pub(crate) join: Vec<String>,
    pub(crate) shared: SharedSettings,
    pub(crate) server_settings: Settings,
    pub(crate) node_settings: Settings,
    /// The kubeconfig of the kubelet that the node has replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) kubelet_kubeconfig: Option<PathBuf>,
    /// The packages that were installed for the node.
    pub(crate) packages: Vec<String>,
    /// Directories that had content before, which `uninstall` leaves.
    pub(crate) kept: Vec<PathBuf>,
    /// Whether `uninstall` has taken the master out of its cluster.
    pub(crate) has_left: bool,
    /// The file in which `uninstall` has saved the recovery key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) saved_recovery_key: Option<PathBuf>,
    /// Whether it has served once.
    pub(crate) is_complete: bool,
}

impl Installation {
    /// Reads this machine's installation, if it has one.
    pub fn read() -> Result<Option<Self>> {
        match std::fs::read(RECORD) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            text => Ok(Some(api_json::from_slice(&text.context(RECORD)?).context(RECORD)?)),
        }
    }

    /// Whether a cluster knows this machine's name and role, so that a further run cannot choose
    /// them again.
    pub(crate) fn is_established(&self) -> bool {
        self.is_complete
            || self.kubelet_kubeconfig.is_some()
            || PathBuf::from(TLS).join("peer.crt").exists()
    }

    pub(crate) fn describe(&self) -> String {
        let role = match (self.is_master, self.is_node) {
            (true, true) => "a master and a node",
            (true, false) => "a master",
            (false, _) => "a node",
        };
        format!("{} at {} is {role}.", self.name, self.address)
    }

    /// The address of this machine's own API.
    pub fn api(&self) -> SocketAddr {
        SocketAddr::new(self.address, API_PORT)
    }

    /// The API at the cluster's virtual address, if it has one.
    pub fn virtual_api(&self) -> Option<SocketAddr> {
        Some((self.shared.virtual_address?, API_PORT).into())
    }

    /// The master's log and state.
    pub fn data_dir(&self) -> PathBuf {
        path(&self.server_settings, "data-dir", STATE)
    }

    /// Where the master records the other members.
    pub(crate) fn member_list_dir(&self) -> PathBuf {
        path(&self.server_settings, "member-list-dir", TLS)
    }

    /// The node's images and volumes.
    pub fn root_dir(&self) -> PathBuf {
        path(&self.node_settings, "root-dir", "/var/lib/kubelet")
    }

    /// The node's local volumes.
    pub fn volumes_dir(&self) -> PathBuf {
        self.root_dir().join("local-volumes")
    }

    /// The node's certificates. A replaced kubelet keeps its own.
    pub fn node_tls_dir(&self) -> PathBuf {
        self.root_dir().join(if self.kubelet_kubeconfig.is_some() { "trireme-pki" } else { "pki" })
    }

    /// The directories that the installation writes data to.
    pub(crate) fn directories(&self) -> Vec<PathBuf> {
        let mut directories = Vec::new();
        if self.is_node {
            let logs = path(&self.node_settings, "pod-logs-dir", "/var/log/pods");
            directories.extend([logs.with_file_name("containers"), logs, self.root_dir()]);
        }
        if self.is_master {
            directories.extend([self.data_dir(), STATE.into(), BACKUPS.into()]);
        }
        directories
    }
}

fn path(settings: &Settings, key: &str, default: &str) -> PathBuf {
    settings.get(key).and_then(|values| values.last()).map_or(default, String::as_str).into()
}
