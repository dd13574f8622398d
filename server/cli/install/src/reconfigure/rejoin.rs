//! The join command on an installed machine: a master that is no member becomes one again, and a
//! node moves to the token's cluster.
//!
//! Nothing is deleted. Volumes stay where they are, and a master's old data is set aside once the
//! cluster has accepted it.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use api_client::v1::cluster_member::Kind;
use api_kube::Client;
use raft_node::Identity;
use trireme_agent::join::other_ca;
use trireme_join::{NodeToken, Token};
use trireme_pki::certificates::share_a_ca;
use trireme_process::clock::now_us;

use crate::args::Args;
use crate::layout::{Installation, SERVER_SETTINGS, TLS, USER};
use crate::steps::{Steps, output};
use crate::{master, node_identity, settings_file, units, upgrade};

/// The beginning of the names, within the data directory, of the directories with earlier data.
const SET_ASIDE: &str = "before-rejoin-";

/// Prepares a node for a cluster with another CA. The agent joins it when it starts with the token.
pub async fn node(
    steps: &Steps,
    args: &Args,
    token: &NodeToken,
    earlier: &Installation,
) -> Result<()> {
    if args.join != earlier.join {
        token.authority(&args.join).await.context("nothing was changed")?;
    }
    let Ok(access) = earlier.node_access() else { return Ok(()) };
    if other_ca(token, &args.join, &access.ca_pem).await.is_none() {
        return Ok(());
    }

    node_identity::check_token(args, &earlier.name, token).await.context("nothing was changed")?;
    if !steps.is_dry_run {
        args.confirmation
            .require("The token's cluster has another CA. Pods that it does not know will stop; local volumes stay.")?;
    }
    upgrade::distrust_keys(steps)?;
    stop(steps, units::NODE)
}

/// Makes a master a member under a new id, unless it is one.
pub async fn master(
    steps: &Steps,
    args: &Args,
    token: &Token,
    earlier: &Installation,
    next: &Installation,
) -> Result<()> {
    // Without the file, its first join is still to be completed.
    if !Path::new(SERVER_SETTINGS).exists()
        || is_member(token, earlier, next).await.context("nothing was changed")?
    {
        return Ok(());
    }

    let data_dir = data_dir()?;
    let aside = aside_directory(&data_dir);
    if !steps.is_dry_run && data_dir.join("state").exists() {
        args.confirmation.require(&format!(
            "This master will take the cluster's data. Its own moves to {}.",
            aside.display()
        ))?;
    }

    let was_active = units::is_active(units::MASTER);
    stop(steps, units::MASTER)?;
    if !steps.begin(format_args!(
        "join the cluster again, and keep any earlier data in {}",
        aside.display()
    )) {
        return Ok(());
    }
    let joined = master::become_member(args, next).await;
    if joined.is_err() && was_active {
        steps.run(&["systemctl", "start", "--no-block", units::MASTER])?;
    }
    let identity = joined?;

    let shown = data_dir.display().to_string();
    output(&["install", "--directory", "--mode=700", "--owner", USER, "--group", USER, &shown])?;
    set_aside(&data_dir, &aside)
        .with_context(|| format!("moving the data to {}", aside.display()))?;
    identity.write(&data_dir)?;
    steps.run(&[
        "chown",
        "--recursive",
        "--no-dereference",
        &format!("{USER}:"),
        TLS,
        &format!("{shown}/identity"),
    ])
}

/// The data directory according to the settings and not the record, because the administrator may
/// have moved it.
fn data_dir() -> Result<PathBuf> {
    let mut settings = settings_file::read(SERVER_SETTINGS)?;
    let path = settings.get_mut("data-dir").and_then(Vec::pop);
    path.map(PathBuf::from).with_context(|| format!("{SERVER_SETTINGS} has no data-dir"))
}

/// After `uninstall --keep-data` there is no unit.
fn stop(steps: &Steps, unit: &str) -> Result<()> {
    if units::path(unit).exists() { steps.run(&["systemctl", "stop", unit]) } else { Ok(()) }
}

/// Whether the data directory belongs to a member of the cluster at `--join`.
async fn is_member(token: &Token, earlier: &Installation, next: &Installation) -> Result<bool> {
    let own = [earlier.api().to_string(), next.api().to_string()];
    let others: Vec<String> =
        next.join.iter().filter(|address| !own.contains(address)).cloned().collect();
    ensure!(!others.is_empty(), "--join must name another master");
    let access = master::verified_access(others.clone())?;
    let identity = Identity::read(&data_dir()?).ok().flatten();

    let status = match token.authority(&others).await {
        Ok(ca_pem) => {
            ensure!(
                share_a_ca(&ca_pem, &access.ca_pem),
                "this master has the keys of another cluster than the token's"
            );
            master::cluster_client(access)?
                .cluster_status()
                .await
                .context("asking the other masters")
        }
        Err(error) => Err(error),
    };
    let status = match status {
        // A script repeats the command by which this master joined, and that master or that CA is
        // gone.
        Err(_) if next.join == earlier.join && identity.is_some() => return Ok(true),
        status => status?,
    };

    let Some(identity) = identity.filter(|identity| identity.cluster == status.cluster_id) else {
        return Ok(false);
    };
    let is_listed = status
        .members
        .iter()
        .any(|member| member.id == identity.member && member.kind() != Kind::Leaving);
    if !is_listed || !earlier.join.is_empty() {
        return Ok(is_listed);
    }

    // A first master that has founded a second cluster has the same ids, but knows no other master.
    let known = Client::new(master::access(own.to_vec())?)?.get("/trireme/masters").await;
    Ok(known.is_ok_and(|masters| masters.as_array().is_some_and(|all| all.len() > 1)))
}

pub(super) fn aside_directory(data_dir: &Path) -> PathBuf {
    data_dir.join(format!("{SET_ASIDE}{}", now_us()))
}

/// Moves the data into `aside`. The data directory itself stays, because it may be a mount point.
pub(super) fn set_aside(data_dir: &Path, aside: &Path) -> std::io::Result<()> {
    let mut names = fs::read_dir(data_dir)?
        .map(|entry| Ok(entry?.file_name()))
        .collect::<std::io::Result<Vec<_>>>()?;
    // A stock kubelet's local volumes are in `volumes`.
    names.retain(|name| {
        name != "lost+found" && name != "volumes" && !name.to_string_lossy().starts_with(SET_ASIDE)
    });
    // The identity is last, so that the rest of the old data never starts under a new one.
    names.sort_by_key(|name| name == "identity");

    if !names.is_empty() {
        fs::create_dir(aside)?;
    }
    names.iter().try_for_each(|name| fs::rename(data_dir.join(name), aside.join(name)))
}
