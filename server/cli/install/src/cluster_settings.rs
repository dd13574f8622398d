//! The cluster's settings on an installed master: how they arrive from another master, with their
//! files.
//!
//! Root writes those files only directly into `/etc/trireme`, where backups find them, and never
//! over one of its own.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use api_kube::Client;
use trireme_master::ClusterSetting;
use trireme_operations::settings::{PATH, SettingsBundle, is_settings_file};
use trireme_pki::{CertifiedKey, keep_copy, read_file};
use trireme_process::clock::now_us;
use trireme_process::say;

use crate::args::Args;
use crate::backups::location;
use crate::layout::{ETC, Installation, SERVER_SETTINGS, Settings, TLS};
use crate::settings::FIXED;
use crate::settings_change::{self, BY_INSTALL, mean_the_same};
use crate::steps::{Steps, wait_until};
use crate::{inheritance, master, settings_file, units};

/// A client with this master's own certificate.
fn peer_client(address: &str) -> Result<Client> {
    let peer = CertifiedKey::read(&Path::new(TLS).join("peer"))?;
    let access = master::verified_access(vec![address.to_owned()])?;
    Ok(Client::new(api_kube::Options { cert_pem: peer.cert_pem, key_pem: peer.key_pem, ..access })?)
}

/// The settings that a master runs with.
pub async fn fetch(address: &str) -> Result<SettingsBundle> {
    Ok(api_json::from_value(peer_client(address)?.get(PATH).await?)?)
}

/// The settings of the first master of `--join` that answers.
async fn fetch_for_join(args: &Args, installation: &Installation) -> Result<SettingsBundle> {
    let mut found = SettingsBundle::default();
    let ask = async || {
        let requests = installation.join.iter().map(|address| Box::pin(fetch(address)));
        found = futures::future::select_ok(requests).await?.0;
        Ok(())
    };
    wait_until(args.timeout, ask).await.context("reading the cluster's settings")?;
    Ok(found)
}

/// Gives a joining master the cluster's settings. Its command line takes precedence.
pub async fn receive(
    steps: &Steps,
    args: &Args,
    client: &Client,
    installation: &mut Installation,
) -> Result<()> {
    inheritance::receive(steps, client).await?;
    let bundle = fetch_for_join(args, installation).await?;
    take_addresses(&bundle.values, installation);

    let received = accept(steps, bundle, &installation.server_settings)?;
    installation.server_settings.extend(received);
    Ok(())
}

/// Gives the cluster's settings to an installed master that has joined again. They may have changed
/// while it was not a member.
pub async fn receive_again(
    steps: &Steps,
    args: &Args,
    installation: &mut Installation,
) -> Result<()> {
    let bundle = fetch_for_join(args, installation).await?;
    take_addresses(&bundle.values, installation);

    let own = crate::settings::grouped(&args.server_settings);
    let mut changes: Settings = ClusterSetting::all()
        .iter()
        .map(|setting| (setting.key().to_owned(), Vec::new()))
        .collect();
    changes.retain(|key, _| !own.contains_key(key));
    changes.extend(accept(steps, bundle, &own)?);

    // This master may be the only one that has these, so a copy of its file stays.
    let text = read_file(Path::new(SERVER_SETTINGS))?;
    let mut replaced = settings_file::parse(&text).context(SERVER_SETTINGS)?;
    replaced.retain(|key, values| {
        !FIXED.contains(&key.as_str()) && changes.get(key).is_some_and(|new| new != values)
    });
    if !replaced.is_empty() {
        let keys = Vec::from_iter(replaced.into_keys()).join(", ");
        say!("  warning: the cluster's settings replace this master's {keys}");
        keep_copy(Path::new(SERVER_SETTINGS), &settings_file::edit(&text, &changes)?)?;
    }

    let bundle = SettingsBundle { values: changes, ..SettingsBundle::default() };
    settings_change::of_cluster(installation, &bundle)?.apply(steps, BY_INSTALL)?;
    steps.save(installation)
}

