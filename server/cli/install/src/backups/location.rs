//! The backup location of an installation: S3 keys for the master's unit, and the same location for
//! masters that join.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use trireme_operations::settings::SettingsBundle;
use trireme_process::say;

use crate::args::Args;
use crate::layout::Settings;
use crate::steps::Steps;
use crate::units;

/// The unit's variables for S3. Only root may read it.
pub const S3_ENVIRONMENT: &str = "/etc/trireme/s3.env";
/// The variables that are passed on, each with the setting that replaces it.
const VARIABLES: [(&str, &str); 7] = [
    ("AWS_ACCESS_KEY_ID", ""),
    ("AWS_SECRET_ACCESS_KEY", ""),
    ("AWS_SESSION_TOKEN", ""),
    ("AWS_ENDPOINT_URL", "s3-endpoint"),
    ("AWS_REGION", "s3-region"),
    ("AWS_CA_BUNDLE", "s3-ca"),
    ROLE,
];
/// The variable and the setting that replace the keys by the machine's instance role.
const ROLE: (&str, &str) = ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "s3-metadata-endpoint");

type Variables = BTreeMap<String, String>;

pub fn is_backup_setting(key: &str) -> bool {
    key.starts_with("backup-") || key.starts_with("s3-")
}

/// The value of a `--server-setting`.
pub(super) fn setting<'a>(args: &'a Args, key: &str) -> Option<&'a str> {
    args.server_settings.iter().rfind(|(found, _)| found == key).map(|(_, value)| value.as_str())
}

/// The variables with which the installed master reaches its bucket; none unless root asks.
pub fn stored_variables() -> Variables {
    let text = fs::read_to_string(S3_ENVIRONMENT).unwrap_or_default();
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    pairs
        .map(|(name, value)| (name.to_owned(), value.trim_matches(['\'', '"']).to_owned()))
        .collect()
}

/// Gives the unit this shell's keys, if the command names a bucket.
pub fn pass_keys(steps: &Steps, args: &Args) -> Result<()> {
    let settings = args
        .server_settings
        .iter()
        .map(|(key, value)| (key.clone(), vec![value.clone()]))
        .collect();
    update_variables(steps, &settings, &shell_variables(&settings))
}

fn names_bucket(settings: &Settings) -> bool {
    settings.get("backup-to").into_iter().flatten().any(|location| location.starts_with("s3://"))
}

/// This shell's variables, if the settings name a bucket.
pub fn shell_variables(settings: &Settings) -> Variables {
    let mut variables = Variables::new();
    if names_bucket(settings) {
        variables.extend(
            VARIABLES
                .into_iter()
                .filter_map(|(name, _)| Some((name.to_owned(), std::env::var(name).ok()?))),
        );
        variables.retain(|_, value| !value.is_empty());
    }

    if variables.contains_key("AWS_SESSION_TOKEN") {
        say!(
            "warning: backups stop when AWS_SESSION_TOKEN expires. Use permanent keys, or an instance role."
        );
    }
    variables
}

/// Writes the result of [`variables_after`] to the unit's environment file.
pub fn update_variables(steps: &Steps, changed: &Settings, given: &Variables) -> Result<()> {
    write_variables(steps, &variables_after(changed, given)?)
}

/// The unit's variables with the given ones, and without those that would override a changed
/// setting. Empty if the change does not concern them.
pub fn variables_after(changed: &Settings, given: &Variables) -> Result<Variables> {
    let is_concerned =
        names_bucket(changed) || VARIABLES.iter().any(|(_, key)| changed.contains_key(*key));
    if !is_concerned {
        return Ok(Variables::new());
    }

    let mut variables = stored_variables();
    if given.contains_key("AWS_ACCESS_KEY_ID") {
        variables.remove("AWS_SESSION_TOKEN");
    }
    variables.extend(given.clone());
    for (name, _) in VARIABLES.into_iter().filter(|(_, key)| changed.contains_key(*key)) {
        variables.remove(name);
    }

    ensure!(
        !names_bucket(changed) || has_access(changed, &variables),
        "backups to s3:// need AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_EC2_METADATA_SERVICE_ENDPOINT: \
         set them for this command (sudo drops them), or choose a directory as backup-to"
    );
    Ok(variables)
}

fn has_access(settings: &Settings, variables: &Variables) -> bool {
    has_credentials(variables) || settings.contains_key(ROLE.1) || has_own_drop_in()
}

fn has_credentials(variables: &Variables) -> bool {
    let has_keys = variables.contains_key("AWS_ACCESS_KEY_ID")
        && variables.contains_key("AWS_SECRET_ACCESS_KEY");
    has_keys || variables.contains_key(ROLE.0)
}

/// Whether the administrator gives the unit its keys.
fn has_own_drop_in() -> bool {
    let files = fs::read_dir(units::drop_ins(units::MASTER)).into_iter().flatten().flatten();
    let mut texts = files.filter_map(|file| fs::read_to_string(file.path()).ok());
    texts.any(|text| text.contains("AWS_ACCESS_KEY_ID") || text.contains("EnvironmentFile=/"))
}

/// Without variables the file stays as it is.
fn write_variables(steps: &Steps, variables: &Variables) -> Result<()> {
    let mut text = String::new();
    for (name, value) in VARIABLES.iter().filter_map(|(name, _)| variables.get_key_value(*name)) {
        ensure!(
            !value.contains(['\'', '\n', '\r']),
            "{name} must not contain an apostrophe or a line break"
        );
        text.push_str(&format!("{name}='{value}'\n"));
    }

    if !text.is_empty() {
        units::write(steps, units::MASTER, Path::new(S3_ENVIRONMENT), text.as_bytes(), 0o600)?;
    }

    if !text.is_empty() || Path::new(S3_ENVIRONMENT).exists() {
        let path = units::drop_ins(units::MASTER).join("s3.conf");
        let drop_in = format!("[Service]\nEnvironmentFile=-{S3_ENVIRONMENT}\n");
        units::write(steps, units::MASTER, &path, drop_in.as_bytes(), 0o644)?;
    }
    Ok(())
}

/// Leaves the cluster's location out if a joining master has one of its own, or cannot use it.
pub fn keep_usable(bundle: &mut SettingsBundle, own: &Settings) {
    let location = bundle.values.get("backup-to").map(|values| values.concat()).unwrap_or_default();
    let lacks_keys = names_bucket(&bundle.values) && !has_access(&bundle.values, &bundle.variables);
    if own.contains_key("backup-to") {
        bundle.values.retain(|key, _| !key.starts_with("s3-"));
    } else if lacks_keys || is_missing(&location) {
        warn_of_no_access(&location);
        bundle.values.remove("backup-to");
    }

    if has_own_drop_in() {
        bundle.variables.retain(|name, _| {
            VARIABLES.iter().any(|(known, key)| known == name && !key.is_empty())
        });
    }
}

/// Whether a value is a path that this machine does not have.
pub fn is_missing(value: &str) -> bool {
    value.starts_with('/') && !Path::new(value).exists()
}

fn warn_of_no_access(what: &str) {
    say!("  warning: this machine has no access to {what}, so it keeps backups on its own disk");
}
