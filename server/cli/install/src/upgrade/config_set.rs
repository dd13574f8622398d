//! `trireme config set`: changes settings of the cluster on all masters, one at a time, and takes
//! them back if one does not serve.

use anyhow::{Context, Result, bail, ensure};
use futures::future::LocalBoxFuture;
use trireme_operations::settings::SettingsBundle;
use trireme_process::config_errors::ConfigErrors;
use trireme_process::say;

use super::apply::new_challenge;
use super::change::{MasterChange, changeable};
use super::masters::{CheckedMaster, Masters, RolloutArgs};
use super::rollout::runs_with;
use crate::backups::{location, verdict};
use crate::layout::{BACKUPS, Installation, SERVER_SETTINGS};
use crate::steps::Steps;
use crate::{cluster_settings, preflight, settings_file};

/// The issuer and audience of tokens without a setting. Masters always accept it.
const BUILT_IN_ISSUER: &str = "https://kubernetes.default.svc.cluster.local";
const ISSUER: &str = "service-account-issuer";
const KEY_FILE: &str = "service-account-key-file";

/// `trireme config set`
#[derive(Debug, clap::Args)]
pub struct Args {
    /// A flag of `trireme server` whose scope is the cluster. A file that it names is copied to all
    /// masters.
    #[arg(value_name = "KEY=VALUE", value_parser = crate::args::setting, required_unless_present = "unset")]
    settings: Vec<(String, String)>,
    /// Reset a setting to its default.
    #[arg(long, value_name = "KEY", value_delimiter = ',')]
    unset: Vec<String>,
    #[command(flatten)]
    rollout: RolloutArgs,
    /// Check the settings and the cluster, and print the steps, but change nothing.
    #[arg(long)]
    dry_run: bool,
}

/// Runs the command.
pub fn run(args: Args) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let masters = Masters::connect(&args.rollout).await?;
        let bundle = read_bundle(&args).context("nothing was changed")?;
        let planned = plan(&masters, &bundle).await.context("nothing was changed")?;
        let changes_backups = bundle.values.keys().any(|key| location::is_backup_setting(key));
        let steps = Steps::new(args.dry_run);
        for path in bundle.files.keys() {
            steps.begin(format_args!("give every master {path}"));
        }

        let id = new_challenge();
        let change = MasterChange::Settings { id: id.clone(), bundle };
        for (done, CheckedMaster { member, .. }) in planned.iter().enumerate() {
            if steps.begin(format_args!(
                "change {} ({} of {})",
                member.name,
                done + 1,
                planned.len()
            )) && let Err(error) = masters.rollout.change(member, &change).await
            {
                bail!(
                    "{}: {error:#}\n\n{}",
                    member.name,
                    revert(&masters, &planned[..done], id).await
                );
            }
        }
        if args.dry_run {
            say!("Nothing was changed (--dry-run).");
            return Ok(());
        }

        // A master may have joined meanwhile, through one that had the earlier settings.
        for member in masters.rollout.members_in_order().await? {
            let checked = runs_with(&change, &member.api_address).await;
            checked.with_context(|| format!("run this command again for {}", member.name))?;
        }
        if changes_backups
            && let Some(installation) = Installation::read()?
            && let Err(error) =
                location::publish_without_new_keys(&masters.rollout.client, &installation).await
        {
            say!("warning: {error:#}");
        }
        say!("Every master runs with the new settings.");
        if changes_backups {
            for CheckedMaster { member, .. } in &planned {
                say!("\nOn {}:", member.name);
                verdict::print(&member.api_address).await;
            }
        }
        Ok(())
    })
}

/// The checked settings of the command line, with their files.
fn read_bundle(args: &Args) -> Result<SettingsBundle> {
    let mut bundle = SettingsBundle::default();
    for (key, mut values) in preflight::grouped(&args.settings) {
        ensure!(!args.unset.contains(&key), "{key} is both set and unset");
        if changeable(&key)?.names_files() {
            for path in &mut values {
                *path = std::path::absolute(&*path)?.display().to_string();
                bundle.add_file(path)?;
            }
        }
        bundle.values.insert(key, values);
    }
    for key in &args.unset {
        changeable(key)?;
        bundle.values.insert(
            key.clone(),
            if key == "backup-to" { vec![BACKUPS.to_owned()] } else { Vec::new() },
        );
    }
    bundle.variables = location::shell_variables(&bundle.values);
    cluster_settings::relocate_files(&mut bundle)?;

    let mut errors = ConfigErrors::default();
    let edited = settings_file::edit(&std::fs::read_to_string(SERVER_SETTINGS)?, &bundle.values)
        .context(SERVER_SETTINGS)?;
    preflight::check_settings("server", &settings_file::parse(&edited)?, &mut errors)?;
    errors.into_result().map(|()| bundle)
}

