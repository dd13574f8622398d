//! A change of this machine's settings: how it is checked, written and taken back.
//!
//! `trireme install` and the orders of `trireme config set` both go through here. The earlier files
//! are saved, and the units that must restart are marked, before any file changes. So a command
//! that is interrupted can be repeated, or taken back.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use trireme_master::ClusterSetting;
use trireme_pki::read_file;
use trireme_process::config_errors::ConfigErrors;

use crate::backups::location::S3_ENVIRONMENT;
use crate::layout::{ETC, Installation, NODE_SETTINGS, RECORD, SERVER_SETTINGS, Settings, USER};
use crate::steps::{Steps, output};
use crate::{settings, settings_file, units};

/// Holds [`EarlierFiles`]. Only root may read it.
const EARLIER_FILES: &str = "/var/lib/trireme-upgrade/before-change.json";

/// The keys that a command sets or resets.
#[derive(Default)]
pub struct Keys {
    pub server: BTreeSet<String>,
    pub node: BTreeSet<String>,
    /// Whether the master's file is checked even without a key.
    pub checks_master: bool,
}

/// The edit of one settings file.
struct Edit {
    file: &'static str,
    unit: &'static str,
    text: String,
    before: Settings,
    after: Settings,
}

/// A change that every parser has accepted.
pub struct SettingsChange {
    edits: Vec<Edit>,
    /// The files that the master's settings name, by path.
    files: BTreeMap<String, String>,
}

/// The files before the latest change.
#[derive(Serialize, Deserialize)]
struct EarlierFiles {
    id: String,
    /// By path; `None` for one that did not exist.
    texts: BTreeMap<String, Option<String>>,
}

impl EarlierFiles {
    fn read(id: &str) -> Result<Self> {
        let earlier: Self = api_json::from_slice(&fs::read(EARLIER_FILES).context(EARLIER_FILES)?)?;
        ensure!(earlier.id == id, "another command has changed its settings since");
        Ok(earlier)
    }
}

impl SettingsChange {
    /// Edits the settings files in memory, so that these keys, and those that follow from the
    /// installation, have the values of `next`. All else in them stays, and is checked too.
    pub fn new(
        earlier: &Installation,
        next: &Installation,
        keys: Keys,
        files: BTreeMap<String, String>,
    ) -> Result<Self> {
        let of_master = [earlier, next].map(|installation| settings::of_master(installation, ""));
        let of_node = [earlier, next].map(|installation| settings::of_node(installation, None));

        let mut errors = ConfigErrors::default();
        let mut edits = Vec::new();
        let Keys { server, node, checks_master } = keys;
        for (file, unit, command, mut keys, [old, new]) in [
            (SERVER_SETTINGS, units::MASTER, "server", server, of_master),
            (NODE_SETTINGS, units::NODE, "agent", node, of_node),
        ] {
            let derived = old.keys().chain(new.keys()).filter(|key| old.get(*key) != new.get(*key));
            keys.extend(derived.cloned());
            let is_concerned = !keys.is_empty() || (checks_master && unit == units::MASTER);
            if !is_concerned || !Path::new(file).exists() {
                continue;
            }

            let value = |key: &String| (key.clone(), new.get(key).cloned().unwrap_or_default());
            let present = read_file(Path::new(file))?;
            let text =
                settings_file::edit(&present, &keys.iter().map(value).collect()).context(file)?;
            let before = settings_file::parse(&present)?;
            let after = settings_file::parse(&text)?;
            settings_file::check_settings(command, &after, &mut errors)?;
            edits.push(Edit { file, unit, text, before, after });
        }

        errors.into_result()?;
        Ok(Self { edits, files })
    }

    /// The master's settings before and after the change, if it concerns them.
    pub fn of_master(&self) -> Option<(&Settings, &Settings)> {
        let edit = self.edits.iter().find(|edit| edit.unit == units::MASTER)?;
        Some((&edit.before, &edit.after))
    }

    /// Checks the master's settings against each other and their files, as its start would. The
    /// check needs the files in place, so it is skipped if this change brings a new one.
    pub fn check_start(&self) -> Result<()> {
        let Some((before, after)) = self.of_master() else { return Ok(()) };
        if let Some([location]) = after.get("backup-to").map(Vec::as_slice)
            && before.get("backup-to") != after.get("backup-to")
        {
            ensure!(
                location.starts_with('/') || location.contains("://"),
                "backup-to must be an absolute path or s3://bucket/prefix, not {location:?}"
            );
        }

        if self.files.iter().any(|(path, text)| !has_text(path, text)) {
            return Ok(());
        }
        settings_file::check_master_start(after)
    }

