//! The start of a command that changes all masters: its authority, and the check that each of them
//! can follow.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use trireme_operations::monitoring::cluster::MemberReport;
use trireme_operations::settings::SettingsBundle;

use super::change::MasterChange;
use super::rollout::{Rollout, has_open_order};
use crate::layout::{Installation, UPGRADE_KEY};
use crate::steps::require_root;

/// The flags of a command that restarts all installed masters.
#[derive(Debug, clap::Args)]
pub struct RolloutArgs {
    /// The upgrade key, which authorizes changes of installed masters.
    #[arg(long, value_name = "FILE", default_value = UPGRADE_KEY)]
    key: PathBuf,
    /// How long to wait for each master to become ready.
    #[arg(long, value_name = "TIME", default_value = "3m", value_parser = api_duration::flag::period)]
    timeout: Duration,
}

pub(super) struct Masters {
    pub(super) rollout: Rollout,
    /// The master of this machine.
    pub(super) own_name: String,
}

pub(super) struct CheckedMaster {
    pub(super) member: MemberReport,
    pub(super) has_open_order: bool,
}

impl Masters {
    pub(super) async fn connect(args: &RolloutArgs) -> Result<Self> {
        let installation = Installation::read()?
            .context("run this on a master that `trireme install` has installed")?;
        require_root()?;
        let rollout = Rollout::connect(&installation, &args.key, args.timeout).await?;
        Ok(Self { rollout, own_name: installation.name })
    }

    /// All masters, the leader last. Fails unless each one serves and takes orders.
    pub(super) async fn check(&self) -> Result<Vec<CheckedMaster>> {
        let mut masters = Vec::new();
        for member in self.rollout.members_in_order().await? {
            let status =
                self.rollout.check_master(&member).await.with_context(|| member.name.clone())?;
            masters.push(CheckedMaster { member, has_open_order: has_open_order(&status) });
        }
        Ok(masters)
    }

    /// Has every master check its own files with this change, which may be empty. Returns them in
    /// the order in which to change them.
    pub(super) async fn check_files(
        &self,
        bundle: &SettingsBundle,
        is_dry_run: bool,
    ) -> Result<Vec<CheckedMaster>> {
        let mut planned = self.check().await?;
        // No other master may be down while one with an open order goes back. This machine is last,
        // because a file that was edited in place has no earlier content to go back to.
        planned.sort_by_key(|master| (!master.has_open_order, master.member.name == self.own_name));

        let check = MasterChange::Check(bundle.clone());
        for CheckedMaster { member, has_open_order } in &planned {
            // The next order ends an open one, which a dry run must not.
            if !(is_dry_run && *has_open_order) {
                self.rollout.change(member, &check).await.with_context(|| member.name.clone())?;
            }
        }
        Ok(planned)
    }
}
