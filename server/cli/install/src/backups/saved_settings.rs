//! The settings of a lost master, as the flags of the installation that replaces it.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use trireme_master::ClusterSetting;
use trireme_process::say;

use super::location::setting;
use crate::args::Args;
use crate::layout::{BACKUPS, Settings, SharedSettings};
use crate::settings::FIXED;
use crate::settings_file;

/// The node's settings that describe its machine.
const NODE_MACHINE_SETTINGS: [&str; 3] = ["node-external-ip", "node-labels", "root-dir"];
/// Settings of the lost machine that its replacement takes too: writes, etcd's clients, log
/// collectors and a downgrade depend on them.
const RESTORED_MACHINE_SETTINGS: [&str; 7] =
    ["advertise-etcd", "disk-reserve", "etcd-listen", "level", "log", "log-json", "shared-machine"];
/// Settings by which a cluster claims addresses and load balancers. A drill would take them from
/// its source.
const CLAIMED_ADDRESSES: [&str; 3] = ["cloud-provider", "load-balancer-pool", "virtual-address"];
/// The beginnings of the settings by which a master calls other systems: webhooks for audit and
/// access, a collector of traces, and the scheduler's extenders. A drill leaves them out.
const OUTBOUND_SETTINGS: [&str; 5] =
    ["audit-", "authentication-token-webhook-", "authorization-", "otlp-", "scheduler-config"];
const PASSPHRASE: &str = "backup-passphrase-file";

/// The part of `installation.json` that a restore uses.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct SavedInstallation {
    address: Option<IpAddr>,
    shared: SharedSettings,
    server_settings: Settings,
    node_settings: Settings,
    kubelet_kubeconfig: Option<String>,
}

/// Adds the settings in `directory` to the flags. Flags that the user has given take precedence.
pub(super) fn apply(directory: &Path, address: IpAddr, args: &mut Args) -> Result<()> {
    let read = |name: &str| fs::read(directory.join(name)).unwrap_or_else(|_| b"{}".to_vec());
    let mut saved: SavedInstallation = api_json::from_slice(&read("installation.json"))
        .context("the backup's installation.json")?;
    let mut server =
        settings_file::parse_saved(&read("server.yaml")).context("the backup's server.yaml")?;

    if args.restore.drill {
        redirect_drill_backups(&mut server, args)?;
        server.retain(|key, _| !CLAIMED_ADDRESSES.contains(&key.as_str()));
        saved.shared.virtual_address = None;
        server.retain(|key, _| !OUTBOUND_SETTINGS.iter().any(|start| key.starts_with(start)));
        add(&mut args.server_settings, [("isolated".to_owned(), vec!["true".to_owned()])].into());
    }

    // Earlier backups have that file, so the stolen key would lead to the new one.
    if args.restore.new_ca
        && server.remove(PASSPHRASE).is_some()
        && setting(args, PASSPHRASE).is_none()
    {
        say!(
            "warning: the old key reveals the passphrase, so the setting {PASSPHRASE} is not restored"
        );
    }

    add_network_flags(&server, saved.shared, args)?;
    move_etcd_listeners(&mut server, saved.address, address);
    keep_reachable_backup_location(&mut server);

    let is_restored =
        |key: &str| ClusterSetting::find(key).is_some() || RESTORED_MACHINE_SETTINGS.contains(&key);
    for key in saved.server_settings.keys() {
        if !is_restored(key) && setting(args, key).is_none() {
            say!("The setting {key} belongs to the lost machine, and is not restored.");
        }
    }
    server.retain(|key, _| is_restored(key));
    add(&mut args.server_settings, server);

    // The settings of a replaced kubelet name its runtime and its files.
    if saved.kubelet_kubeconfig.is_none() {
        saved.node_settings.retain(|key, _| !NODE_MACHINE_SETTINGS.contains(&key.as_str()));
        add(&mut args.node_settings, saved.node_settings);
    }
    Ok(())
}

/// Gives a drill a backup location apart from those of its source.
fn redirect_drill_backups(server: &mut Settings, args: &mut Args) -> Result<()> {
    let saved = server.remove("backup-to").unwrap_or_default();
    let of_source = saved.into_iter().filter(|location| location != BACKUPS);
    check_drill_location(
        setting(args, "backup-to").unwrap_or(BACKUPS),
        of_source.chain(args.restore.source.clone()),
    )?;

    // The drill's backups outlast it, and a later restore from this machine's default directory
    // would take them for the source's successor.
    let own = [("backup-to".to_owned(), vec![format!("{BACKUPS}/drill")])];
    add(&mut args.server_settings, own.into());
    Ok(())
}

