//! `trireme install --restore`: puts a lost cluster's keys, settings and data in place, for an
//! ordinary installation to start.
//!
//! `trireme snapshot restore` first makes all of that in a temporary directory, so a wrong key or a
//! bad backup changes nothing. The restored cluster has a new id, by which it refuses old masters
//! that return.

use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use api_json::Value;
use raft_node::Identity;
use tempfile::TempDir;
use trireme_master::ClusterSetting;
use trireme_pki::keyring::Keyring;
use trireme_process::say;

use super::flags::RestoreArgs;
use super::location::{setting, stored_variables};
use super::saved_settings;
use super::unfinished::{UNFINISHED, UnfinishedRestore, is_unfinished, tolerate};
use crate::args::Args;
use crate::layout::{
    API_PORT, BACKUPS, ETC, Installation, PEER_PORT, SERVER_SETTINGS, STATE, TLS, USER,
};
use crate::reconfigure::cluster_change;
use crate::steps::{Steps, output, own_program, require_root};
use crate::{master, preflight, units};

/// The beginning of the names of temporary directories.
const STAGING_PREFIX: &str = ".trireme-restore-";
/// Files that an installation writes itself, or that root acts on. They are never taken from a
/// backup.
const OWN_FILES: [&str; 4] = ["installation.json", "kubeconfig", "node.yaml", "server.yaml"];

/// A restored cluster in a temporary directory.
pub struct StagedCluster {
    directory: TempDir,
    source: String,
    flags: RestoreArgs,
    /// Whether this machine is a master with other keys, which must be set aside first.
    pub changes_cluster: bool,
}

/// Reads the backup, and adds its settings to the flags. `None` when there is nothing to put in
/// place.
pub fn stage(args: &mut Args) -> Result<Option<StagedCluster>> {
    let unfinished = UnfinishedRestore::read();
    if args.restore.source.is_none() && unfinished.is_none() {
        return Ok(None);
    }
    require_root()?;
    // A drill's pods would act with production's Secrets.
    args.no_node |= args.restore.drill || unfinished.as_ref().is_some_and(|it| it.flags.drill);

    let earlier = Installation::read()?;
    let chosen_dir = PathBuf::from(setting(args, "data-dir").unwrap_or(STATE));
    let data_dir = earlier.as_ref().map_or(chosen_dir, Installation::data_dir);
    let cluster = Identity::read(&data_dir).ok().flatten().map(|identity| identity.cluster);
    let is_placed = match &unfinished {
        Some(begun) => {
            begun.is_continued_by(&args.restore)? && cluster.as_ref() == Some(&begun.cluster)
        }
        None => false,
    };
    let is_configured = Path::new(SERVER_SETTINGS).exists();
    if is_placed && is_configured {
        say!("The backup is in place; continuing the installation.");
        // The first attempt has left it out, and an installed machine would refuse the flag.
        if earlier.is_some_and(|earlier| earlier.virtual_api().is_none()) {
            args.unset.retain(|key| key != "virtual-address");
        }
        return Ok(None);
    }

    let source =
        args.restore.source.clone().context("a restore was interrupted: run its command again")?;
    ensure!(
        earlier.as_ref().is_none_or(|earlier| earlier.is_master),
        "this machine is a node: restore on a master or a new machine"
    );
    let has_keys = is_configured || Path::new(TLS).join("ca.key").exists();
    let can_change = unfinished.is_none()
        && !args.restore.drill
        && earlier.as_ref().is_some_and(cluster_change::is_possible);
    ensure!(
        !args.restore.replaces_keys() || unfinished.is_some() || !has_keys || can_change,
        "this machine would keep the CA that it has: run this command on another one"
    );
    check_no_cluster(&data_dir, unfinished.is_some())?;

    let name = earlier
        .as_ref()
        .map(|earlier| earlier.name.clone())
        .or(args.name.clone())
        .unwrap_or_else(trireme_kubelet::hostname);
    let address = match earlier.as_ref().filter(|earlier| earlier.is_established()) {
        Some(earlier) => args.address.unwrap_or(earlier.address),
        None => preflight::choose_address(args)?,
    };
    let member = format!(
        "1={name},{},{}",
        SocketAddr::new(address, PEER_PORT),
        SocketAddr::new(address, API_PORT)
    );

    let mut staged = StagedCluster {
        directory: staging_directory(&data_dir)?,
        source,
        flags: args.restore.clone(),
        changes_cluster: false,
    };
    staged.read_backup(args, &member)?;

    if can_change {
        staged.changes_cluster = args.restore.new_ca || !staged.fits_present_keys()?;
    } else {
        // An interrupted attempt has generated a different new key, which is just as good.
        ensure!(
            (args.restore.replaces_keys() && unfinished.is_some()) || staged.fits_present_keys()?,
            "{TLS}/secrets.key belongs to another cluster than the backup, and is not replaced: restore on another machine"
        );
    }

    if staged.changes_cluster
        && let Some(earlier) = &earlier
    {
        cluster_change::keep_machine_choices(earlier, args);
    }
    if !is_configured || staged.changes_cluster {
        saved_settings::apply(&staged.path("keys/settings"), address, args)?;
        remove_unset(args);
        staged.check_named_files(args)?;
    }
    Ok(Some(staged))
}

