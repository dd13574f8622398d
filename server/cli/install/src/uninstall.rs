//! `trireme uninstall`: the machine leaves its cluster, and all that `trireme install` has made is
//! removed, except backups, volumes and the recovery key.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use api_json::json;
use api_schema::yaml::{self, PlainScalars};
use futures::future::LocalBoxFuture;
use trireme_pki::kubeconfig;
use trireme_process::clock::now_us;
use trireme_process::confirmation::Confirmation;
use trireme_process::say;

use crate::layout::{
    BACKUPS, BINARY, ETC, Installation, KUBECTL_PLUGIN, LIB, NODE_SETTINGS, RECORD, RECOVERY_KEYS,
    ROOT_KUBECONFIG, SERVER_SETTINGS, TLS, UPGRADE_KEY, USER,
};
use crate::steps::{Steps, output, own_program, require_root};
use crate::{master, preflight, runtime, units};

/// The other masters' addresses, for a repeated run: this master exits when it has left.
const OTHER_MASTERS: &str = "/etc/trireme/.leaving";

/// `trireme uninstall`
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Keep objects, volumes, certificates, settings and membership for a later `trireme install`.
    /// Backups always stay.
    #[arg(long)]
    keep_data: bool,
    /// Delete the node's local volumes too.
    #[arg(long, conflicts_with = "keep_data")]
    delete_volumes: bool,
    /// Keep no copy of the recovery key. Without one, the backups' Secrets and CA are lost.
    #[arg(long, conflicts_with = "keep_data")]
    delete_recovery_key: bool,
    /// Continue even if the master cannot leave its cluster, or containers cannot be removed.
    #[arg(long)]
    force: bool,
    /// Print the steps, but change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// Runs `trireme uninstall`.
pub fn run(args: Args) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        require_root()?;
        let mut installation = Installation::read()?
            .context("`trireme install` has installed nothing on this machine")?;
        if !args.dry_run && !args.keep_data {
            args.confirmation.require(&describe_loss(&installation, &args))?;
        }
        let steps = Steps::new(args.dry_run);
        let recovery_key = read_recovery_key(&installation, &args)?;

        // Leaving comes first, because the cluster may refuse: without this master's data it could
        // lose its quorum.
        if installation.is_master
            && installation.is_complete
            && !installation.has_left
            && !args.keep_data
        {
            let advice = || {
                format!(
                    "this master is still a member (on another: trireme cluster remove {})",
                    installation.name
                )
            };
            tolerate_if_forced(&args, leave(&steps, &installation).await.with_context(advice))?;
            installation.has_left = true;
            steps.save(&installation)?;
        }

        if let Some(key) = recovery_key {
            installation.saved_recovery_key = Some(save_recovery_key(&steps, &key)?);
            steps.save(&installation)?;
        }

        stop_units(&steps, &args)?;
        match runtime::remove_packages(&steps, &installation) {
            Ok(()) => installation.packages.clear(),
            Err(error) => say!("The packages {} stay: {error:#}", installation.packages.join(", ")),
        }
        steps.save(&installation)?;

        let backups = backup_directories(&installation);
        // The next user with its id could read the backups.
        if installation.is_master
            && output(&["id", USER]).is_ok()
            && !args.keep_data
            && backups.is_empty()
        {
            steps.run(&["/usr/sbin/userdel", USER])?;
        }
        if args.delete_volumes {
            for volume in volumes(&installation) {
                remove(&steps, &volume)?;
            }
        }
        let kept_volumes = fs::canonicalize(installation.volumes_dir())
            .ok()
            .filter(|directory| installation.is_node && preflight::has_content(directory));
        let kept = Vec::from_iter(backups.iter().chain(&kept_volumes).cloned());
        for path in paths(&installation, args.keep_data) {
            remove_except(&steps, &path, &kept)?;
        }
        if !args.dry_run {
            // This removes the directory only if it is empty.
            let _ = Path::new(ROOT_KUBECONFIG).parent().map(fs::remove_dir);
        }
        steps.run(&["systemctl", "daemon-reload"])?;

        if let Some(directory) = kept_volumes
            && !(args.dry_run && args.delete_volumes)
        {
            say!("The volumes in {} stay.", directory.display());
        }
        print_what_stays(&installation, &backups, args.keep_data);
        Ok(())
    })
}

