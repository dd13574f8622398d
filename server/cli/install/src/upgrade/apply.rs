//! One machine's upgrade, by root: it checks the order, installs the binary, and rolls back unless
//! the command confirms.
//!
//! This process is the old build, and outlives the restart of master and node. So the way back
//! needs neither the new build nor the network.

use std::fs::{self, OpenOptions};
use std::io::Read;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use api_json::Value;
use raft_node::FEATURE_LEVEL;
use rustix::fs::OFlags;
use trireme_upgrade::{
    BINARY_BYTES_MAX, CHUNK_BYTES, CONFIRMATION, MachineState, ORDER, Order, Phase, STATE,
    SignedOrder, TRUSTED_KEYS, digest,
};

use super::change::{self, MasterChange};
use crate::backups::location;
use crate::cluster_settings::mark_outdated_if_edited;
use crate::layout::{BINARY, Installation, LIB};
use crate::master::levels;
use crate::steps::{Steps, output, wait_until};
use crate::{kms, master, settings_change, units};

pub fn new_challenge() -> String {
    format!("{:032x}", rand::random::<u128>())
}

pub async fn run(installation: &Installation) -> Result<()> {
    let signed: SignedOrder =
        api_json::from_slice(&take(ORDER, CHUNK_BYTES as u64)?).context(ORDER)?;
    let state = MachineState::read()?;
    let order = signed.verify(&state, &fs::read_to_string(TRUSTED_KEYS).context(TRUSTED_KEYS)?)?;

    let steps = Steps::new(false);
    let state = MachineState { challenge: new_challenge(), ..state };
    let record = |phase| {
        let state =
            MachineState { latest: Some((order.challenge.clone(), phase)), ..state.clone() };
        steps.write(Path::new(STATE), &api_json::to_vec(&state)?, 0o644).map(drop)
    };
    record(Phase::Installing)?;

    let outcome = match &order.change {
        Some(change) => change_master(&steps, installation, &order, change, &record).await,
        None => upgrade_binary(&steps, installation, &order, &record).await,
    };
    record(match &outcome {
        Ok(()) => Phase::Done,
        Err(error) => Phase::Failed(format!("{error:#}").replace(units::ADVICE, "")),
    })?;
    outcome
}

async fn upgrade_binary(
    steps: &Steps,
    installation: &Installation,
    order: &Order,
    record: &dyn Fn(Phase) -> Result<()>,
) -> Result<()> {
    if let Err(error) = stage(steps, order) {
        bail!("{error:#}\nIts binary was not replaced.");
    }
    if let Err(error) = switch(installation, order, record).await {
        bail!("{error:#}\n{}", go_back(steps, installation, order).await);
    }
    Ok(())
}

async fn change_master(
    steps: &Steps,
    installation: &Installation,
    order: &Order,
    change: &Value,
    record: &dyn Fn(Phase) -> Result<()>,
) -> Result<()> {
    ensure!(installation.is_master, "this machine has no master");
    let take_back = async |id: &str| {
        settings_change::take_back(steps, id)?;
        restart_master(steps, order).await
    };

    // The parser's message could quote a key.
    let change = api_json::from_value(change.clone()).ok();
    match change.context("this build does not know the change")? {
        MasterChange::Check(bundle) => change::check(&mut installation.clone(), &bundle).map(drop),
        MasterChange::Keyring(text) => {
            change::write_keyring(&text)?;
            restart_master(steps, order).await
        }
        MasterChange::Revert { id } => take_back(&id).await,
        MasterChange::Settings { id, bundle } => {
            let mut next = installation.clone();
            let checked = change::check(&mut next, &bundle)?;
            let switch = async {
                checked.apply(steps, &id)?;
                location::update_variables(steps, &bundle.values, &bundle.variables)?;
                steps.save(&next)?;
                mark_outdated_if_edited(&next).await?;
                restart_master(steps, order).await?;
                await_confirmation(&[units::MASTER], order, record).await
            };
            let Err(error) = switch.await else { return Ok(()) };
            Err(match take_back(&id).await {
                Ok(()) => anyhow!("{error:#}\nIt runs with its earlier settings again."),
                Err(second) => anyhow!(
                    "{error:#}\nIt does not serve with its earlier settings either: {second:#}"
                ),
            })
        }
    }
}

/// Restarts the master if it is outdated, and waits until it serves. The node stays as it is: it
/// may be off for maintenance, or locked out by the setting that this order repairs.
async fn restart_master(steps: &Steps, order: &Order) -> Result<()> {
    let installation = Installation::read()?.context("the installation is gone")?;
    master::start(steps, &installation, false, Duration::from_secs(order.timeout_s)).await?;
    kms::print_check(steps, master::access(vec![installation.api().to_string()])?).await
}