/// Fails if the machine runs a master, or has a master's data.
fn check_no_cluster(data_dir: &Path, is_interrupted: bool) -> Result<()> {
    // Only a master writes a log, so a state without one is what an interrupted restore has left.
    let has_data =
        data_dir.join("log").exists() || (!is_interrupted && data_dir.join("state").exists());
    ensure!(
        !has_data && !units::is_active(units::MASTER),
        "this machine has a cluster, and a restore never overwrites one. To replace it, run \
         `systemctl disable --now trireme-server` on every master, so that no reboot starts the old cluster. Then \
         move {} away, and run this command again",
        data_dir.display()
    );
    Ok(())
}

/// Leaves out the settings of `--unset`, which may belong to the lost cluster's network.
fn remove_unset(args: &mut Args) {
    for key in std::mem::take(&mut args.unset) {
        args.server_settings.retain(|(saved, _)| *saved != key);
        args.node_settings.retain(|(saved, _)| *saved != key);
        if key == "virtual-address" {
            args.virtual_address = None;
        }
    }
}

/// Creates a private directory beside the data directory. Directories that killed restores have
/// left are removed, because they hold keys.
fn staging_directory(data_dir: &Path) -> Result<TempDir> {
    let parent = data_dir
        .ancestors()
        .skip(1)
        .find(|ancestor| ancestor.is_dir())
        .context("data-dir must be an absolute path")?;
    for entry in fs::read_dir(parent)?.flatten() {
        if entry.file_name().to_string_lossy().starts_with(STAGING_PREFIX) {
            fs::remove_dir_all(entry.path())?;
        }
    }

    let created = tempfile::Builder::new()
        .prefix(STAGING_PREFIX)
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(parent);
    created.with_context(|| format!("creating a directory in {}", parent.display()))
}

/// Ends a restore whose cluster serves.
pub async fn finish(steps: &Steps, args: &Args, installation: &Installation) -> Result<()> {
    if !steps.is_dry_run && is_unfinished() {
        tolerate(master::publish(steps, args, installation).await)?;
        fs::remove_file(UNFINISHED).context(UNFINISHED)?;
        say!("The cluster is restored, with this machine as its only master.");
    }
    Ok(())
}

