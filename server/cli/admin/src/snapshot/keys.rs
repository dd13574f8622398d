//! The keys of a restore: checks them against the backup, and writes those of the restored cluster.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use api_json::{Value, json};
use api_kinds::registry::KINDS;
use api_types::View;
use api_types::core::ConfigMap;
use raft_backup::Contents;
use raft_state::{Keyring as _, Payload, VersionRecord};
use trireme_backup::recovery::{ClusterFiles, INSTALLATION, SECRETS_KEY};
use trireme_backup::restore::RecoveredState;
use trireme_pki::keyring::Keyring;

use super::lost_objects::LostObjects;
use super::{authority, passphrase, recovery_key};

/// The Secret in which releases up to 0.6.0 store the backup location, and up to 0.5.0 its keys.
const BACKUP_LOCATION: &str = "/registry/core/secrets/kube-system/trireme-backups";
/// The ConfigMap in which `trireme install` keeps the address ranges and names of a cluster.
const SHARED_SETTINGS: &str = "/registry/core/configmaps/kube-system/trireme-installation";
/// The ConfigMap with the keys of a kubeadm cluster. No master can join while it cannot be
/// decrypted.
const INHERITED_KEYS: &str = "/registry/core/configmaps/kube-system/trireme-take-over";
const WITHOUT_KEY: &str =
    "If the key is lost, --without-secrets restores the objects that are not encrypted";

/// The user's keys do not open the state. It holds the reason.
#[derive(Debug)]
pub(super) struct LockedState(String);

impl fmt::Display for LockedState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}. {WITHOUT_KEY}", self.0)
    }
}

impl std::error::Error for LockedState {}

#[derive(Debug, clap::Args)]
pub(super) struct KeyArgs {
    /// Output of `trireme snapshot recovery-key`, or the cluster's secrets.key; - is standard
    /// input.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["secrets_key", "passphrase_file"])]
    recovery_key: Option<PathBuf>,
    /// The original cluster's secrets.key. With --passphrase-file: where to write it.
    #[arg(long, value_name = "FILE")]
    secrets_key: Option<PathBuf>,
    /// File whose first line is the passphrase of the backup's keys.
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// Leave out the objects that cannot be decrypted, when their key is lost.
    #[arg(long)]
    without_secrets: bool,
    /// Output directory for the CA and secrets.key, usable as --authority of `trireme certs issue`.
    /// Overwrites nothing.
    #[arg(long, value_name = "DIRECTORY", conflicts_with = "dir")]
    keys_dir: Option<PathBuf>,
    /// Leave out the CA, and rotate secrets.key, so that no certificate or ServiceAccount token of
    /// the old cluster is valid.
    #[arg(long, requires = "keys_dir")]
    new_ca: bool,
    /// For `trireme install --drill`: leave out the objects that lead joining masters to the
    /// source's backups and address.
    #[arg(long, requires = "new_ca", hide = true)]
    drill: bool,
}

/// The keys of the restored cluster.
#[derive(Default)]
pub(super) struct Keys {
    /// `None` when none was given, and nothing is encrypted.
    pub(super) keyring: Option<Keyring>,
    files: ClusterFiles,
}

impl KeyArgs {
    /// Reads the keys that the user has.
    pub(super) fn read(&self) -> Result<Keys> {
        match (&self.recovery_key, &self.secrets_key, &self.passphrase_file) {
            (Some(path), ..) => recovery_key::read(path)
                .map(|(keyring, files)| Keys { keyring: Some(keyring), files }),
            (None, Some(path), None) => {
                let keyring = Keyring::open(path);
                if keyring.is_err() && recovery_key::read(path).is_ok() {
                    bail!("{} is not a plain secrets.key: use --recovery-key", path.display());
                }
                Ok(Keys { keyring: Some(keyring?), ..Keys::default() })
            }
            _ => Ok(Keys::default()),
        }
    }

    /// Adds the keys that the backup holds. Afterwards they decrypt every Secret of `state`.
    pub(super) fn unlock(&self, keys: &mut Keys, state: &mut RecoveredState) -> Result<()> {
        if let Some(path) = &self.passphrase_file {
            let wrapped = state
                .keys
                .as_ref()
                .context("the backup has no passphrase-protected keys: use --secrets-key")?;
            keys.keyring = Some(passphrase::unwrap_keys(wrapped, path)?);
        }

        state.files.retain(|files| !files.is_empty());
        let opened = state
            .files
            .iter()
            .find_map(|files| ClusterFiles::decrypt(files, keys.keyring.as_ref()?));
        let are_files_locked = opened.is_none() && !state.files.is_empty();
        if let Some(mut files) = opened {
            if authority::supersedes(&keys.files.tls, &files.tls) {
                authority::remove(&mut files.tls);
                state.warnings.push(
                    "the backup's CA is left out, because the recovery key has a later one"
                        .to_owned(),
                );
            }
            keys.add(files)?;
        }

        let opens = |files: &[u8]| {
            keys.keyring
                .as_ref()
                .is_some_and(|keyring| ClusterFiles::decrypt(files, keyring).is_some())
        };
        let is_key_outdated = state.files.first().is_some_and(|latest| !opens(latest));
        let locked: Vec<u32> = state
            .contents
            .versions
            .iter()
            .filter_map(|(_, record)| keys.missing_for(record))
            .collect();
        // Without Secrets, any secrets.key will do for a cluster that gets a new CA.
        let needs_files = self.keys_dir.is_some() || self.recovery_key.is_some();
        if !locked.is_empty() || (are_files_locked && needs_files) {
            ensure!(self.without_secrets, LockedState(self.explain(&locked, state)));
            keys.drop_locked(state)?;
        }

        keys.encrypt_plain(&mut state.contents)?;
        if !keys.files.settings.contains_key(INSTALLATION) {
            keys.files.settings.extend(
                shared_settings(&state.contents).map(|text| (INSTALLATION.to_owned(), text)),
            );
        }

        self.settle_authority(keys, state, is_key_outdated)
    }