/// The recovery key, if it has yet to be saved. It is read first, while the KMS can be reached.
fn read_recovery_key(installation: &Installation, args: &Args) -> Result<Option<String>> {
    if args.keep_data
        || args.delete_recovery_key
        || installation.saved_recovery_key.is_some()
        || !Path::new(TLS).join("secrets.key").exists()
    {
        return Ok(None);
    }
    let key = output(&[&own_program(), "snapshot", "recovery-key"]).context(
        "nothing was changed, because the recovery key cannot be read (--delete-recovery-key goes on without it)",
    )?;
    Ok(Some(key))
}

/// Saves the key under a new name, beside those of earlier installations. Returns its path.
fn save_recovery_key(steps: &Steps, key: &str) -> Result<PathBuf> {
    let path = Path::new(RECOVERY_KEYS).join(format!("recovery-{}.key", now_us()));
    steps.write(&path, key.as_bytes(), 0o600)?;
    Ok(path)
}

/// The directories of the node's local volumes.
fn volumes(installation: &Installation) -> Vec<PathBuf> {
    let is_volume = |path: &PathBuf| {
        path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"pvc-"))
    };
    if !installation.is_node {
        return Vec::new();
    }
    preflight::content(&installation.volumes_dir()).filter(is_volume).collect()
}

/// With `--force`, prints the error of a step instead of returning it.
fn tolerate_if_forced(args: &Args, outcome: Result<()>) -> Result<()> {
    const STOPPED: &str = "stopped before any data was deleted (a join or a restore needs no uninstallation, and --keep-data deletes no data)";
    match outcome {
        Err(error) if args.force => {
            say!("{error:#}");
            Ok(())
        }
        other => other.context(STOPPED),
    }
}

/// Stops all units, and removes the node's pods.
fn stop_units(steps: &Steps, args: &Args) -> Result<()> {
    stop(steps, units::UPGRADE_TRIGGER)?;
    stop(steps, units::UPGRADE)?;

    stop(steps, units::NODE)?;
    if units::path(units::NODE).exists()
        && steps.begin("remove containers, mounts, cgroups, links and rules")
    {
        tolerate_if_forced(args, clean_up_node())?;
    }
    // The unit goes before the packages, so that a repeated run does not clean up without a
    // runtime.
    remove(steps, &units::path(units::NODE))?;

    stop(steps, units::MASTER)?;
    crate::kms::relay::remove_others(steps, &[])
}

fn print_what_stays(installation: &Installation, backups: &[PathBuf], keeps_data: bool) {
    for directory in backups {
        say!(
            "The backups in {} stay, and so does their owner, the user {USER}.",
            directory.display()
        );
    }
    if let Some(path) = &installation.saved_recovery_key {
        say!(
            "The recovery key stays in {}. It opens the backups and holds the CA's key: delete it before the machine changes hands.",
            path.display()
        );
    }
    if keeps_data {
        return;
    }

    if installation.kubelet_kubeconfig.is_some() {
        say!(
            "The node stays in its cluster. To give it back to the kubelet: systemctl enable --now kubelet"
        );
    } else if !installation.is_master && installation.is_complete {
        let Installation { name, address, .. } = installation;
        say!(
            "If `kubectl get node {name} -o wide` shows {address} and NotReady, run on a master: trireme cluster remove-node {name}"
        );
    }
}

/// What is about to be deleted and cannot be made again.
fn describe_loss(installation: &Installation, args: &Args) -> String {
    let mut losses = vec![
        (installation.data_dir(), "the cluster's objects, unless another master has them"),
        (ETC.into(), "settings and manifests"),
    ];
    if args.delete_recovery_key {
        losses.extend([
            (TLS.into(), "the CA, and the key that decrypts Secrets, also in backups"),
            (UPGRADE_KEY.into(), "the key for `trireme upgrade`, which other masters do not have"),
        ]);
    }
    let deleted = paths(installation, false);
    losses.retain(|(path, _)| {
        path.exists() && deleted.iter().any(|directory| path.starts_with(directory))
    });
    if args.delete_volumes {
        losses.extend(volumes(installation).into_iter().map(|path| (path, "a volume's data")));
    }

    let mut text =
        format!("This stops the pods of {}, and permanently deletes:\n", installation.name);
    for (path, what) in losses {
        text.push_str(&format!("  {}: {what}\n", path.display()));
    }
    text.push_str("--keep-data keeps all of these.");
    if installation.is_node && !args.delete_volumes {
        text.push_str(&format!("\nVolumes stay in {}.", installation.volumes_dir().display()));
    }
    if installation.is_master && args.delete_recovery_key {
        text.push_str("\nBackups stay. To restore them you need the output of `trireme snapshot recovery-key`.");
    } else if installation.is_master {
        text.push_str(&format!("\nBackups stay, and the recovery key goes to {RECOVERY_KEYS}."));
    }
    text
}