impl StagedCluster {
    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// The `trireme snapshot restore` that writes the backup into the temporary directory.
    fn restore_command(&self, args: &Args, member: &str) -> Command {
        let given = &args.restore;
        let has_own_keys =
            given.passphrase_file.is_none() && Path::new(TLS).join("secrets.key").exists();
        let cluster_id = format!("{:016x}", rand::random::<u64>());
        let flags = [
            ("member", Some(member)),
            ("cluster-id", Some(cluster_id.as_str())),
            ("recovery-key", given.recovery_key.as_deref().or(has_own_keys.then_some(TLS))),
            ("passphrase-file", given.passphrase_file.as_deref()),
            ("at", given.at.as_deref()),
            ("from-cluster", given.from_cluster.as_deref()),
        ];
        let s3_flags = ["s3-endpoint", "s3-region", "s3-ca", "s3-metadata-endpoint"]
            .map(|key| (key, setting(args, key)));

        let mut command = Command::new(own_program());
        command.args(["snapshot", "restore", "--output=json"]);
        command.args(given.nearest.then_some("--nearest"));
        command.args(given.drill.then_some("--drill"));
        command.args(given.replaces_keys().then_some("--new-ca"));
        command.arg("--data-dir").arg(self.path("data"));
        command.arg("--keys-dir").arg(self.path("keys"));
        for (flag, value) in flags.into_iter().chain(s3_flags) {
            if let Some(value) = value {
                command.arg(format!("--{flag}={value}"));
            }
        }
        command.args(given.without_secrets.then_some("--without-secrets"));
        command.args(["--", &self.source]);

        if std::env::var_os("AWS_ACCESS_KEY_ID").is_none() {
            command.envs(stored_variables());
        }
        command
    }

    fn read_backup(&self, args: &Args, member: &str) -> Result<()> {
        let done = self
            .restore_command(args, member)
            .stdin(Stdio::inherit())
            .stderr(Stdio::inherit())
            .output()
            .context("reading the backup")?;
        ensure!(done.status.success(), "the backup was not restored, and nothing was changed");

        let summary: Value = api_json::from_slice(&done.stdout)?;
        say!(
            "The backup has {} keys of {}.",
            summary["keys"],
            summary["from"].as_str().unwrap_or_default()
        );
        if let Some(time) = summary["trustAsOf"].as_str() {
            say!("The backups know the CA and the revocations as of {time}.");
        }
        Ok(())
    }

    /// Whether the restored cluster can run with the `secrets.key` that this machine has, if it has
    /// one.
    fn fits_present_keys(&self) -> Result<bool> {
        let present = Path::new(TLS).join("secrets.key");
        if !present.exists() || crate::kms::has_locked_keys(&self.path("keys")) {
            return Ok(true);
        }
        Ok(Keyring::open(&present)?.has_keys_of(&Keyring::open(&self.path("keys/secrets.key"))?))
    }

    /// Passes if the backup or this machine has each file that a setting names.
    fn check_named_files(&self, args: &Args) -> Result<()> {
        for (key, value) in &args.server_settings {
            let file = Path::new(value);
            let is_saved = |(from, to): (&str, &str)| {
                file.strip_prefix(from).is_ok_and(|name| self.path(to).join(name).exists())
            };
            if file.is_absolute()
                && ClusterSetting::find(key).is_some_and(|setting| setting.names_files())
            {
                ensure!(
                    file.exists()
                        || is_created(file)
                        || [(TLS, "keys"), (ETC, "keys/settings")].into_iter().any(is_saved),
                    "the setting {key} names {value}, which the backup lacks: put that file in place, or add --unset {key}"
                );
            }
        }
        Ok(())
    }