    /// Decides whether the restored cluster keeps the CA. `is_key_outdated` means that the user's
    /// key does not decrypt the latest files of the backup.
    fn settle_authority(
        &self,
        keys: &mut Keys,
        state: &mut RecoveredState,
        is_key_outdated: bool,
    ) -> Result<()> {
        if self.new_ca {
            if self.drill {
                let versions = &mut state.contents.versions;
                versions.retain(|(_, record)| {
                    record.key != BACKUP_LOCATION && record.key != SHARED_SETTINGS
                });
            }
            return keys.replace();
        }

        if is_key_outdated && self.keys_dir.is_some() {
            ensure!(
                self.without_secrets,
                "wrong key: it decrypts this state, but not the latest CA, and an earlier CA may have been retired. Use the \
                 recovery key that was saved last, or give --new-ca"
            );
            authority::remove(&mut keys.files.tls);
        }
        if self.keys_dir.is_some() && !keys.files.tls.contains_key("ca.key") {
            keys.files.tls.remove("ca.crt");
            let warning = "the CA's key is in neither the backup nor the recovery key. With a new CA, nodes must join again";
            state.warnings.push(warning.to_owned());
        }
        Ok(())
    }

    /// The refusal of a key that opens only this earlier state.
    pub(super) fn explain_stale(&self, opened: &RecoveredState) -> String {
        let revision = opened.contents.scalars.revision;
        let time = api_kinds::time::rfc3339(opened.time_us);
        // The latest CA is locked, and the earlier one may have been retired.
        let new_ca = if self.keys_dir.is_some() { " --new-ca" } else { "" };
        format!(
            "wrong key: it was saved before secrets.key was rotated. The backups are intact.\n  \
             For this state, use the recovery key that was saved last.\n  \
             This key restores everything up to {time}, with its Secrets: give --at {revision}{new_ca}\n  \
             If you need the later changes more, --without-secrets restores the objects that are not encrypted"
        )
    }

    fn explain(&self, locked: &[u32], state: &RecoveredState) -> String {
        let ids = Vec::from_iter(locked.iter().collect::<BTreeSet<_>>());
        let or_passphrase = if state.keys.is_some() { " or --passphrase-file" } else { "" };
        let given = self
            .recovery_key
            .as_ref()
            .or(self.passphrase_file.as_ref())
            .or(self.secrets_key.as_ref());
        match given {
            Some(path) => format!(
                "wrong key: {} does not decrypt this backup, which is intact. It belongs to another cluster, or was saved before \
                 secrets.key was rotated",
                path.display()
            ),
            None if ids.is_empty() => {
                "the backup's CA and settings are encrypted: give --recovery-key".to_owned()
            }
            None => format!(
                "{} values are encrypted under keys {ids:?}: give the recovery key or the old cluster's secrets.key with \
                 --recovery-key{or_passphrase}",
                locked.len()
            ),
        }
    }

    /// Writes the keys for masters that are started by hand. Returns their keyring.
    pub(super) fn write(&self, Keys { keyring, mut files }: Keys) -> Result<Keyring> {
        let is_needed = keyring.is_some();
        let keyring = keyring.map_or_else(Keyring::generate, Ok)?;

        let mut wanted = Vec::new();
        if let Some(directory) = &self.keys_dir {
            files.tls.insert(SECRETS_KEY.to_owned(), keyring.file_text());
            wanted.extend(files.tls.into_iter().map(|(name, text)| (directory.join(name), text)));
            for (name, text) in files.settings {
                wanted.push((directory.join("settings").join(name), text));
            }
        }
        match &self.secrets_key {
            Some(path) if self.passphrase_file.is_some() => {
                wanted.push((path.clone(), keyring.file_text()))
            }
            None if is_needed && wanted.is_empty() => {
                bail!("the masters need secrets.key: give --keys-dir or --secrets-key")
            }
            _ => {}
        }

        wanted.retain(|(path, text)| {
            !std::fs::read_to_string(path).is_ok_and(|present| present == *text)
        });
        if let Some((path, _)) = wanted.iter().find(|(path, _)| path.exists()) {
            bail!(
                "{} exists, and is not the restored cluster's: a restore never overwrites a key",
                path.display()
            );
        }

        for (path, text) in wanted {
            let directory = path.parent().unwrap_or(Path::new("."));
            std::fs::create_dir_all(directory)
                .with_context(|| format!("creating {}", directory.display()))?;
            trireme_pki::write_private(&path, text.as_bytes())?;
        }
        Ok(keyring)
    }
}

