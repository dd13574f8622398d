//! `trireme keys rotate` and `retire`: the steps of a rotation of `secrets.key`, on all installed
//! masters.
//!
//! The keyring goes to each master in a signed order, over TLS. This machine takes each step first,
//! so its file is all the state that a repeated command needs. No step begins before all masters
//! run with the result of the one before.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use api_kube::Client;
use futures::future::LocalBoxFuture;
use trireme_operations::monitoring::cluster::MemberReport;
use trireme_operations::settings::SettingsBundle;
use trireme_pki::keyring::Keyring;
use trireme_process::confirmation::Confirmation;
use trireme_process::say;

use super::change::{MasterChange, SECRETS_KEY};
use super::masters::{Masters, RolloutArgs};
use super::pod_tokens;
use crate::steps::wait_until;

/// What a user confirms before keys are retired.
pub const RETIREMENT_LOSS: &str = "All ServiceAccount tokens that older keys have signed will stop working. Programs that read \
     their token only once need a restart.";
const UNFINISHED: &str = "finish an earlier command";

/// Adds a key and promotes it. Returns a client of the masters, for the re-encryption.
pub fn rotate(args: &RolloutArgs) -> LocalBoxFuture<'_, Result<Client>> {
    Box::pin(async move {
        let (masters, mut keyring) = begin(args).await.context("nothing was changed")?;
        say!("From here on, backups need a new recovery key, even if this command is interrupted.");
        distribute(&masters, &keyring, UNFINISHED).await?;

        // The key of an interrupted rotation may have been stolen since, so every run ends with a
        // key of its own.
        if has_staged_key(&keyring)? {
            keyring.promote()?;
        }
        keyring.add()?;
        distribute(&masters, &keyring, "add the new key").await?;
        keyring.promote()?;
        distribute(&masters, &keyring, "promote the new key").await?;
        Ok(masters.rollout.client)
    })
}

/// Retires the keys that are older than the active one.
pub fn retire(args: &RolloutArgs, confirmation: Confirmation) -> LocalBoxFuture<'_, Result<()>> {
    Box::pin(async move {
        let (masters, mut keyring) = begin(args).await.context("nothing was changed")?;
        ensure!(
            keyring.count() > 1 && !has_staged_key(&keyring)?,
            "no rotation is complete: run `trireme keys rotate` first"
        );
        confirmation.require(RETIREMENT_LOSS)?;

        distribute(&masters, &keyring, UNFINISHED).await?;
        // This fails only if the keys are retired already.
        if keyring.retire().is_ok() {
            await_pod_tokens(&masters, confirmation).await?;
            distribute(&masters, &keyring, "retire the older keys").await?;
        }
        say!("The older keys are retired on every master.");
        say!("Restart the pods whose programs read their token only once.");
        Ok(())
    })
}

async fn await_pod_tokens(masters: &Masters, confirmation: Confirmation) -> Result<()> {
    let client = &masters.rollout.client;
    let late = Vec::from_iter(pod_tokens::late_nodes(client).await?);
    if !late.is_empty() {
        let loss = format!(
            "These nodes have not shown that their pods have new tokens: {}. Those pods will get 401 \
             until their node renews the tokens. A kubelet takes up to 48 minutes for that, or a \
             restart. A pod whose ServiceAccount is gone gets no new token.",
            late.join(", ")
        );
        if confirmation.is_given() {
            say!("{loss}");
        }
        confirmation.require(&loss)?;
    }
    pod_tokens::wait_for_readers(client).await
}

fn has_staged_key(keyring: &Keyring) -> Result<bool> {
    Ok(Keyring::parse(&keyring.text(), SECRETS_KEY)?.promote().is_ok())
}

/// Reads this machine's keyring once no order of an interrupted command can change it.
async fn begin(args: &RolloutArgs) -> Result<(Masters, Keyring)> {
    let masters = Masters::connect(args).await?;
    masters.check().await?;
    let is_idle = async || {
        for master in masters.check().await? {
            ensure!(
                !master.has_open_order,
                "{} is still carrying out an earlier order",
                master.member.name
            );
        }
        Ok(())
    };
    wait_until(masters.rollout.timeout, is_idle).await?;
    // A master with a mistake in its files would not come back from its restart.
    masters.check_files(&SettingsBundle::default(), false).await?;
    Ok((masters, Keyring::open(Path::new(SECRETS_KEY))?))
}

/// Restarts each master that runs with another keyring.
async fn distribute(masters: &Masters, keyring: &Keyring, step: &str) -> Result<()> {
    let change = MasterChange::Keyring(keyring.file_text());
    for member in outdated(masters, keyring).await? {
        say!("  {step} on {}", member.name);
        let changed = masters.rollout.change(&member, &change).await;
        changed.with_context(|| {
            format!("no key was removed; run this command again once {} is fixed", member.name)
        })?;
    }

    // A master may have joined meanwhile.
    ensure!(
        outdated(masters, keyring).await?.is_empty(),
        "a master runs with another secrets.key: run this command again"
    );
    Ok(())
}

async fn outdated(masters: &Masters, keyring: &Keyring) -> Result<Vec<MemberReport>> {
    let mut members = masters.rollout.members_in_order().await?;
    members.retain(|member| {
        member.report.as_ref().is_none_or(|report| report.keyring != keyring.fingerprint())
    });
    members.sort_by_key(|member| member.name != masters.own_name);
    Ok(members)
}