    /// Saves the earlier files under `id`, and writes the new ones.
    pub fn apply(&self, steps: &Steps, id: &str) -> Result<()> {
        let has_new_text = self.edits.iter().any(|edit| !has_text(edit.file, &edit.text));
        if !steps.is_dry_run && (has_new_text || !self.files.is_empty() || id != BY_INSTALL) {
            self.save_earlier(id)?;
        }

        write_files(steps, &self.files)?;
        for edit in &self.edits {
            if !steps.is_dry_run && !mean_the_same(&edit.before, &edit.after) {
                units::mark_outdated(edit.unit)?;
            }
            settings_file::replace(steps, edit.file, &edit.text)?;
        }
        Ok(())
    }

    fn save_earlier(&self, id: &str) -> Result<()> {
        // An interrupted run has saved them already, and may have changed some.
        let mut texts = EarlierFiles::read(id).map(|earlier| earlier.texts).unwrap_or_default();
        let edited = self.edits.iter().map(|edit| edit.file);
        for path in
            self.files.keys().map(String::as_str).chain(edited).chain([RECORD, S3_ENVIRONMENT])
        {
            if !texts.contains_key(path) {
                let text = Path::new(path).exists().then(|| read_file(Path::new(path)));
                texts.insert(path.to_owned(), text.transpose()?);
            }
        }

        let earlier = api_json::to_vec(&EarlierFiles { id: id.to_owned(), texts })?;
        crate::steps::replace(Path::new(EARLIER_FILES), &earlier, 0o600)
    }
}

/// The id of a change by `trireme install`, which only its own repetition continues.
pub const BY_INSTALL: &str = "install";

fn has_text(path: &str, text: &str) -> bool {
    read_file(Path::new(path)).is_ok_and(|present| present == text)
}

/// Whether two sets of settings differ only in spelling, such as `6h` and `360m`.
pub fn mean_the_same(one: &Settings, other: &Settings) -> bool {
    one.keys().chain(other.keys()).all(|key| {
        let [one, other] =
            [one, other].map(|settings| settings.get(key).map_or(&[][..], Vec::as_slice));
        one == other
            || ClusterSetting::find(key)
                .is_some_and(|setting| setting.normalize(one) == setting.normalize(other))
    })
}

/// Writes files for the master to read.
pub fn write_files(steps: &Steps, files: &BTreeMap<String, String>) -> Result<()> {
    const GROUP_READS: u32 = 0o040;
    for (path, text) in files {
        debug_assert!(path.starts_with(ETC), "root writes a setting's file only there");
        units::write(steps, units::MASTER, Path::new(path), text.as_bytes(), 0o640)?;
        if steps.is_dry_run {
            continue;
        }

        // Also if the file had this content, as on the machine where root wrote it.
        let file = fs::metadata(path)?;
        if file.gid().to_string() != output(&["id", "--group", USER])?.trim()
            || file.mode() & GROUP_READS == 0
        {
            output(&["chgrp", USER, path])?;
            output(&["chmod", "g+r", path])?;
        }
    }
    Ok(())
}

/// Plans the change of the master's settings and files to those of `bundle`. Keys without values
/// are reset.
pub fn of_cluster(
    installation: &mut Installation,
    bundle: &trireme_operations::settings::SettingsBundle,
) -> Result<SettingsChange> {
    let earlier = installation.clone();
    installation.server_settings.extend(bundle.values.clone());
    installation.server_settings.retain(|_, values| !values.is_empty());
    let keys = Keys {
        server: bundle.values.keys().cloned().collect(),
        checks_master: true,
        ..Keys::default()
    };
    SettingsChange::new(&earlier, installation, keys, bundle.files.clone())
}

/// The installation from before the change with this id, while that can be taken back.
pub fn earlier_installation(id: &str) -> Option<Installation> {
    api_json::from_str(EarlierFiles::read(id).ok()?.texts.get(RECORD)?.as_ref()?).ok()
}

/// Puts the earlier files back, and marks the units that must read them again.
pub fn take_back(steps: &Steps, id: &str) -> Result<()> {
    let earlier = EarlierFiles::read(id)?;
    let mark = |path: &str| match path {
        RECORD => Ok(()),
        NODE_SETTINGS => units::mark_outdated(units::NODE),
        _ => units::mark_outdated(units::MASTER),
    };

    for (path, text) in &earlier.texts {
        if let Some(text) = text.as_ref().filter(|text| !has_text(path, text)) {
            mark(path)?;
            settings_file::replace(steps, path, text)?;
        }
    }

    // Last, so that no setting names a missing file.
    for (path, _) in earlier.texts.iter().filter(|(_, text)| text.is_none()) {
        if Path::new(path).exists() {
            mark(path)?;
            steps.run(&["rm", "--force", path])?;
        }
    }
    Ok(())
}

/// Ends the change with this id: it can no longer be taken back.
pub fn forget(id: &str) -> Result<()> {
    if EarlierFiles::read(id).is_ok() {
        fs::remove_file(EARLIER_FILES)?;
    }
    Ok(())
}
