//! Reconfiguration: `trireme install` with other flags on an installed machine.
//!
//! Everything is checked first. Each settings file keeps a copy until its unit serves with the new
//! content, and the record is saved last. So a run that follows an interrupted one knows what to
//! edit and to restart, and a setting that fails can be reverted.

mod certificate;
pub mod cluster_change;
mod rejoin;

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use trireme_agent::join::is_local;
use trireme_pki::kubeconfig;
use trireme_pki::renewal::add_names;
use trireme_process::config_errors::ConfigErrors;

use crate::args::{Args, JoinToken};
use crate::layout::{Installation, NODE_SETTINGS, PEER_PORT, RECORD, SERVER_SETTINGS, Settings};
use crate::steps::Steps;
use crate::{cluster_settings, master, preflight, settings, settings_file, units};

/// With another value the master or the node would start without its data, or beside its running
/// containers.
const PERMANENT: [&str; 7] = [
    "cgroup-driver",
    "cgroup-root",
    "container-runtime-endpoint",
    "data-dir",
    "pod-logs-dir",
    "replica",
    "root-dir",
];

/// An address that was given up stays silent. A distant machine answers within this, even if two
/// packets are lost.
const CONNECT_LIMIT: Duration = Duration::from_secs(4);

/// Each unit, and its settings.
const FILES: [(&str, &str); 2] = [(units::MASTER, SERVER_SETTINGS), (units::NODE, NODE_SETTINGS)];

/// A change whose files are written, and whose units have yet to serve.
pub struct Change<'a> {
    steps: &'a Steps,
    units: Vec<&'static str>,
    /// A new address or cluster is not reverted: the old one is gone, and the master may only be
    /// waiting for the others.
    can_revert: bool,
}

fn copy_of(file: &str) -> PathBuf {
    Path::new(file).with_added_extension("before-change")
}

fn remove_copies() -> std::io::Result<()> {
    [RECORD, SERVER_SETTINGS, NODE_SETTINGS]
        .map(copy_of)
        .iter()
        .filter(|it| it.exists())
        .try_for_each(fs::remove_file)
}

/// Applies the flags to an installation and its files. A new installation needs nothing.
pub async fn begin<'a>(
    steps: &'a Steps,
    args: &Args,
    installation: &mut Installation,
) -> Result<Change<'a>> {
    let mut change = Change { steps, units: Vec::new(), can_revert: false };
    if Installation::read()?.as_ref() != Some(installation) || !installation.is_established() {
        return Ok(change);
    }
    let earlier = installation.clone();
    *installation = with_flags(args, &earlier).context("nothing was changed")?;
    let edits = edited_files(args, &earlier, installation).context("nothing was changed")?;
    let membership = || {
        raft_node::Identity::read(&earlier.data_dir())
            .ok()
            .flatten()
            .map(|it| (it.cluster, it.member))
    };
    let earlier_membership = membership();
    match &args.token {
        Some(JoinToken::Master(token)) => {
            rejoin::master(steps, args, token, &earlier, installation).await?
        }
        Some(JoinToken::Node(token)) => rejoin::node(steps, args, token, &earlier).await?,
        None => {}
    }
    if installation.is_master {
        update_addresses(steps, args, &earlier, installation)?;
    }
    for (file, text) in &edits {
        for original in [RECORD, file] {
            if !steps.is_dry_run && !copy_of(original).exists() {
                fs::hard_link(original, copy_of(original))
                    .with_context(|| format!("keeping a copy of {original}"))?;
            }
        }
        settings_file::replace(steps, file, text)?;
    }
    if Path::new(SERVER_SETTINGS).exists()
        && args.token.is_some()
        && membership() != earlier_membership
    {
        cluster_settings::receive_again(steps, args, installation).await?;
        // A cluster that was restored in another network has another virtual address.
        update_addresses(steps, args, &earlier, installation)?;
    }
    let is_pending =
        |file: &str| copy_of(file).exists() || edits.iter().any(|(edited, _)| *edited == file);
    change.units =
        FILES.into_iter().filter(|(_, file)| is_pending(file)).map(|(unit, _)| unit).collect();
    if let Ok(text) = fs::read(copy_of(RECORD)) {
        let before: Installation = api_json::from_slice(&text)?;
        let is_in_place =
            before.address == installation.address && before.join == installation.join;
        change.can_revert = before.is_complete && is_in_place && !steps.is_dry_run;
    }
    Ok(change)
}

/// Brings a master's certificate and root's kubeconfig up to date.
fn update_addresses(
    steps: &Steps,
    args: &Args,
    earlier: &Installation,
    next: &Installation,
) -> Result<()> {
    certificate::update(steps, args, earlier, next)?;
    let Ok(text) = fs::read_to_string(kubeconfig::INSTALLED) else { return Ok(()) };
    let mut text = text.replace(&format!("//{}", earlier.api()), &format!("//{}", next.api()));
    if let Some(address) = earlier.virtual_api() {
        text = text.replace(
            &format!("//{address}"),
            &format!("//{}", next.virtual_api().unwrap_or(next.api())),
        );
    }
    steps.write(Path::new(kubeconfig::INSTALLED), text.as_bytes(), 0o600).map(drop)
}

