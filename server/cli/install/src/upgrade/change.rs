//! An order that changes a master's settings or keys, and how root writes it to the machine's
//! files.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use trireme_master::ClusterSetting;
use trireme_operations::settings::{SettingsBundle, is_settings_file};
use trireme_pki::keyring::Keyring;

use crate::backups::location::{self, S3_ENVIRONMENT};
use crate::layout::{Installation, RECORD, SERVER_SETTINGS, TLS};
use crate::settings::FIXED;
use crate::steps::Steps;
use crate::{cluster_settings, settings_file, units};

pub const SECRETS_KEY: &str = "/etc/trireme/tls/secrets.key";
/// Holds [`EarlierFiles`]. Only root may read it.
const EARLIER_FILES: &str = "/var/lib/trireme-upgrade/before-change.json";

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum MasterChange {
    /// The master goes back unless the command confirms. The id is random, and the same for all
    /// masters.
    Settings { id: String, bundle: SettingsBundle },
    /// Takes back confirmed settings, because another master does not serve with them.
    Revert { id: String },
    /// The text of `secrets.key`. It is never taken back, because data may already depend on it.
    Keyring(String),
}

/// The files before the latest change of settings.
#[derive(Serialize, Deserialize)]
struct EarlierFiles {
    id: String,
    /// By path; `None` for one that did not exist.
    texts: BTreeMap<String, Option<String>>,
}

/// The declaration of a setting that can change on all masters.
pub fn changeable(key: &str) -> Result<ClusterSetting> {
    ensure!(!FIXED.contains(&key), "the setting {key} is fixed at the installation");
    ClusterSetting::find(key).with_context(|| {
        format!(
            "{key} is not a setting of the cluster: `trireme help server` shows each flag's scope, and \
             `trireme install --server-setting` changes a machine's"
        )
    })
}

/// Checks a change, and saves the files that it will replace.
pub fn prepare(steps: &Steps, id: &str, bundle: &SettingsBundle) -> Result<()> {
    bundle.values.keys().try_for_each(|key| changeable(key).map(drop))?;
    for path in bundle.files.keys() {
        ensure!(is_settings_file(Path::new(path)), "no order may write {path}");
    }
    for directory in bundle.values.get("backup-to").into_iter().flatten() {
        ensure!(
            !location::is_missing(directory),
            "it has no {directory}: create that for the user trireme"
        );
    }

    let mut texts = BTreeMap::new();
    for path in
        bundle.files.keys().map(String::as_str).chain([SERVER_SETTINGS, RECORD, S3_ENVIRONMENT])
    {
        let text = Path::new(path).exists().then(|| trireme_pki::read_file(Path::new(path)));
        texts.insert(path.to_owned(), text.transpose()?);
    }
    let earlier = EarlierFiles { id: id.to_owned(), texts };
    steps.write(Path::new(EARLIER_FILES), &api_json::to_vec(&earlier)?, 0o600).map(drop)
}

pub fn write_settings(
    steps: &Steps,
    installation: &Installation,
    bundle: &SettingsBundle,
) -> Result<()> {
    cluster_settings::write_files(steps, bundle)?;
    cluster_settings::edit(steps, &mut installation.clone(), &bundle.values)
}

/// Puts back what [`prepare`] has saved.
pub fn revert(steps: &Steps, id: &str) -> Result<()> {
    let earlier: EarlierFiles =
        api_json::from_slice(&fs::read(EARLIER_FILES).context(EARLIER_FILES)?)?;
    ensure!(earlier.id == id, "another command has changed its settings since");
    units::mark_outdated(units::MASTER)?;
    for (path, text) in &earlier.texts {
        if let Some(text) = text {
            settings_file::replace(steps, path, text)?;
        }
    }
    // Last, so that no setting names a missing file.
    let mut added = earlier.texts.iter().filter(|(_, text)| text.is_none());
    added.try_for_each(|(path, _)| steps.run(&["rm", "--force", path]))
}

pub fn write_keyring(text: &str) -> Result<()> {
    let present = Keyring::open(Path::new(SECRETS_KEY))?;
    let next = Keyring::parse(text, "the new secrets.key")?;
    ensure!(
        is_successor(&next, &present)?,
        "its secrets.key is ahead of that of the command's machine, and stays: run the command on this master"
    );
    next.wrap_like(&present);
    next.write(Path::new(SECRETS_KEY))?;
    File::open(TLS)?.sync_all()?;
    units::mark_outdated(units::MASTER)
}

/// Whether a keyring neither loses a key nor revives a retired one.
fn is_successor(next: &Keyring, present: &Keyring) -> Result<bool> {
    let retired =
        |keyring: &Keyring| keyring.derived("").map(|in_use| keyring.count() - in_use.len());
    Ok(next.has_keys_of(present) && retired(next)? >= retired(present)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_order_removes_or_revives_a_key() {
        let mut keyring = Keyring::generate().unwrap();
        let copy = |keyring: &Keyring| Keyring::parse(&keyring.text(), "copy").unwrap();
        let first = copy(&keyring);
        keyring.add().unwrap();
        keyring.promote().unwrap();
        let rotated = copy(&keyring);
        keyring.retire().unwrap();
        for (earlier, later) in [(&first, &rotated), (&rotated, &keyring)] {
            assert!(
                is_successor(later, earlier).unwrap() && !is_successor(earlier, later).unwrap()
            );
        }
    }
}