/// Reads and removes a file of the inbox, whose owner may have made it a link or a pipe.
fn take(path: &str, bytes_max: u64) -> Result<Vec<u8>> {
    let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
    let file = OpenOptions::new().read(true).custom_flags(flags).open(path);
    let _ = fs::remove_file(path);

    let file = file.with_context(|| path.to_owned())?;
    ensure!(file.metadata()?.is_file(), "{path} is not a regular file");
    let mut content = Vec::new();
    file.take(bytes_max).read_to_end(&mut content)?;
    Ok(content)
}

fn in_lib(name: &str) -> String {
    format!("{LIB}/{name}")
}

/// Checks the binary and puts it in place. The bytes that are checked are the bytes that are
/// written.
fn stage(steps: &Steps, order: &Order) -> Result<()> {
    let binary = take(trireme_upgrade::BINARY, BINARY_BYTES_MAX)?;
    ensure!(
        digest(&binary[..])? == order.digest,
        "the received binary does not match the upgrade request"
    );

    // The candidate lies beside the binary, because it is renamed into place.
    let candidate = format!("{BINARY}.new");
    steps.write(Path::new(&candidate), &binary, 0o755)?;
    drop(binary);

    let installed = install_candidate(steps, order, &candidate);
    let _ = fs::remove_file(&candidate);
    installed
}

/// Replaces the binary, if the candidate runs here and supports the cluster's feature level.
fn install_candidate(steps: &Steps, order: &Order, candidate: &str) -> Result<()> {
    let level = levels::of_program(candidate).map_err(|said| {
        anyhow!("the binary is no build of Trireme that runs here and has `upgrade`: {said}")
    })?;
    levels::check_binary(level, order.level)?;

    steps.write(Path::new(&in_lib("previous")), &fs::read(BINARY)?, 0o755)?;
    Ok(fs::rename(candidate, BINARY)?)
}

/// The installed binary writes its own units, restarts those that run another one, and waits until
/// they serve.
fn restart(order: &Order) -> Result<()> {
    // The limit is for a build that hangs: it waits for two units, and for each of them twice.
    let limit_s = order.timeout_s.saturating_mul(4).to_string();
    let flag = format!("--timeout={}s", order.timeout_s);
    output(&["timeout", &limit_s, BINARY, "install", &flag]).map(drop)
}

async fn switch(
    installation: &Installation,
    order: &Order,
    record: &dyn Fn(Phase) -> Result<()>,
) -> Result<()> {
    restart(order)?;
    let master = installation.is_master.then_some(units::MASTER);
    let node = installation.is_node.then_some(units::NODE);
    await_confirmation(&Vec::from_iter(master.into_iter().chain(node)), order, record).await
}

/// Waits until the command confirms, and fails if one of these units has ended meanwhile.
async fn await_confirmation(
    units: &[&str],
    order: &Order,
    record: &dyn Fn(Phase) -> Result<()>,
) -> Result<()> {
    let started: Vec<_> = units.iter().map(|unit| (*unit, units::main_pid(unit))).collect();
    record(Phase::AwaitingConfirmation)?;

    let is_confirmed = async || {
        let found = take(CONFIRMATION, CHUNK_BYTES as u64).unwrap_or_default();
        ensure!(
            found == order.challenge.as_bytes(),
            "the command has not confirmed that the machine serves"
        );
        Ok(())
    };
    wait_until(Duration::from_secs(order.timeout_s), is_confirmed).await?;

    match started.into_iter().find(|(unit, pid)| pid == "0" || *pid != units::main_pid(unit)) {
        Some((unit, _)) => Err(units::with_log(unit, &anyhow!("it exited after starting"))),
        None => Ok(()),
    }
}

/// Goes back to the previous binary. Returns a sentence on what the machine runs afterwards.
async fn go_back(steps: &Steps, installation: &Installation, order: &Order) -> String {
    // With the last master the cluster's level rises, and this build cannot read what is written
    // from then on.
    if let Some(level) = cluster_level(installation).await.filter(|level| *level > FEATURE_LEVEL) {
        return format!(
            "It keeps the new binary: the cluster has risen to feature level {level}, which the previous one does not have."
        );
    }

    let previous = in_lib("previous");
    let restored = fs::rename(&previous, BINARY)
        .or_else(|_| steps.write(Path::new(BINARY), &fs::read(&previous)?, 0o755).map(drop));
    match restored.and_then(|()| restart(order)) {
        Ok(()) => "It runs its previous binary again.".to_owned(),
        Err(error) => format!("It does not serve with its previous binary either: {error:#}"),
    }
}

/// The highest level that a known master reports: this machine's own may be the one that fails.
async fn cluster_level(installation: &Installation) -> Option<u32> {
    let masters = master::known_addresses(installation).into_iter();
    futures::future::join_all(masters.map(reported_level)).await.into_iter().flatten().max()
}

async fn reported_level(address: String) -> Option<u32> {
    master::report(&address).await.ok().map(|report| report.cluster_level)
}