async fn plan(masters: &Masters, bundle: &SettingsBundle) -> Result<Vec<CheckedMaster>> {
    let mut planned = masters.check().await?;
    for CheckedMaster { member, .. } in &planned {
        let running = cluster_settings::fetch(&member.api_address)
            .await
            .with_context(|| member.name.clone())?;
        check_nothing_is_lost(&running.unwrap_or_default(), bundle)
            .context("only `trireme install --server-setting` on each master makes this change")?;
    }
    // No other master may be down while one with an open order rolls back. This machine is last,
    // because a file that was edited in place has no earlier content to go back to.
    planned.sort_by_key(|it| (!it.has_open_order, it.member.name == masters.own_name));
    Ok(planned)
}

/// Refuses a change that invalidates tokens or deletes data, which going back would not repair.
fn check_nothing_is_lost(running: &SettingsBundle, change: &SettingsBundle) -> Result<()> {
    let mut next = running.clone();
    next.values.extend(change.values.clone());
    next.files.extend(change.files.clone());

    let accepts = |bundle: &SettingsBundle, issuer: &str| {
        issuer == BUILT_IN_ISSUER || items(bundle, ISSUER).contains(&issuer)
    };
    for issuer in items(running, ISSUER) {
        ensure!(accepts(&next, issuer), "tokens of the issuer {issuer} would be refused");
    }
    if let Some(first) = items(&next, ISSUER).first() {
        let present = items(running, ISSUER).first().copied().unwrap_or(BUILT_IN_ISSUER);
        ensure!(
            accepts(running, first),
            "masters would refuse each other's tokens, unless {first} is first added after {present}"
        );
    }
    for audience in audiences(running) {
        let is_implied = audience == BUILT_IN_ISSUER
            && items(running, ISSUER).is_empty()
            && items(&next, ISSUER).is_empty();
        ensure!(
            is_implied || audiences(&next).contains(&audience),
            "tokens for the audience {audience} would be refused"
        );
    }
    for path in items(running, KEY_FILE) {
        let has_keys = |other: &str| match running.files.get(path).zip(next.files.get(other)) {
            Some((keys, text)) => text.contains(keys.trim()),
            None => other == path,
        };
        ensure!(
            items(&next, KEY_FILE).into_iter().any(has_keys),
            "tokens of the keys in {path} would be refused"
        );
    }
    for key in ["history-keep", "history-bytes"] {
        let setting = changeable(key)?;
        let is_zero = |bundle: &SettingsBundle| {
            bundle.values.get(key).is_some_and(|values| setting.normalize(values) == ["0"])
        };
        ensure!(is_zero(running) || !is_zero(&next), "{key} of 0 would delete the history");
    }
    Ok(())
}

fn items<'a>(bundle: &'a SettingsBundle, key: &str) -> Vec<&'a str> {
    bundle.values.get(key).into_iter().flatten().flat_map(|value| value.split(',')).collect()
}

fn audiences(bundle: &SettingsBundle) -> Vec<&str> {
    let chosen = [items(bundle, "api-audiences"), items(bundle, ISSUER)]
        .into_iter()
        .find(|list| !list.is_empty());
    chosen.unwrap_or_else(|| vec![BUILT_IN_ISSUER])
}

/// Takes the change back on the masters that have it. Returns the result in words.
async fn revert(masters: &Masters, changed: &[CheckedMaster], id: String) -> String {
    let change = MasterChange::Revert { id };
    for CheckedMaster { member, .. } in changed.iter().rev() {
        say!("  take the change back on {}", member.name);
        if let Err(error) = masters.rollout.change(member, &change).await {
            return format!(
                "{} cannot go back: {error:#}\nWhen all masters serve, run this command again, with the new or the earlier values.",
                member.name
            );
        }
    }
    "The other masters have the settings that they had before this command.".to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_that_invalidate_tokens_or_data_are_refused() {
        for (key, before, after, is_allowed) in [
            (ISSUER, "a", "a,b", true),
            (ISSUER, "a,b", "b,a", true),
            (ISSUER, "a", "b,a", false),
            (ISSUER, "a,b", "a", false),
            (ISSUER, "a", "", false),
            ("api-audiences", "a", "a b", true),
            ("api-audiences", "a", "b", false),
            (KEY_FILE, "a", "a b", true),
            (KEY_FILE, "a", "", false),
            ("history-keep", "", "1d", true),
            ("history-keep", "", "0s", false),
        ] {
            let bundle = |text: &str| SettingsBundle {
                values: [(key.to_owned(), text.split_whitespace().map(str::to_owned).collect())]
                    .into(),
                ..SettingsBundle::default()
            };
            assert_eq!(
                check_nothing_is_lost(&bundle(before), &bundle(after)).is_ok(),
                is_allowed,
                "{key}: {before} to {after}"
            );
        }
    }
}
