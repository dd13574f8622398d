//! What an installation needs to take upgrades: the keys that it trusts, an inbox, and root's
//! units.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::{Context, Result};
use api_kube::Client;
use trireme_pki::upgrade_key::UpgradeKey;
use trireme_process::say;
use trireme_upgrade::{INBOX, KEYS_PATH, MachineState, STATE, TRUSTED_KEYS};

use super::apply::new_challenge;
use crate::layout::{Installation, UPGRADE_KEY, USER};
use crate::steps::Steps;
use crate::{master, units};

/// The bits of a file's mode that give anybody but its owner a right.
const OF_GROUP_AND_OTHERS: u32 = 0o077;

/// The keys of the cluster that a node is leaving, until it has those of the new one.
const OUTDATED_KEYS: &str = "/etc/trireme/upgrade.pub.outdated";

/// Makes [`set_up`] choose the trusted keys again. A machine without any stays excluded from
/// upgrades.
pub fn distrust_keys(steps: &Steps) -> Result<()> {
    if Path::new(TRUSTED_KEYS).exists() {
        steps.run(&["mv", TRUSTED_KEYS, OUTDATED_KEYS])
    } else {
        Ok(())
    }
}

/// Prepares this machine to take upgrades.
pub async fn set_up(steps: &Steps, installation: &Installation) -> Result<()> {
    let has_moved = Path::new(OUTDATED_KEYS).exists();
    // The keys are chosen once for each cluster. Afterwards the file is the administrator's, and
    // nothing from the cluster changes it.
    if (has_moved || !installation.is_complete)
        && !Path::new(TRUSTED_KEYS).exists()
        && steps.begin("choose the keys that authorize upgrades")
    {
        let keys = trusted_keys(steps, installation).await?;
        if keys.is_empty() {
            say!("  the cluster has no upgrade key, so `trireme upgrade` leaves this machine out");
        } else {
            steps.write(Path::new(TRUSTED_KEYS), keys.as_bytes(), 0o644)?;
        }
    }
    if has_moved {
        steps.run(&["mv", OUTDATED_KEYS, &format!("{TRUSTED_KEYS}.replaced")])?;
    }

    // The key may have another owner or mode after a restore from a copy.
    if std::fs::metadata(UPGRADE_KEY)
        .is_ok_and(|key| key.uid() != 0 || key.mode() & OF_GROUP_AND_OTHERS != 0)
    {
        steps.run(&["chown", "root:", UPGRADE_KEY])?;
        steps.run(&["chmod", "600", UPGRADE_KEY])?;
    }

    if !Path::new(STATE).exists() {
        let state = MachineState {
            name: installation.name.clone(),
            challenge: new_challenge(),
            latest: None,
        };
        steps.write(Path::new(STATE), &api_json::to_vec(&state)?, 0o644)?;
    }
    if !Path::new(INBOX).exists() {
        let owner = if installation.is_master { USER } else { "root" };
        steps.run(&["install", "--directory", "--mode=700", "--owner", owner, INBOX])?;
    }

    let service = include_str!("../../../../../deploy/systemd/trireme-upgrade.service");
    if steps.write(&units::path(units::UPGRADE), service.as_bytes(), 0o644)?
        && units::is_active(units::UPGRADE_TRIGGER)
    {
        steps.run(&["systemctl", "daemon-reload"])?;
    }
    units::start(steps, units::UPGRADE_TRIGGER, "", false)
}

/// A new cluster gets a new key, unless the machine has one. A machine that joins trusts the keys
/// of the master by which it joins.
async fn trusted_keys(steps: &Steps, installation: &Installation) -> Result<String> {
    if installation.join.is_empty() {
        if Path::new(UPGRADE_KEY).exists() {
            let pem = std::fs::read_to_string(UPGRADE_KEY)?;
            return Ok(UpgradeKey::from_pem(&pem).context(UPGRADE_KEY)?.public_pem());
        }
        let key = UpgradeKey::generate()?;
        steps.write(Path::new(UPGRADE_KEY), key.private_pem().as_bytes(), 0o600)?;
        return Ok(key.public_pem());
    }

    let access = if installation.is_master {
        master::verified_access(Vec::new())?
    } else {
        installation.node_access()?
    };
    let client = Client::new(api_kube::Options { endpoints: installation.join.clone(), ..access })?;
    let keys = client.get(KEYS_PATH).await.context("reading the keys that authorize upgrades")?;
    Ok(api_json::from_value(keys)?)
}