impl Keys {
    /// Drops the CA, and rotates the keyring: the first backup must not hold the next CA under a
    /// key that may be stolen.
    fn replace(&mut self) -> Result<()> {
        authority::remove(&mut self.files.tls);
        let Some(keyring) = &mut self.keyring else { return Ok(()) };
        // This fails if no key is waiting to be promoted.
        let _ = keyring.promote();
        keyring.add()?;
        keyring.promote()?;
        keyring.retire()
    }

    /// Adds the files of a backup. They take precedence over those of a recovery key, which may be
    /// from before a rotation.
    fn add(&mut self, mut files: ClusterFiles) -> Result<()> {
        let theirs =
            Keyring::parse(&files.tls.remove(SECRETS_KEY).unwrap_or_default(), "the backup")?;
        if let Some(given) = &self.keyring {
            theirs.wrap_like(given);
        }
        if self.keyring.as_ref().is_none_or(|given| theirs.has_keys_of(given)) {
            self.keyring = Some(theirs);
        }

        if !files.tls.contains_key("ca.key") {
            files.tls.remove("ca.crt");
        }
        self.files.tls.extend(files.tls);
        self.files.settings.extend(files.settings);
        Ok(())
    }

    /// The id of the key of a value that cannot be decrypted.
    fn missing_for(&self, record: &VersionRecord) -> Option<u32> {
        let Some(Payload::Sealed { key_id, nonce, ciphertext, .. }) = &record.payload else {
            return None;
        };
        let plain = self
            .keyring
            .as_ref()
            .and_then(|keyring| keyring.open(&record.key, *key_id, nonce, ciphertext));
        plain.is_none().then_some(*key_id)
    }

    fn drop_locked(&self, state: &mut RecoveredState) -> Result<()> {
        let mut lost = LostObjects::default();
        let is_lost = |(_, record): &mut (_, VersionRecord)| {
            self.missing_for(record).is_some() || record.key == INHERITED_KEYS
        };
        for (_, record) in state.contents.versions.extract_if(.., is_lost) {
            let key = String::from_utf8_lossy(&record.key);
            state
                .warnings
                .push(format!("{} is not restored", key.trim_start_matches("/registry/core/")));
            lost.insert(&key);
        }

        for (_, record) in &mut state.contents.versions {
            state.warnings.extend(lost.detach(record, self.keyring.as_ref())?);
        }
        state.contents.history = None;
        Ok(())
    }

    /// Encrypts what the store keeps encrypted and an etcd snapshot holds in the clear.
    fn encrypt_plain(&mut self, contents: &mut Contents) -> Result<()> {
        let prefixes: Vec<String> =
            KINDS.iter().filter(|kind| kind.sealed).map(|kind| kind.key_prefix()).collect();
        for (_, record) in &mut contents.versions {
            if let Some(Payload::Object { json, splice_at }) = &record.payload
                && prefixes.iter().any(|prefix| record.key.starts_with(prefix.as_bytes()))
            {
                let keyring = self.keyring.take().map_or_else(Keyring::generate, Ok)?;
                record.payload =
                    Some(self.keyring.insert(keyring).seal(&record.key, json, *splice_at));
            }
        }
        Ok(())
    }
}

/// As much of `installation.json` as the objects tell, for a backup whose files are missing or
/// locked.
fn shared_settings(contents: &Contents) -> Option<String> {
    let (_, record) = contents.versions.iter().find(|(_, record)| record.key == SHARED_SETTINGS)?;
    let Some(Payload::Object { json, .. }) = &record.payload else { return None };
    let object: Value = api_json::from_slice(json).ok()?;
    let shared: Value =
        api_json::from_slice(ConfigMap::of(&object).data().get("settings")?.as_bytes()).ok()?;
    Some(json!({"shared": shared}).to_string())
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};

    use super::*;

    #[test]
    fn a_recovery_key_under_the_wrong_flag_is_not_called_damaged() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("recovery.key");
        let keyring = Keyring::generate().unwrap().file_text();
        let files = api_json::json!({"tls": {"secrets.key": keyring}, "settings": {}});
        std::fs::write(&path, files.to_string()).unwrap();

        let restore = clap::Command::new("restore").arg(clap::Arg::new("dir").long("dir"));
        let command = KeyArgs::augment_args(restore);
        let matches =
            command.get_matches_from(["restore", "--secrets-key", path.to_str().unwrap()]);
        let args = KeyArgs::from_arg_matches(&matches).unwrap();
        let error = args.read().err().unwrap().to_string();
        assert!(error.ends_with("use --recovery-key"), "{error}");
    }
}
