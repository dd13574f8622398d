//! Reconfiguration: `trireme install` with other flags on an installed machine.
//!
//! Everything is checked first. The earlier settings are kept until the units serve with the new
//! ones, and the record is saved last. So a run that follows an interrupted one knows what to edit
//! and to restart, and a setting that fails can be taken back.

mod certificate;
pub mod cluster_change;
mod rejoin;

use std::collections::BTreeMap;
use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use trireme_agent::join::is_local;
use trireme_master::ClusterSetting;
use trireme_pki::kubeconfig;
use trireme_pki::renewal::add_names;
use trireme_process::clock::now_us;

use crate::args::{Args, JoinToken};
use crate::layout::{Installation, PEER_PORT, SERVER_SETTINGS, Settings};
use crate::settings_change::{self, BY_INSTALL, Keys, SettingsChange};
use crate::steps::Steps;
use crate::{cluster_settings, losses, master, preflight, settings, settings_file, units};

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

/// A change whose files are written, and whose units have yet to serve.
pub struct Change<'a> {
    steps: &'a Steps,
    /// A new address or cluster is not taken back: the old one is gone, and the master may only be
    /// waiting for the others.
    can_take_back: bool,
}

/// Applies the flags to an installation and its files. A new installation needs nothing.
pub async fn begin<'a>(
    steps: &'a Steps,
    args: &Args,
    installation: &mut Installation,
) -> Result<Change<'a>> {
    if Installation::read()?.as_ref() != Some(installation) || !installation.is_established() {
        return Ok(Change { steps, can_take_back: false });
    }

    let earlier = installation.clone();
    *installation = with_flags(args, &earlier).context("nothing was changed")?;
    let change = check(args, &earlier, installation).context("nothing was changed")?;
    if let Some((before, after)) = change.of_master() {
        announce(args, &earlier, before, after).await?;
    }

    let membership = || {
        let identity = raft_node::Identity::read(&earlier.data_dir()).ok().flatten();
        identity.map(|identity| (identity.cluster, identity.member))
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

    change.apply(steps, BY_INSTALL)?;
    if change.of_master().is_some() && !steps.is_dry_run {
        cluster_settings::mark_outdated_if_edited(installation).await?;
    }
    if Path::new(SERVER_SETTINGS).exists()
        && args.token.is_some()
        && membership() != earlier_membership
    {
        cluster_settings::receive_again(steps, args, installation).await?;
        // A cluster that was restored in another network has another virtual address.
        update_addresses(steps, args, &earlier, installation)?;
    }

    let can_take_back = settings_change::earlier_installation(BY_INSTALL).is_some_and(|before| {
        before.is_complete
            && before.address == installation.address
            && before.join == installation.join
    });
    Ok(Change { steps, can_take_back: can_take_back && !steps.is_dry_run })
}

fn check(args: &Args, earlier: &Installation, next: &Installation) -> Result<SettingsChange> {
    let keys = |given: &[(String, String)]| {
        given.iter().map(|(key, _)| key).chain(&args.unset).cloned().collect()
    };
    let keys = Keys {
        server: keys(&args.server_settings),
        node: keys(&args.node_settings),
        checks_master: false,
    };
    let change = SettingsChange::new(earlier, next, keys, BTreeMap::new())?;
    // A restore and a join bring files that the settings may name.
    if !args.restore.is_given() && args.token.is_none() {
        change.check_start()?;
        // Flags that edit the master's settings may be their repair, and were checked above.
        settings_file::check_for_upgrade(change.of_master().is_none())?;
    }
    Ok(change)
}

/// Warns of settings that belong to the cluster, and asks before data is deleted.
async fn announce(
    args: &Args,
    earlier: &Installation,
    before: &Settings,
    after: &Settings,
) -> Result<()> {
    let mut changed = ClusterSetting::all();
    changed.retain(|setting| before.get(setting.key()) != after.get(setting.key()));
    for setting in &changed {
        cluster_settings::warn_of_own_value(setting.key());
    }

    if !changed.is_empty() {
        // A master that is down cannot tell what it has, and this command may be its repair.
        let report = master::report(&earlier.api().to_string()).await.ok();
        let now_s = now_us().unsigned_abs() / 1_000_000;
        let losses = losses::of_data(before, after, report.as_ref(), now_s);
        losses::confirm(losses, args.confirmation, args.dry_run)?;
    }
    Ok(())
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
        for (key, values) in settings::grouped(given) {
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

impl Change<'_> {
    /// Goes back to the earlier settings if a unit does not serve.
    pub fn take_back_on_error<T>(&self, started: Result<T>) -> Result<T> {
        match started {
            Err(error) if self.can_take_back => Err(match self.take_back() {
                Ok(()) => anyhow!("{error:#}\nThe earlier settings are in force again."),
                Err(second) => anyhow!("{error:#}\nThe earlier settings fail too: {second:#}"),
            }),
            other => other,
        }
    }

    fn take_back(&self) -> Result<()> {
        settings_change::take_back(self.steps, BY_INSTALL)?;
        settings_change::forget(BY_INSTALL)?;
        units::restart_if_outdated(self.steps, units::MASTER)?;
        units::restart_if_outdated(self.steps, units::NODE)
    }

    /// Completes the change, once the units serve.
    pub async fn finish(self, args: &Args, installation: &Installation) -> Result<()> {
        if self.steps.is_dry_run {
            return Ok(());
        }
        settings_change::forget(BY_INSTALL)?;
        if installation.is_complete && !args.names.is_empty() {
            certificate::publish(args, installation).await?;
        }
        Ok(())
    }
}