/// Removes all pods of the node's runtime, and what the agent has made of the machine's network.
pub(crate) fn clean_up_node() -> Result<()> {
    let path = runtime::search_path().or_else(|| std::env::var("PATH").ok()).unwrap_or_default();
    let path = format!("PATH={path}:/usr/sbin");
    let flag = format!("--config={NODE_SETTINGS}");
    output(&["env", &path, &own_program(), "agent", &flag, "--cleanup"]).map(drop)
}

fn stop(steps: &Steps, unit: &str) -> Result<()> {
    if units::path(unit).exists() {
        steps.run(&["systemctl", "disable", "--quiet", "--now", unit])
    } else {
        Ok(())
    }
}

/// Takes the master and its node out of the cluster, unless it is the last one.
async fn leave(steps: &Steps, installation: &Installation) -> Result<()> {
    let name = &installation.name;
    let access = master::access(vec![installation.api().to_string()])?;
    ensure!(
        trireme_agent::join::is_local(installation.address),
        "this machine does not have the address {}. If it is a clone, do not remove {name} from the cluster",
        installation.address
    );

    let mut others: Vec<String> =
        match api_kube::Client::new(access.clone())?.get("/trireme/masters").await {
            Ok(masters) => api_json::from_value(masters)?,
            Err(error) => api_json::from_slice(&fs::read(OTHER_MASTERS).map_err(|_| error)?)
                .context(OTHER_MASTERS)?,
        };
    others.retain(|master| !access.endpoints.contains(master));
    if others.is_empty() {
        return Ok(());
    }
    steps.write(Path::new(OTHER_MASTERS), &api_json::to_vec(&others)?, 0o600)?;

    if !steps.begin("leave the cluster") {
        return Ok(());
    }
    let cluster = master::cluster_client(master::access(others.clone())?)?;
    let members = cluster.cluster_status().await.context("leaving the cluster")?.members;
    if let Some(member) = members.iter().find(|member| member.name == *name) {
        ensure!(
            access.endpoints.contains(&member.api_address) || units::is_active(units::MASTER),
            "the member {name} is at {}. If that is another machine, do not remove it from the cluster",
            member.api_address
        );
        cluster.remove(name).await.context("leaving the cluster")?;
    }

    if installation.is_node && installation.kubelet_kubeconfig.is_none() {
        let users = vec![format!("system:node:{name}")];
        cluster.revoke(api_client::v1::RevokeRequest { users, serials: Vec::new() }).await?;
        let client = api_kube::Client::new(master::access(others)?)?;
        match client.delete(&format!("/api/v1/nodes/{name}"), &json!({})).await {
            Err(error) if error.code() != 404 => return Err(error).context("deleting the Node"),
            _ => {}
        }
    }
    Ok(())
}

/// The paths to remove. The record and the binary are last, so that a failed removal can be
/// repeated.
fn paths(installation: &Installation, keeps_data: bool) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> =
        [units::NODE, units::MASTER, units::UPGRADE, units::UPGRADE_TRIGGER]
            .iter()
            .flat_map(|unit| [units::path(unit), units::drop_ins(unit)])
            .collect();
    paths.push(trireme_upgrade::DIRECTORY.into());
    if fs::read_link(ROOT_KUBECONFIG).is_ok_and(|target| target == Path::new(kubeconfig::INSTALLED))
    {
        paths.push(ROOT_KUBECONFIG.into());
    }
    if fs::read_link(KUBECTL_PLUGIN).is_ok_and(|target| target == Path::new(BINARY)) {
        paths.push(KUBECTL_PLUGIN.into());
    }
    if installation.is_node {
        paths.push("/run/trireme".into());
    }

    if !keeps_data {
        if installation.is_node {
            paths.push(installation.node_tls_dir());
            // A replacement that has failed early has left the pods to the kubelet.
            let has_kubelet =
                installation.kubelet_kubeconfig.is_some() && units::is_active(units::KUBELET);
            if !has_kubelet {
                paths.push(installation.root_dir().join("pods"));
            }
            paths.push(installation.root_dir().join(trireme_agent::LINEAGE_FILE));
        }
        let directories = installation.directories().into_iter();
        paths.extend(directories.filter(|directory| !installation.kept.contains(directory)));
    }

    paths.push(LIB.into());
    if !keeps_data {
        paths.push(ETC.into());
    }
    paths.push(BINARY.into());
    paths
}

