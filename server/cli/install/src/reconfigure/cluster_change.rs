//! A stopped master's change to a cluster with other keys, by a join or a restore.
//!
//! Its keys, settings and data are set aside, and the installation goes on as on a new machine.
//! Volumes and backups stay in place.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use trireme_agent::join::other_ca;
use trireme_master::ClusterSetting;
use trireme_pki::certificates::share_a_ca;
use trireme_pki::kubeconfig;
use trireme_process::clock::now_us;
use trireme_upgrade::TRUSTED_KEYS;

use super::rejoin;
use crate::args::{Args, JoinToken};
use crate::layout::{
    ETC, Installation, NODE_SETTINGS, SERVER_SETTINGS, Settings, TLS, UPGRADE_KEY,
};
use crate::steps::Steps;
use crate::units;

/// The beginning of the names, within [`ETC`], of the directories with earlier keys and settings.
const SET_ASIDE: &str = "set-aside-";

/// Whether an installation may change its cluster. A replaced kubelet's settings and certificates
/// cannot be made again.
pub fn is_possible(installation: &Installation) -> bool {
    installation.is_master
        && installation.is_established()
        && installation.kubelet_kubeconfig.is_none()
}

/// Returns whether the command joins a master to a cluster with another CA. If it does, or if it
/// repeats such a change, this adds the machine's earlier choices to the flags.
pub async fn prepare_join(args: &mut Args) -> Result<bool> {
    let Ok(Some(earlier)) = Installation::read() else { return Ok(false) };
    let is_change = is_possible(&earlier) && has_other_ca(args).await;
    ensure!(
        !is_change || !units::is_active(units::MASTER),
        "this master has the keys of another cluster than the token's, so nothing was changed. If its own cluster no longer \
         needs it, run `systemctl disable --now trireme-server`, and this command again"
    );

    let mut entries = fs::read_dir(ETC)?.flatten();
    let is_repeated = !earlier.is_established()
        && entries.any(|entry| entry.file_name().to_string_lossy().starts_with(SET_ASIDE));
    if is_change || is_repeated {
        keep_machine_choices(&earlier, args);
    }
    Ok(is_change)
}

async fn has_other_ca(args: &Args) -> bool {
    let Ok(own) = fs::read_to_string(Path::new(TLS).join("ca.crt")) else { return false };
    match &args.token {
        Some(JoinToken::Master(token)) => {
            token.authority(&args.join).await.is_ok_and(|ca| !share_a_ca(&ca, &own))
        }
        Some(JoinToken::Node(token)) => other_ca(token, &args.join, &own).await.is_some(),
        None => false,
    }
}

/// Adds the flags that describe the machine. Without them it would not find its volumes and
/// containers.
pub fn keep_machine_choices(earlier: &Installation, args: &mut Args) {
    let add = |given: &mut Vec<(String, String)>, kept: Settings| {
        for (key, values) in kept {
            if given.iter().all(|(own, _)| *own != key) {
                given.extend(values.into_iter().map(|value| (key.clone(), value)));
            }
        }
    };

    args.name.get_or_insert_with(|| earlier.name.clone());
    args.address.get_or_insert(earlier.address);
    add(&mut args.node_settings, earlier.node_settings.clone());
    if !matches!(args.token, Some(JoinToken::Node(_))) {
        args.no_node |= !earlier.is_node;
        let mut of_machine = earlier.server_settings.clone();
        of_machine.retain(|key, _| ClusterSetting::find(key).is_none());
        add(&mut args.server_settings, of_machine);
    }
}

/// Moves away all that belongs to the earlier cluster. It can be repeated after an interruption.
pub fn set_aside(steps: &Steps, args: &Args) -> Result<()> {
    let earlier = Installation::read()?.context("this machine has no installation")?;
    let aside = format!("{ETC}/{SET_ASIDE}{}", now_us());
    if !steps.is_dry_run {
        args.confirmation.require(&format!(
            "This machine changes to a cluster with other keys. Its own keys and settings move to {aside}. \
             Pods that the cluster does not know will stop; local volumes and backups stay."
        ))?;
    }

    for unit in [units::NODE, units::MASTER].into_iter().filter(|unit| units::path(unit).exists()) {
        steps.run(&["systemctl", "disable", "--quiet", "--now", unit])?;
    }

    let data_dir = earlier.data_dir();
    let old_data = rejoin::aside_directory(&data_dir);
    if data_dir.exists()
        && steps.begin(format_args!("keep any earlier data in {}", old_data.display()))
    {
        rejoin::set_aside(&data_dir, &old_data)
            .with_context(|| format!("moving the data to {}", old_data.display()))?;
    }

    let mut paths = Vec::new();
    if earlier.is_node {
        paths
            .extend([earlier.node_tls_dir(), earlier.root_dir().join(trireme_agent::LINEAGE_FILE)]);
    }
    // The keys are last: as long as they are in place, a repeated command gets here again.
    paths.extend(
        [NODE_SETTINGS, SERVER_SETTINGS, kubeconfig::INSTALLED, UPGRADE_KEY, TRUSTED_KEYS, TLS]
            .map(PathBuf::from),
    );

    steps.run(&["mkdir", "--mode=700", &aside])?;
    steps.save(&Installation { is_complete: false, ..earlier })?;
    for path in paths.iter().filter(|path| path.exists()) {
        steps.run(&["mv", &path.to_string_lossy(), &aside])?;
    }
    Ok(())
}
