//! The preflight checks of an installation. They run before anything is changed, and report all
//! problems at once.

use std::net::{IpAddr, Ipv4Addr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use api_kinds::networking::cidr::{DEFAULT_POD_RANGE, DEFAULT_SERVICE_RANGE, IpNet};
use clap::{Args as _, FromArgMatches};
use trireme_process::config_errors::ConfigErrors;

use crate::args::{Args, JoinToken};
use crate::layout::{
    API_PORT, Installation, NODE_SETTINGS, PEER_PORT, SERVER_SETTINGS, SharedSettings,
};
use crate::settings::grouped;
use crate::settings_file::check_settings;
use crate::steps::require_root;
use crate::{master, node_identity, runtime, settings};

/// The beginning of 2026. A certificate that is issued under an earlier clock has expired once the
/// clock is set.
const CLOCK_MIN_S: i64 = 1_767_225_600;
/// Room for the binary, the log and a few images.
const FREE_BYTES_MIN: u64 = 1 << 30;
pub const KUBELET_PORT: u16 = 10250;

/// The installation to make, or to go on with. A master that `changes_cluster` gets a new one.
pub async fn check(args: &Args, changes_cluster: bool) -> Result<Installation> {
    require_root()?;
    let earlier = Installation::read()?;
    if earlier.is_none()
        && let Some(file) =
            [SERVER_SETTINGS, NODE_SETTINGS].into_iter().find(|file| Path::new(file).exists())
    {
        bail!("{file} belongs to a manual installation, which is left unchanged");
    }

    let mut errors = ConfigErrors::default();
    if !Path::new("/run/systemd/system").exists() {
        errors.push(
            "systemd does not run here: start `trireme server` and `trireme agent` in another way",
        );
    }

    if !changes_cluster && let Some(earlier) = earlier.clone().filter(Installation::is_established)
    {
        check_agreement(args, &earlier, &mut errors);
        if earlier.is_node && args.runtime_dir.is_some() {
            errors.collect(runtime::check(args, &earlier));
        }
        return errors.into_result().map(|()| earlier);
    }

    let Some(mut installation) = errors.collect(choose(args)) else {
        return errors.into_result().and(Err(anyhow::anyhow!("no installation was chosen")));
    };
    check_choices(args, &installation, &mut errors).await;
    if !changes_cluster
        && earlier.as_ref().is_some_and(|earlier| earlier.is_master != installation.is_master)
        && Path::new(NODE_SETTINGS).exists()
    {
        errors.push(
            "this machine has begun to join as a node: give --join and a token for nodes again",
        );
    }

    let is_own = |directory: &PathBuf| {
        earlier.as_ref().is_some_and(|earlier| {
            earlier.directories().contains(directory) && !earlier.kept.contains(directory)
        })
    };
    // The volumes that `uninstall` has left do not make their parent another program's.
    let volumes = installation.volumes_dir();
    installation.kept = installation
        .directories()
        .into_iter()
        .filter(|directory| content(directory).any(|path| path != volumes) && !is_own(directory))
        .collect();

    check_machine(args, &installation, earlier.is_none(), &mut errors).await;
    installation.packages = earlier.map(|earlier| earlier.packages).unwrap_or_default();
    errors.into_result().map(|()| installation)
}

/// The address of a new installation.
pub fn choose_address(args: &Args) -> Result<IpAddr> {
    let address = args.address.or_else(|| trireme_kubelet::default_address(&args.join));
    match (address, &local_addresses()[..]) {
        (Some(address), _) | (None, &[address]) => Ok(address),
        (None, found) => bail!("there is no default route: set --address to one of {found:?}"),
    }
}

fn choose(args: &Args) -> Result<Installation> {
    ensure!(
        args.join.is_empty() || args.token.is_some(),
        "--join needs --token: create one with `trireme cluster add` or `add-node`"
    );
    let address = choose_address(args)?;
    let is_master = !matches!(args.token, Some(JoinToken::Node(_)));
    ensure!(
        is_master || !args.no_node,
        "--no-node needs the token of a master, and this one is for nodes"
    );

    Ok(Installation {
        name: args.name.clone().unwrap_or_else(trireme_kubelet::hostname),
        address,
        is_master,
        is_node: !args.no_node,
        join: args.join.clone(),
        shared: shared(args),
        server_settings: grouped(&args.server_settings),
        node_settings: grouped(&args.node_settings),
        kubelet_kubeconfig: None,
        packages: Vec::new(),
        kept: Vec::new(),
        has_left: false,
        saved_recovery_key: None,
        is_complete: false,
    })
}

fn shared(args: &Args) -> SharedSettings {
    let texts = |ranges: &[IpNet]| ranges.iter().map(IpNet::to_string).collect();
    SharedSettings {
        virtual_address: args.virtual_address,
        names: args.names.clone(),
        cluster_cidr: texts(&args.cluster_cidr),
        service_cluster_ip_range: texts(&args.service_cluster_ip_range),
    }
}

/// This machine's addresses, without loopback and IPv6 link-local ones.
fn local_addresses() -> Vec<IpAddr> {
    let all = nix::ifaddrs::getifaddrs().into_iter().flatten().filter_map(|link| {
        let address = link.address?;
        if let Some(v4) = address.as_sockaddr_in() {
            return Some(IpAddr::from(v4.ip()));
        }
        let v6 = address.as_sockaddr_in6()?.ip();
        (!v6.is_unicast_link_local()).then_some(v6.into())
    });
    all.filter(|address| !address.is_loopback()).collect()
}

/// Refuses the flags that cannot change on an installed machine. A flag that is left out agrees
/// with everything.
fn check_agreement(args: &Args, earlier: &Installation, errors: &mut ConfigErrors) {
    let given = shared(args);
    let differs = |given: &[String], known: &[String]| !given.is_empty() && given != known;
    let conflicts = [
        ("--name", args.name.as_ref().is_some_and(|name| *name != earlier.name)),
        ("--no-node", args.no_node && earlier.is_node),
        (
            "the role of --token",
            args.token
                .as_ref()
                .is_some_and(|token| matches!(token, JoinToken::Master(_)) != earlier.is_master),
        ),
        (
            "--virtual-address",
            given.virtual_address.is_some()
                && given.virtual_address != earlier.shared.virtual_address,
        ),
        ("--cluster-cidr", differs(&given.cluster_cidr, &earlier.shared.cluster_cidr)),
        (
            "--service-cluster-ip-range",
            differs(&given.service_cluster_ip_range, &earlier.shared.service_cluster_ip_range),
        ),
        ("--replace-kubelet", args.replace_kubelet && earlier.kubelet_kubeconfig.is_none()),
    ];

    for (flag, _) in conflicts.into_iter().filter(|(_, is_conflict)| *is_conflict) {
        errors.push(format!(
            "{flag} differs from this machine's installation, and this command cannot change it"
        ));
    }
}

async fn check_choices(args: &Args, installation: &Installation, errors: &mut ConfigErrors) {
    let Installation { name, address, server_settings, node_settings, .. } = installation;
    if name == "localhost" || !api_kinds::names::dns1123_subdomain(name).is_empty() {
        errors.push(format!(
            "{name:?} is not a valid node name: set --name, using lowercase letters, digits, '-' and '.'"
        ));
    }
    if address.is_unspecified() || UdpSocket::bind((*address, 0)).is_err() {
        errors.push(format!("--address {address} is not this machine's"));
    }

    for key in server_settings.keys().chain(node_settings.keys()) {
        if settings::FIXED.contains(&key.as_str()) {
            errors.push(format!(
                "the setting {key} is derived from other flags of `trireme install`, and cannot be set"
            ));
        }
    }
    if installation.is_master {
        let checked = check_settings("server", &settings::of_master(installation, "new"), errors);
        errors.collect(checked);
    }
    if installation.is_node {
        let checked = check_settings("agent", &settings::of_node(installation, None), errors);
        errors.collect(checked);
    }

    if let Some(address) = args.virtual_address
        && let Err(error) = trireme_node_network::virtual_address::check_unused(address).await
    {
        let advice = if args.restore.is_given() {
            ". A restore takes another --virtual-address, or --unset virtual-address"
        } else {
            ""
        };
        errors.push(format!("{error:#}{advice}"));
    }

    match &args.token {
        Some(JoinToken::Master(token)) => _ = errors.collect(token.authority(&args.join).await),
        Some(JoinToken::Node(token)) => {
            _ = errors.collect(node_identity::check_token(args, name, token).await)
        }
        None => {
            errors.collect(master::registries(args));
            check_outside_ranges(args, address, errors);
        }
    }
}

/// The machine's address must lie outside a new cluster's pod and Service ranges.
fn check_outside_ranges(args: &Args, address: &IpAddr, errors: &mut ConfigErrors) {
    for (flag, chosen, default) in [
        ("--cluster-cidr", &args.cluster_cidr, DEFAULT_POD_RANGE),
        ("--service-cluster-ip-range", &args.service_cluster_ip_range, DEFAULT_SERVICE_RANGE),
    ] {
        let ranges = if chosen.is_empty() { &[default] } else { chosen.as_slice() };
        if let Some(range) = ranges.iter().find(|range| range.contains(address)) {
            errors.push(format!(
                "this machine's address {address} is in {range}: choose another {flag}"
            ));
        }
    }
}

pub fn has_content(directory: &Path) -> bool {
    content(directory).next().is_some()
}

/// The paths in a directory, without the file system's own.
pub fn content(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter(|entry| entry.file_name() != "lost+found").map(|entry| entry.path())
}

async fn check_machine(
    args: &Args,
    installation: &Installation,
    is_new: bool,
    errors: &mut ConfigErrors,
) {
    if trireme_process::clock::now_us() / 1_000_000 < CLOCK_MIN_S {
        errors.push("the clock is not set: timedatectl set-ntp true");
    }

    let mut ports = Vec::new();
    // Each with the subdirectory whose content shows that the directory is in use.
    let mut directories = Vec::new();
    if installation.is_master {
        ports.extend([API_PORT, PEER_PORT]);
        directories.push((installation.data_dir(), ""));
    }
    if installation.is_node {
        if !installation.node_settings.contains_key("kubelet-port") {
            ports.push(KUBELET_PORT);
        }
        directories.push((installation.root_dir(), "pods"));
        check_node_requirements(args, installation, errors).await;
    }

    for port in ports {
        if is_new && TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).is_err() {
            errors.push(format!(
                "port {port} is taken, perhaps by another Kubernetes: `ss -ltnp` shows by which process"
            ));
        }
    }

    for (directory, sign_of_use) in directories {
        if installation.kept.contains(&directory) && has_content(&directory.join(sign_of_use)) {
            errors.push(format!(
                "{} is not empty: move it away",
                directory.join(sign_of_use).display()
            ));
        }

        let disk = directory.ancestors().find_map(|path| rustix::fs::statvfs(path).ok());
        if !directory.is_absolute() || directory.components().count() < 3 {
            errors.push(format!(
                "{} must be an absolute path, in a directory of its own",
                directory.display()
            ));
        } else if disk.is_some_and(|disk| disk.f_bavail * disk.f_frsize < FREE_BYTES_MIN) {
            errors.push(format!("the disk of {} has less than 1 GiB free", directory.display()));
        }
    }
}

async fn check_node_requirements(
    args: &Args,
    installation: &Installation,
    errors: &mut ConfigErrors,
) {
    errors.collect(runtime::check(args, installation));
    // Minimal images lack this file, and the node would be ready all the same.
    if !Path::new("/etc/hosts").exists() {
        errors.push(
            "containerd starts no pod without /etc/hosts: echo '127.0.0.1 localhost' >/etc/hosts",
        );
    }

    let keys = ["root-dir", "container-runtime-endpoint"];
    let given = keys.into_iter().filter_map(|key| {
        Some(format!("--{key}={}", installation.node_settings.get(key)?.last()?))
    });
    let parser =
        trireme_kubelet::Flags::augment_args(clap::Command::new("agent").no_binary_name(true));
    if let Ok(matches) = parser.try_get_matches_from(given)
        && let Ok(flags) = trireme_kubelet::Flags::from_arg_matches(&matches)
    {
        for problem in trireme_kubelet::machine_problems(&flags).await {
            errors.push(problem);
        }
    }
}
