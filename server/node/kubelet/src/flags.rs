//! The settings of a node, and the folders that follow from them.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use api_types::core::{Taint, TaintEffect};
use api_types::quantity::Quantity;
use api_types::typed;
use server_pod_planner::policy::eviction::Threshold;

/// Sockets and state of the agent's own containerd. Short, as paths of sockets must be, and empty after a boot.
pub const RUN_DIR: &str = "/run/trireme";

/// The flags of a node with real containers.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "kubelet")]
pub struct Flags {
    /// Folder of volumes, images and plugins' sockets. CSI drivers expect the default.
    #[arg(long, default_value = "/var/lib/kubelet", value_parser = absolute)]
    pub root_dir: PathBuf,
    /// Folder of containers' logs. The folder `containers` beside it has a link to each, for log collectors.
    #[arg(long, default_value = "/var/log/pods", value_parser = absolute)]
    pub pod_logs_dir: PathBuf,
    /// Socket of a CRI runtime to use. [default: the agent runs a containerd of its own]
    #[arg(long, value_name = "SOCKET")]
    pub container_runtime_endpoint: Option<String>,
    /// A CredentialProviderConfig, or a folder of them: programs that give logins for registries.
    #[arg(long, value_name = "PATH", requires = "image_credential_provider_bin_dir")]
    pub image_credential_provider_config: Option<PathBuf>,
    /// Folder of the programs of credential providers.
    #[arg(long, value_name = "FOLDER")]
    pub image_credential_provider_bin_dir: Option<PathBuf>,
    /// Port of the node's HTTPS API: logs, exec, statistics.
    #[arg(long, default_value_t = 10250)]
    pub kubelet_port: u16,
    /// The cgroup that holds all pods.
    #[arg(long, default_value = "/kubepods", value_parser = cgroup)]
    pub cgroup_root: String,
    /// Folder of manifests of static pods.
    #[arg(long, value_name = "FOLDER")]
    pub pod_manifest_path: Option<PathBuf>,
    /// The most pods that the node runs.
    #[arg(long, default_value_t = 110)]
    pub max_pods: u32,
    /// Resources that pods do not get: cpu=500m,memory=1Gi.
    #[arg(long, value_delimiter = ',', value_parser = reservation)]
    pub system_reserved: Vec<(String, Quantity)>,
    /// Pods are evicted while one of these holds.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "memory.available<100Mi,nodefs.available<5%,nodefs.inodesFree<5%,pid.available<2%"
    )]
    pub eviction_hard: Vec<Threshold>,
    /// How long the node still reports a pressure after it has ended: 5m, or seconds.
    #[arg(long, default_value_t = 300, value_name = "TIME", value_parser = api_duration::flag::seconds::<u32>)]
    pub eviction_pressure_transition_seconds: u32,
    /// Unused images are removed when their disk is fuller than this, in percent.
    #[arg(long, default_value_t = 85, value_parser = clap::value_parser!(u8).range(..=100))]
    pub image_gc_high_threshold: u8,
    /// A container's log is rotated at this size.
    #[arg(long, default_value = "10Mi", value_parser = quantity)]
    pub container_log_max_size: Quantity,
    /// How long pods get to end when the machine shuts down: 30s, or seconds.
    #[arg(long, default_value_t = 30, value_name = "TIME", value_parser = api_duration::flag::seconds::<u32>)]
    pub shutdown_grace_seconds: u32,
    /// Labels of a new node: key=value.
    #[arg(long, value_delimiter = ',', value_parser = pair)]
    pub node_labels: Vec<(String, String)>,
    /// Taints of a new node: key=value:NoSchedule.
    #[arg(long, value_delimiter = ',', value_parser = taint)]
    pub register_with_taints: Vec<Taint>,
    /// Sysctls that pods may set beside the safe ones: names, or prefixes with *.
    #[arg(long, value_delimiter = ',')]
    pub allowed_unsafe_sysctls: Vec<String>,
    /// The cluster's DNS domain.
    #[arg(long, default_value = "cluster.local")]
    pub cluster_domain: String,
    /// The machine's resolver configuration.
    #[arg(long, default_value = "/etc/resolv.conf")]
    pub resolv_conf: PathBuf,
    /// With `external`, a cloud controller manager initializes the node and sets its addresses.
    #[arg(long, value_parser = ["external"])]
    pub cloud_provider: Option<String>,
}

impl Flags {
    /// Where the runtime looks for CNI configurations, and for plugins.
    pub fn cni_dirs(&self) -> (PathBuf, PathBuf) {
        match self.container_runtime_endpoint {
            Some(_) => ("/etc/cni/net.d".into(), "/opt/cni/bin".into()),
            None => (self.root_dir.join("cni/net.d"), self.root_dir.join("cni/bin")),
        }
    }

    pub(crate) fn runtime_socket(&self) -> PathBuf {
        match &self.container_runtime_endpoint {
            Some(endpoint) => endpoint.trim_start_matches("unix://").into(),
            None => Path::new(RUN_DIR).join("containerd.sock"),
        }
    }

    pub(crate) fn pods_dir(&self) -> PathBuf {
        self.root_dir.join("pods")
    }

    pub(crate) fn log_links_dir(&self) -> PathBuf {
        self.pod_logs_dir.with_file_name("containers")
    }

    pub(crate) fn local_volumes_dir(&self) -> PathBuf {
        self.root_dir.join("local-volumes")
    }

    pub(crate) fn registry_dir(&self) -> PathBuf {
        self.root_dir.join("plugins_registry")
    }

    /// Makes the folders, closed to other users: they hold Secrets and world-writable volumes.
    pub(crate) fn make_folders(&self) -> Result<()> {
        let plugins = self.root_dir.join("plugins");
        for folder in
            [self.pods_dir(), self.local_volumes_dir(), self.registry_dir(), plugins, self.pod_logs_dir.clone()]
        {
            DirBuilder::new()
                .recursive(true)
                .mode(0o750)
                .create(&folder)
                .with_context(|| format!("making {}", folder.display()))?;
        }
        Ok(())
    }
}

fn absolute(text: &str) -> std::io::Result<PathBuf> {
    std::path::absolute(text)
}

fn cgroup(text: &str) -> Result<String, &'static str> {
    let valid = text.strip_prefix('/').is_some_and(|path| path.split('/').all(|part| !matches!(part, "" | "." | "..")));
    valid.then(|| text.to_owned()).ok_or("expected a cgroup below the root, such as /kubepods")
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or("expected key=value")
}

fn quantity(text: &str) -> Result<Quantity, &'static str> {
    Quantity::parse(text).filter(|amount| amount.sign().is_ge()).ok_or("expected a quantity, such as 500m or 1Gi")
}

fn reservation(text: &str) -> Result<(String, Quantity), &'static str> {
    let (resource, amount) = pair(text)?;
    if !matches!(resource.as_str(), "cpu" | "memory" | "ephemeral-storage") {
        return Err("expected cpu, memory or ephemeral-storage");
    }
    Ok((resource, quantity(&amount)?))
}

fn taint(text: &str) -> Result<Taint, &'static str> {
    let Some((rest, Some(effect))) = text.rsplit_once(':').map(|(rest, effect)| (rest, TaintEffect::parse(effect)))
    else {
        return Err("expected key[=value]:NoSchedule, PreferNoSchedule or NoExecute");
    };
    let (key, value) = rest.split_once('=').unwrap_or((rest, ""));
    Ok(typed!(Taint { key, value, effect }))
}
