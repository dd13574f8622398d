//! Changes of a master's settings or keys, and how root writes them to the machine's files. They
//! arrive as an upgrade does: in a signed [`trireme_upgrade::Order`].

use std::fs::File;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use trireme_master::ClusterSetting;
use trireme_operations::settings::{SettingsBundle, is_settings_file};
use trireme_pki::keyring::Keyring;

use crate::backups::location;
use crate::layout::{Installation, TLS};
use crate::settings::FIXED;
use crate::settings_change::{self, SettingsChange};
use crate::units;

/// A misspelt key is at most this many edits from the one that was meant.
const TYPO_EDITS_MAX: usize = 2;

pub const SECRETS_KEY: &str = "/etc/trireme/tls/secrets.key";

/// What an order asks for in place of a new binary.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum MasterChange {
    /// Only checks the settings against the master's files.
    Check(SettingsBundle),
    /// Applies settings. The master reverts them unless the command confirms them. The id is
    /// random, and the same for all masters.
    Settings { id: String, bundle: SettingsBundle },
    /// Reverts confirmed settings, because they do harm elsewhere in the cluster.
    Revert { id: String },
    /// The text of `secrets.key`. It is never taken back, because data may already depend on it.
    Keyring(String),
}

/// The declaration of a setting that can change on all masters.
pub fn changeable(key: &str) -> Result<ClusterSetting> {
    ensure!(!FIXED.contains(&key), "the setting {key} is fixed at the installation");
    ClusterSetting::find(key).with_context(|| {
        let all = ClusterSetting::all();
        let edits = |other: &&str| strsim::damerau_levenshtein(key, other);
        match all.iter().map(ClusterSetting::key).min_by_key(edits) {
            Some(near) if edits(&near) <= TYPO_EDITS_MAX => {
                format!("{key} is not a setting of the cluster: did you mean {near}?")
            }
            _ => format!(
                "{key} is not a setting of the cluster: `trireme help server` shows each flag's \
                 scope, and `trireme install --server-setting` changes a machine's"
            ),
        }
    })
}

/// Checks the settings of an order on this machine, and puts them into `installation`.
pub fn check(installation: &mut Installation, bundle: &SettingsBundle) -> Result<SettingsChange> {
    bundle.values.keys().try_for_each(|key| changeable(key).map(drop))?;
    for path in bundle.files.keys() {
        ensure!(is_settings_file(Path::new(path)), "no order may write {path}");
    }
    for directory in bundle.values.get("backup-to").into_iter().flatten() {
        ensure!(
            !location::is_missing(directory),
            "the directory {directory} does not exist: create it for the user trireme"
        );
    }
    location::variables_after(&bundle.values, &bundle.variables)?;

    let change = settings_change::of_cluster(installation, bundle)?;
    change.check_start()?;
    Ok(change)
}

/// Replaces this master's `secrets.key`, unless that would lose a key or revive a retired one.
pub fn write_keyring(text: &str) -> Result<()> {
    let present = Keyring::open(Path::new(SECRETS_KEY))?;
    let next = Keyring::parse(text, "the new secrets.key")?;
    ensure!(
        is_successor(&next, &present)?,
        "this master keeps its secrets.key, which is newer than the command's: run the command on this master"
    );

    next.wrap_like(&present);
    next.write(Path::new(SECRETS_KEY))?;
    File::open(TLS)?.sync_all()?;
    units::mark_outdated(units::MASTER)
}

/// Whether a keyring neither loses a key nor revives a retired one.
fn is_successor(next: &Keyring, present: &Keyring) -> Result<bool> {
    // `derived` returns one key for each that is not retired, whatever the purpose.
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