/// The real paths of the backup directories that have content. The administrator may have edited
/// the settings.
fn backup_directories(installation: &Installation) -> Vec<PathBuf> {
    let settings =
        fs::read(SERVER_SETTINGS).ok().and_then(|text| yaml::read(&text, PlainScalars::Text).ok());
    let configured = settings.as_ref().and_then(|settings| settings.value["backup-to"].as_str());
    let recorded =
        installation.server_settings.get("backup-to").into_iter().flatten().map(String::as_str);
    let mut all: Vec<PathBuf> =
        recorded.chain(configured).chain([BACKUPS]).flat_map(fs::canonicalize).collect();
    all.retain(|directory| preflight::has_content(directory));
    all.dedup();
    all
}

/// Removes a path, except for the `kept` directories, which may be within it.
fn remove_except(steps: &Steps, path: &Path, kept: &[PathBuf]) -> Result<()> {
    if path.is_symlink() {
        return remove(steps, path);
    }
    match fs::canonicalize(path) {
        Ok(real) if kept.contains(&real) => Ok(()),
        Ok(real) if kept.iter().any(|directory| directory.starts_with(&real)) => {
            if !steps.is_dry_run {
                unmount_within(&real, kept)?;
            }
            fs::read_dir(path)?.try_for_each(|entry| remove_except(steps, &entry?.path(), kept))
        }
        _ => remove(steps, path),
    }
}

/// Detaches the mounts within a real path, except those that hold a part of a `kept` directory.
fn unmount_within(directory: &Path, kept: &[PathBuf]) -> Result<()> {
    let mounts = fs::read_to_string("/proc/self/mounts")?;
    let points = mounts
        .lines()
        .rev()
        .filter_map(|line| Some(PathBuf::from(line.split(' ').nth(1)?.replace("\\040", " "))));
    for point in points.filter(|point| point.starts_with(directory) && point != directory) {
        if !kept.iter().any(|kept| kept.starts_with(&point) || point.starts_with(kept)) {
            let unmounted = rustix::mount::unmount(&point, rustix::mount::UnmountFlags::DETACH);
            unmounted.with_context(|| format!("unmounting {}", point.display()))?;
        }
    }
    Ok(())
}

/// Empties [`ETC`]. The files from which a killed command resumes go last: the installation's
/// record, and then the record of an unfinished take-over.
fn empty_etc() -> std::io::Result<()> {
    let mut entries = fs::read_dir(ETC)?.collect::<std::io::Result<Vec<_>>>()?;
    entries.sort_by_key(|entry| {
        let is_of_take_over = entry.file_name().to_string_lossy().starts_with("take-over");
        (is_of_take_over, entry.path() == Path::new(RECORD))
    });
    for entry in entries {
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Removes a file or a directory. It never deletes through a mount, because a mount that a driver
/// has left may hold a volume's data. A mount point itself stays, empty.
pub(crate) fn remove(steps: &Steps, path: &Path) -> Result<()> {
    let Ok(found) = fs::symlink_metadata(path) else { return Ok(()) };
    if !steps.begin(format_args!("remove {}", path.display())) {
        return Ok(());
    }
    if !found.is_dir() {
        return fs::remove_file(path).with_context(|| format!("removing {}", path.display()));
    }

    unmount_within(&fs::canonicalize(path)?, &[])?;
    if path == Path::new(ETC) {
        empty_etc().with_context(|| format!("removing {ETC}"))?;
    }
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != ErrorKind::ResourceBusy => {
            Err(error).with_context(|| format!("removing {}", path.display()))
        }
        _ => Ok(()),
    }
}
