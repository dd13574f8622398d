//! `trireme config set`: changes settings of the cluster on all masters.
//!
//! Every master checks the change before any master restarts. Then they get it one at a time. At
//! the end the cluster is compared with its earlier state. If a step fails, all masters go back.

use anyhow::{Context, Result, bail, ensure};
use futures::future::LocalBoxFuture;
use trireme_operations::settings::SettingsBundle;
use trireme_process::confirmation::Confirmation;
use trireme_process::say;

use super::change::{MasterChange, changeable};
use super::comparison::Baseline;
use super::masters::{CheckedMaster, Masters, RolloutArgs};
use super::rollout::runs_with;
use crate::backups::{confirmation, location};
use crate::layout::{BACKUPS, Installation};
use crate::steps::Steps;
use crate::{cluster_settings, losses, settings, settings_change};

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
    #[command(flatten)]
    confirmation: Confirmation,
}

/// Runs `trireme config set`.
pub fn run(args: Args) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let masters = Masters::connect(&args.rollout).await?;
        let bundle = read_bundle(&args).context("nothing was changed")?;
        let planned =
            masters.check_files(&bundle, args.dry_run).await.context("nothing was changed")?;
        let losses = losses(&planned, &bundle).await.context("nothing was changed")?;
        losses::confirm(losses, args.confirmation, args.dry_run)?;

        let steps = Steps::new(args.dry_run);
        for path in bundle.files.keys() {
            steps.begin(format_args!("give every master {path}"));
        }
        if args.dry_run {
            for (done, master) in planned.iter().enumerate() {
                announce(&steps, master, done, planned.len());
            }
            say!("Nothing was changed (--dry-run).");
            return Ok(());
        }

        let baseline = Baseline::begin(&masters.rollout, &bundle).await;
        let baseline = baseline.context("nothing was changed")?;
        let change = MasterChange::Settings { id: baseline.id.clone(), bundle: bundle.clone() };
        let applied = apply(&steps, &masters, &planned, &change, &baseline, &bundle).await;
        baseline.end()?;
        applied?;
        finish(&masters, &change, &bundle).await
    })
}

fn announce(steps: &Steps, master: &CheckedMaster, done: usize, count: usize) {
    steps.begin(format_args!("change {} ({} of {count})", master.member.name, done + 1));
}

/// Changes the masters and compares the cluster, or else takes the change back.
async fn apply(
    steps: &Steps,
    masters: &Masters,
    planned: &[CheckedMaster],
    change: &MasterChange,
    baseline: &Baseline,
    bundle: &SettingsBundle,
) -> Result<()> {
    let id = &baseline.id;
    for (done, master) in planned.iter().enumerate() {
        announce(steps, master, done, planned.len());
        if let Err(error) = masters.rollout.change(&master.member, change).await {
            let result = take_back(masters, &planned[..done], id).await;
            bail!("{}: {error:#}\n\n{result}", master.member.name);
        }
    }
    if let Err(error) = baseline.compare(&masters.rollout, bundle).await {
        bail!("{error:#}\n\n{}", take_back(masters, planned, id).await);
    }
    Ok(())
}

/// The checked settings of the command line, with their files.
fn read_bundle(args: &Args) -> Result<SettingsBundle> {
    let mut bundle = SettingsBundle::default();
    for (key, mut values) in settings::grouped(&args.settings) {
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
        let default = if key == "backup-to" { vec![BACKUPS.to_owned()] } else { Vec::new() };
        bundle.values.insert(key.clone(), default);
    }
    bundle.variables = location::shell_variables(&bundle.values);

    // Here the files are in place, so this check finds faults in them that the other masters
    // cannot.
    let mut installation = Installation::read()?.context("the installation is gone")?;
    settings_change::of_cluster(&mut installation, &bundle)?.check_start()?;
    cluster_settings::relocate_files(&mut bundle)?;
    Ok(bundle)
}

/// What the masters would lose by the change.
async fn losses(planned: &[CheckedMaster], change: &SettingsBundle) -> Result<Vec<String>> {
    let mut losses = Vec::new();
    for CheckedMaster { member, .. } in planned {
        let running = cluster_settings::fetch(&member.api_address).await;
        let running = running.with_context(|| member.name.clone())?;
        let mut next = running.clone();
        next.values.extend(change.values.clone());
        next.files.extend(change.files.clone());

        losses.extend(losses::of_tokens(&running, &next));
        losses.extend(losses::of_master(&running.values, &next.values, &member.api_address).await);
    }
    Ok(losses)
}

/// Takes the change back on the masters that have it. Returns the result in words.
async fn take_back(masters: &Masters, changed: &[CheckedMaster], id: &str) -> String {
    let change = MasterChange::Revert { id: id.to_owned() };
    for CheckedMaster { member, .. } in changed.iter().rev() {
        say!("  take the change back on {}", member.name);
        if let Err(error) = masters.rollout.change(member, &change).await {
            return format!(
                "{} cannot go back: {error:#}\nWhen all masters serve, run this command again, with \
                 the new or the earlier values.",
                member.name
            );
        }
    }
    "The masters have the settings that they had before this command.".to_owned()
}

async fn finish(masters: &Masters, change: &MasterChange, bundle: &SettingsBundle) -> Result<()> {
    // A master may have joined meanwhile, through one that had the earlier settings.
    let members = masters.rollout.members_in_order().await?;
    for member in &members {
        let checked = runs_with(change, &member.api_address).await;
        checked.with_context(|| format!("run this command again for {}", member.name))?;
    }

    say!("Every master runs with the new settings.");
    if bundle.values.keys().any(|key| location::is_backup_setting(key)) {
        for member in &members {
            say!("\nOn {}:", member.name);
            confirmation::print(&member.api_address).await;
        }
    }
    Ok(())
}