/// Sets the address ranges, the virtual address and the certificate's names.
fn add_network_flags(server: &Settings, shared: SharedSettings, args: &mut Args) -> Result<()> {
    let ranges = |key: &str, recorded: &Vec<String>| {
        let texts = server.get(key).unwrap_or(recorded).iter().flat_map(|text| text.split(','));
        texts
            .map(str::parse)
            .collect::<Result<Vec<_>, _>>()
            .with_context(|| format!("the backup's {key}"))
    };
    args.cluster_cidr = ranges("cluster-cidr", &shared.cluster_cidr)?;
    args.service_cluster_ip_range =
        ranges("service-cluster-ip-range", &shared.service_cluster_ip_range)?;

    let configured = server.get("virtual-address").and_then(|values| values.last()?.parse().ok());
    args.virtual_address = args.virtual_address.or(configured).or(shared.virtual_address);

    args.names.retain(|name| !shared.names.contains(name));
    args.names.splice(..0, shared.names);
    Ok(())
}

/// Replaces the lost machine's address in `etcd-listen` with this machine's.
fn move_etcd_listeners(server: &mut Settings, lost: Option<IpAddr>, address: IpAddr) {
    for url in server.get_mut("etcd-listen").into_iter().flatten() {
        if let Some((scheme, socket)) = url.split_once("://")
            && let Ok(socket) = socket.parse::<SocketAddr>()
            && Some(socket.ip()) == lost
        {
            *url = format!("{scheme}://{}", SocketAddr::new(address, socket.port()));
        }
    }
}

/// Removes `backup-to` if it is the default, or a directory that this machine lacks.
fn keep_reachable_backup_location(server: &mut Settings) {
    let saved = server.remove("backup-to").and_then(|mut values| values.pop());
    let Some(location) = saved.filter(|location| location != BACKUPS) else { return };
    if location.contains("://") || Path::new(&location).is_dir() {
        server.insert("backup-to".to_owned(), vec![location]);
    } else {
        say!("warning: this machine has no {location}, so the setting backup-to is not restored");
    }
}

/// Passes if a drill's backups go neither to a location of its source, nor below or beside a backup
/// that it reads.
fn check_drill_location(own: &str, of_source: impl IntoIterator<Item = String>) -> Result<()> {
    for source in of_source {
        ensure!(
            !resolve(own).starts_with(resolve(&source))
                && !resolve(&source).starts_with(resolve(own)),
            "a drill writes nothing to {source}, but its backups would go to {own}: give it another location with \
             --server-setting backup-to=DIRECTORY"
        );
    }
    Ok(())
}

fn resolve(location: &str) -> PathBuf {
    fs::canonicalize(location).unwrap_or_else(|_| location.into())
}

/// Adds the saved settings that are neither given nor fixed by the installation.
fn add(given: &mut Vec<(String, String)>, saved: Settings) {
    for (key, values) in saved {
        if !FIXED.contains(&key.as_str()) && given.iter().all(|(own, _)| *own != key) {
            given.extend(values.into_iter().map(|value| (key.clone(), value)));
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches};

    use super::*;

    fn apply_to(saved: &str, flags: &str) -> Result<Args> {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("server.yaml"), saved).unwrap();
        let command = Args::augment_args(clap::Command::new("install")).no_binary_name(true);
        let mut args =
            Args::from_arg_matches(&command.try_get_matches_from(flags.split(' ')).unwrap())
                .unwrap();
        apply(directory.path(), [192, 0, 2, 1].into(), &mut args).map(|()| args)
    }

    #[test]
    fn a_drill_takes_no_location_or_address_of_its_source() {
        let applied = |flags: &str| {
            apply_to("{backup-to: 's3://b/p', virtual-address: 192.0.2.9, backup-keep: 9}", flags)
        };
        let restore = applied("--restore=s3://b/p").unwrap();
        assert!(
            setting(&restore, "backup-to") == Some("s3://b/p") && restore.virtual_address.is_some()
        );
        let drill = applied("--restore=s3://b/p --drill").unwrap();
        assert_eq!(
            drill.server_settings,
            [
                ("backup-to".to_owned(), format!("{BACKUPS}/drill")),
                ("isolated".to_owned(), "true".to_owned()),
                ("backup-keep".to_owned(), "9".to_owned())
            ]
        );
        assert_eq!(drill.virtual_address, None);
        assert!(applied("--restore=copy --drill --server-setting=backup-to=s3://b/p/").is_err());
        assert!(applied(&format!("--restore={BACKUPS}/a.backup --drill")).is_err());
    }

    #[test]
    fn a_drill_takes_no_webhook_of_its_source() {
        let saved = "{audit-webhook-config-file: a, authentication-token-webhook-config-file: b, \
                     authorization-mode: 'RBAC,Webhook', authorization-webhook-config-file: c, \
                     scheduler-config: d, otlp-endpoint: 'http://e'}";
        assert_eq!(apply_to(saved, "--restore=b").unwrap().server_settings.len(), 6);
        let drill = apply_to(saved, "--restore=b --drill").unwrap().server_settings;
        assert_eq!(Vec::from_iter(drill.iter().map(|(key, _)| key)), ["backup-to", "isolated"]);
    }

    #[test]
    fn new_keys_are_not_saved_under_the_old_passphrase() {
        for (flags, expected) in [("--restore=b", Some("old")), ("--restore=b --new-ca", None)] {
            let args = apply_to("backup-passphrase-file: old", flags).unwrap();
            assert_eq!(setting(&args, PASSPHRASE), expected);
        }
    }
}