/// The installation as the flags change it.
fn with_flags(args: &Args, earlier: &Installation) -> Result<Installation> {
    let mut next = earlier.clone();
    next.address = args.address.unwrap_or(earlier.address);
    if next.address != earlier.address {
        let is_own = is_local(next.address) && !next.address.is_unspecified();
        let is_virtual =
            earlier.shared.virtual_address.is_some_and(|address| next.address == address);
        ensure!(is_own && !is_virtual, "--address {} is not this machine's", next.address);
        refuse_clone(earlier)?;
    } else if earlier.is_node && earlier.kubelet_kubeconfig.is_none() {
        ensure!(
            is_local(next.address),
            "this machine no longer has {}: give its new address with --address",
            next.address
        );
    }
    if !args.join.is_empty() {
        ensure!(
            !earlier.is_master || args.token.is_some(),
            "on a master --join needs a token of `trireme cluster add`"
        );
        next.join.clone_from(&args.join);
    }
    ensure!(earlier.is_master || args.names.is_empty(), "--san is for masters");
    if earlier.is_master && args.registries.is_some() {
        master::registries(args)?;
    }
    for name in args.names.iter().filter(|name| !earlier.shared.names.contains(name)) {
        certificate::check_name(name)?;
    }
    add_names(&mut next.shared.names, &args.names);
    for (role, has_role, given, settings) in [
        ("master", earlier.is_master, &args.server_settings, &mut next.server_settings),
        ("node", earlier.is_node, &args.node_settings, &mut next.node_settings),
    ] {
        for (key, values) in preflight::grouped(given) {
            if settings.get(&key) != Some(&values) {
                ensure!(has_role, "{key} is given for the {role}, and this machine has none");
                check_changeable(&key, earlier)?;
                settings.insert(key, values);
            }
        }
        settings.retain(|key, _| !args.unset.contains(key));
    }
    args.unset.iter().try_for_each(|key| check_changeable(key, earlier))?;
    Ok(next)
}

/// A copy of a running machine's disk has its certificates, and with a new address would take over
/// its pods and its vote.
fn refuse_clone(earlier: &Installation) -> Result<()> {
    let port = if earlier.is_master { PEER_PORT } else { preflight::KUBELET_PORT };
    let old = SocketAddr::new(earlier.address, port);
    ensure!(
        is_local(earlier.address) || TcpStream::connect_timeout(&old, CONNECT_LIMIT).is_err(),
        "another machine answers at {old}, so this one may be a clone of {}, which must not run twice. \
         If it is not a clone, stop Trireme's units on that machine while you repeat this command",
        earlier.name
    );
    Ok(())
}

fn check_changeable(key: &str, installation: &Installation) -> Result<()> {
    ensure!(
        !settings::FIXED.contains(&key),
        "the setting {key} is derived from other flags of `trireme install`, and cannot be set"
    );
    // A node that has never served has no containers, and a wrong runtime may be the reason.
    let is_in_use = installation.is_complete || key.ends_with("-dir");
    ensure!(
        !(PERMANENT.contains(&key) && is_in_use),
        "the setting {key} cannot change: data or containers would be left behind"
    );
    Ok(())
}

/// The settings files that change, each with its checked new text.
fn edited_files(
    args: &Args,
    earlier: &Installation,
    next: &Installation,
) -> Result<Vec<(&'static str, String)>> {
    let mut errors = ConfigErrors::default();
    let mut edits = Vec::new();
    for (file, command, given, [old, new]) in [
        (
            SERVER_SETTINGS,
            "server",
            &args.server_settings,
            [earlier, next].map(|it| settings::of_master(it, "")),
        ),
        (
            NODE_SETTINGS,
            "agent",
            &args.node_settings,
            [earlier, next].map(|it| settings::of_node(it, None)),
        ),
    ] {
        let derived = old.keys().chain(new.keys()).filter(|key| old.get(*key) != new.get(*key));
        let keys = derived.chain(given.iter().map(|(key, _)| key)).chain(&args.unset);
        let changes: Settings =
            keys.map(|key| (key.clone(), new.get(key).cloned().unwrap_or_default())).collect();
        if changes.is_empty() || !Path::new(file).exists() {
            continue;
        }
        let text = fs::read_to_string(file).context(file)?;
        let edited = settings_file::edit(&text, &changes).context(file)?;
        if edited != text {
            preflight::check_settings(command, &settings_file::parse(&edited)?, &mut errors)?;
            edits.push((file, edited));
        }
    }
    errors.into_result().map(|()| edits)
}

impl Change<'_> {
    /// Whether a unit runs with outdated settings.
    pub fn restarts(&self, unit: &str) -> bool {
        self.units.contains(&unit)
    }

    /// Goes back to the earlier settings if a unit does not serve.
    pub fn revert_on_error(&self, started: Result<()>) -> Result<()> {
        match started {
            Err(error) if self.can_revert => Err(match self.revert() {
                Ok(()) => anyhow!("{error:#}\nThe earlier settings are in force again."),
                Err(second) => anyhow!("{error:#}\nThe earlier settings fail too: {second:#}"),
            }),
            other => other,
        }
    }

    fn revert(&self) -> Result<()> {
        for file in [SERVER_SETTINGS, NODE_SETTINGS, RECORD]
            .into_iter()
            .filter(|file| copy_of(file).exists())
        {
            fs::rename(copy_of(file), file).context(file)?;
        }
        // The link to a file that has not changed outlasts its renaming.
        remove_copies()?;
        self.units.iter().try_for_each(|unit| self.steps.run(&["systemctl", "restart", unit]))
    }

    /// Completes the change, once the units serve.
    pub async fn finish(self, args: &Args, installation: &Installation) -> Result<()> {
        if self.steps.is_dry_run {
            return Ok(());
        }
        remove_copies()?;
        if installation.is_complete && !args.names.is_empty() {
            certificate::publish(args, installation).await?;
        }
        Ok(())
    }
}