    /// Moves everything into place. It can be repeated after an interruption.
    pub fn place(self, steps: &Steps, installation: &Installation) -> Result<()> {
        let data_dir = installation.data_dir().display().to_string();
        if !steps
            .begin(format_args!("restore the keys into {TLS}, and the objects into {data_dir}"))
        {
            return Ok(());
        }

        let identity =
            Identity::read(&self.path("data"))?.context("the restored data has no identity")?;
        UnfinishedRestore { cluster: identity.cluster.clone(), flags: self.flags.clone() }
            .write(steps)?;
        steps.save(installation)?;
        master::add_user(steps)?;

        output(&["install", "--directory", "--mode=700", TLS, &data_dir])?;
        crate::kms::set_locked_keys_aside(steps, &self.path("keys"))?;
        for (name, text) in files(&self.path("keys"))? {
            write_missing(steps, &format!("{TLS}/{name}"), &text, 0o600)?;
        }
        self.place_settings(steps)?;

        let state = format!("{data_dir}/state");
        output(&["rm", "--recursive", "--force", &state])?;
        // The data directory may be a file system of its own.
        output(&["mv", &self.path("data/state").display().to_string(), &state])?;
        give_to_master(TLS)?;
        give_to_master(&data_dir)?;

        // The lost master's user may have had another id. A network file system may refuse.
        let backups = installation
            .server_settings
            .get("backup-to")
            .and_then(|values| values.last())
            .map_or(BACKUPS, String::as_str);
        if Path::new(backups) == Path::new(&self.source)
            && Path::new(backups).is_dir()
            && let Err(error) = give_to_master(backups)
        {
            say!("  warning: {error:#}");
        }

        output(&["find", &data_dir, "-exec", "sync", "{}", "+"])?;
        // The identity is written last, because with it the restore counts as placed.
        Identity { member: 1, ..identity }.write(Path::new(&data_dir))?;
        give_to_master(&data_dir)
    }

    /// Writes the upgrade keys, and the files that settings name.
    fn place_settings(&self, steps: &Steps) -> Result<()> {
        let all = files(&self.path("keys/settings"))?;
        for (name, text) in &all {
            let path = format!("{ETC}/{name}");
            let is_named = all.iter().any(|(other, text)| other != name && text.contains(name));
            // A stolen recovery key has the upgrade key. The installation creates another.
            if self.flags.replaces_keys() && ["upgrade.key", "upgrade.pub"].contains(&name.as_str())
            {
                continue;
            }

            if name == "upgrade.key" {
                write_missing(steps, &path, text, 0o600)?;
            } else if name == "upgrade.pub" {
                write_missing(steps, &path, text, 0o644)?;
            } else if is_named && !OWN_FILES.contains(&name.as_str()) && !name.ends_with(".env") {
                // A file of that name is the earlier cluster's. After a theft it may have new
                // passwords instead.
                if self.changes_cluster && !self.flags.new_ca {
                    trireme_pki::keep_copy(Path::new(&path), text)?;
                    steps.write(Path::new(&path), text.as_bytes(), 0o640)?;
                }
                write_missing(steps, &path, text, 0o640)?;
                output(&["chgrp", USER, &path])?;
            }
        }
        Ok(())
    }
}

/// Whether the installation creates this key or certificate, if the backup lacks it.
fn is_created(file: &Path) -> bool {
    ["admin", "apiserver", "ca", "peer"]
        .iter()
        .any(|stem| file.with_extension("") == Path::new(TLS).join(stem))
}

/// The names and texts of the files in a directory, if it exists.
fn files(directory: &Path) -> Result<Vec<(String, String)>> {
    let entries = fs::read_dir(directory)
        .into_iter()
        .flatten()
        .flatten()
        .filter(|entry| entry.path().is_file());
    let read = |entry: fs::DirEntry| {
        let name = entry.file_name().to_string_lossy().into_owned();
        Ok((name, fs::read_to_string(entry.path())?))
    };
    entries.map(read).collect()
}

fn write_missing(steps: &Steps, path: &str, text: &str, mode: u32) -> Result<()> {
    if Path::new(path).exists() {
        Ok(())
    } else {
        steps.write(Path::new(path), text.as_bytes(), mode).map(drop)
    }
}

fn give_to_master(path: &str) -> Result<()> {
    output(&["chown", "--recursive", "--no-dereference", &format!("{USER}:"), path]).map(drop)
}
