//! `trireme install` and `trireme uninstall`: this machine becomes a master or a node under
//! systemd, and stops being one.
//!
//! Every step first checks whether it is done, so a second run changes nothing, and a run that
//! failed can be repeated.

mod address_hint;
mod args;
mod backups;
mod cluster_settings;
pub mod config_show;
mod inheritance;
mod kms;
mod kubelet;
mod layout;
mod losses;
mod master;
mod move_out;
mod node;
mod node_identity;
mod preflight;
mod private_master;
mod reconfigure;
mod runtime;
mod settings;
mod settings_change;
mod settings_file;
mod steps;
mod take_over;
pub mod uninstall;
mod units;
pub mod upgrade;

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use futures::future::LocalBoxFuture;
use trireme_process::say;

pub use self::args::Args;
use self::args::JoinToken;
pub use self::backups::location::stored_variables as s3_variables;
use self::layout::{BINARY, KUBECTL_PLUGIN, LIB};
pub use self::layout::{ETC, Installation, SERVER_SETTINGS, TLS};
pub use self::master::access as administrator_access;
pub use self::move_out::move_out;
use self::steps::Steps;
pub use self::steps::wait_until;
pub use self::units::{MASTER as MASTER_UNIT, NODE as NODE_UNIT};

/// Runs `trireme install`.
pub fn run(mut args: Args) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        if args.take_over || take_over::is_unfinished() {
            return Box::pin(take_over::run(&mut args)).await;
        }

        let joins_other_cluster =
            Box::pin(reconfigure::cluster_change::prepare_join(&mut args)).await?;
        let staged = backups::restore::stage(&mut args)?;
        let changes_cluster =
            joins_other_cluster || staged.as_ref().is_some_and(|staged| staged.changes_cluster);
        let mut installation = if args.replace_kubelet {
            Box::pin(kubelet::check(&args)).await?
        } else {
            preflight::check(&args, changes_cluster).await?
        };

        if !changes_cluster && meets_other_builds(&installation)? {
            let checked = master::levels::check_running_cluster(&installation).await;
            checked.context("nothing was changed")?;
        }

        let steps = Steps::new(args.dry_run);
        let is_first = !installation.is_complete;
        if changes_cluster {
            reconfigure::cluster_change::set_aside(&steps, &args)?;
            if args.dry_run {
                say!("The rest is as on a new machine. Nothing was changed (--dry-run).");
                return Ok(());
            }
        }

        let change = Box::pin(reconfigure::begin(&steps, &args, &mut installation)).await?;
        say!("{}", installation.describe());
        if installation.is_master {
            backups::location::pass_keys(&steps, &args)?;
        }
        if let Some(staged) = staged {
            staged.place(&steps, &installation)?;
        }

        // The record comes first, so that `uninstall` finds an installation that has failed.
        steps.save(&installation)?;
        let is_upgrade = install_binary(&steps, &installation)?;
        master::link(&steps, Path::new(BINARY), KUBECTL_PLUGIN)?;

        let includes_node =
            installation.is_node && !changes_only_master(&args, &installation, is_upgrade);
        if includes_node {
            runtime::install(&steps, &args, &mut installation)?;
        }
        if installation.is_master {
            let started = master::install(&steps, &args, &mut installation, is_upgrade).await;
            // The node keeps its agent: a new one could learn neither pods nor Services.
            if let Some(missing) = change.take_back_on_error(started)? {
                change.finish(&args, &installation).await?;
                missing.print_next_steps(&installation);
                return Ok(());
            }
        }
        let upgrades_node = is_upgrade || units::runs_a_replaced_binary(units::NODE);
        if includes_node {
            Box::pin(kubelet::retire(&steps, &installation)).await?;
            let is_reissued = node_identity::reissue_if_revoked(&steps, &installation).await?;
            let started =
                Box::pin(node::install(&steps, &args, &installation, is_upgrade || is_reissued))
                    .await;
            change.take_back_on_error(started)?;
        }

        change.finish(&args, &installation).await?;
        upgrade::set_up(&steps, &installation).await?;
        if args.dry_run {
            say!("Nothing was changed (--dry-run).");
            return Ok(());
        }

        installation.is_complete = true;
        installation.has_left = false;
        installation.saved_recovery_key = None;
        steps.save(&installation)?;
        Box::pin(backups::restore::finish(&steps, &args, &installation)).await?;

        print_outcome(&steps, &args, &installation, is_first).await;
        if installation.is_node && (is_first || upgrades_node) {
            address_hint::print(&installation);
        }
        if installation.is_master {
            let api = installation.api().to_string();
            Box::pin(backups::confirmation::print(&api)).await;
            kms::print_check(&steps, master::access(vec![api])?).await?;
        }
        Ok(())
    })
}

async fn print_outcome(steps: &Steps, args: &Args, installation: &Installation, is_first: bool) {
    match &args.token {
        _ if !steps.has_changed() => say!("Nothing to do: all is installed, and serves."),
        None if is_first && installation.is_master => master::print_next_steps(installation).await,
        Some(JoinToken::Master(_)) => {
            say!("{} serves. `trireme cluster status` shows who votes.", installation.name)
        }
        _ => say!("{} serves.", installation.name),
    }
}

/// Whether the command would start this build as a master of an existing cluster, which may be too
/// old for it. A new master checks that when it has joined.
fn meets_other_builds(installation: &Installation) -> Result<bool> {
    if !installation.is_master || !installation.is_established() {
        return Ok(false);
    }
    let running = fs::read(format!("/proc/{}/exe", units::main_pid(units::MASTER))).ok();
    Ok(running != Some(steps::read_own_program()?))
}

/// Whether the command changes settings of the master, and nothing of the node. The node then stays
/// as it is: it may be off for maintenance, or locked out by the setting that the command repairs.
fn changes_only_master(args: &Args, installation: &Installation, is_upgrade: bool) -> bool {
    let has_settings = !args.server_settings.is_empty() || !args.unset.is_empty();
    let has_more = is_upgrade || args.token.is_some() || args.restore.is_given();
    installation.is_complete
        && has_settings
        && !has_more
        && (units::is_outdated(units::MASTER) || !units::is_enabled(units::NODE))
        && !units::is_outdated(units::NODE)
        && args.runtime_dir.as_deref().is_none_or(runtime::is_in_place)
}

/// Copies this program into place. Returns whether it replaces another build of a complete
/// installation.
fn install_binary(steps: &Steps, installation: &Installation) -> Result<bool> {
    let own = steps::read_own_program()?;
    let present = fs::read(BINARY).ok();
    if present.as_ref() == Some(&own) {
        return Ok(false);
    }

    let earlier = if installation.is_complete { present } else { None };
    if let Some(earlier) = &earlier {
        if installation.is_master && units::is_active(units::MASTER) {
            master::back_up(steps, installation)?;
        }
        steps.write(&Path::new(LIB).join("previous"), earlier, 0o755)?;
    }
    steps.write(Path::new(BINARY), &own, 0o755)?;
    Ok(earlier.is_some())
}