/// These settings are also in the master's certificate, unit and kubeconfig.
fn take_addresses(values: &Settings, installation: &mut Installation) {
    let values_of = |key: &str| values.get(key).cloned().unwrap_or_default();
    installation.shared.virtual_address = values_of("virtual-address").concat().parse().ok();
    installation.shared.cluster_cidr = values_of("cluster-cidr");
    installation.shared.service_cluster_ip_range = values_of("service-cluster-ip-range");
}

/// Writes the files of the settings that `own` lacks, and returns those settings.
fn accept(steps: &Steps, mut bundle: SettingsBundle, own: &Settings) -> Result<Settings> {
    for setting in ClusterSetting::all() {
        let key = setting.key();
        let of_cluster = bundle.values.get(key).map_or(&[][..], Vec::as_slice);
        let differs = |own: &Vec<String>| setting.normalize(own) != setting.normalize(of_cluster);
        if own.get(key).is_some_and(differs) {
            warn_of_own_value(key);
        }
    }

    location::keep_usable(&mut bundle, own);
    for (key, values) in std::mem::take(&mut bundle.values) {
        if ClusterSetting::find(&key).is_none() {
            say!("  warning: the cluster has the setting {key:?}, which this build does not take");
        } else if own.contains_key(&key) {
            bundle.files.retain(|path, _| !values.contains(path));
        } else if !FIXED.contains(&key.as_str()) {
            bundle.values.insert(key, values);
        }
    }

    // A file that is in place keeps its path, because it may name other files beside it.
    bundle
        .files
        .retain(|path, text| !read_file(Path::new(path)).is_ok_and(|present| present == *text));
    relocate_files(&mut bundle)?;
    for (path, text) in &bundle.files {
        keep_copy(Path::new(path), text)?;
    }
    settings_change::write_files(steps, &bundle.files)?;
    location::update_variables(steps, &bundle.values, &bundle.variables)?;
    Ok(bundle.values)
}

/// Gives each file that lies elsewhere a path in [`ETC`].
pub fn relocate_files(bundle: &mut SettingsBundle) -> Result<()> {
    for (key, values) in &mut bundle.values {
        for (number, value) in (1..).zip(values) {
            if !is_settings_file(Path::new(value))
                && let Some(text) = bundle.files.get(value).cloned()
            {
                *value = if number == 1 {
                    format!("{ETC}/{key}")
                } else {
                    format!("{ETC}/{key}-{number}")
                };
                let other = bundle.files.insert(value.clone(), text.clone());
                ensure!(
                    other.is_none_or(|other| other == text),
                    "two files would become {value}: put both into {ETC}"
                );
            }
        }
    }
    bundle.files.retain(|path, _| is_settings_file(Path::new(path)));
    Ok(())
}

/// Marks this machine's master for a restart if its file was edited by hand since its start.
pub async fn mark_outdated_if_edited(installation: &Installation) -> Result<()> {
    if !units::is_outdated(units::MASTER) && !runs_with_its_files(installation).await {
        units::mark_outdated(units::MASTER)?;
    }
    Ok(())
}

/// Whether this machine's master runs with the cluster's settings as its files have them. `false`
/// if it does not answer.
async fn runs_with_its_files(installation: &Installation) -> bool {
    let compare = async {
        let address = installation.api().to_string();
        let started_s =
            now_us() / 1_000_000 - master::report(&address).await?.uptime_s.cast_signed();
        let running = fetch(&address).await?;
        let mut in_file = settings_file::read(SERVER_SETTINGS)?;
        in_file.retain(|key, _| ClusterSetting::find(key).is_some());

        // The master reports its files' current content, not the content that it read at its start.
        let is_unchanged = |path| fs::metadata(path).is_ok_and(|file| file.ctime() <= started_s);
        anyhow::Ok(
            mean_the_same(&running.values, &in_file) && running.files.keys().all(is_unchanged),
        )
    };
    compare.await.unwrap_or(false)
}

/// Warns that a command gives only this master a setting of the cluster.
pub fn warn_of_own_value(key: &str) {
    say!(
        "  warning: {key} is a setting of the cluster, and only this master gets this value. \
         `trireme config set` changes all masters"
    );
}
