//! `trireme install --take-over`: a master takes the place of kubeadm's control plane, and the
//! nodes go on.
//!
//! The move is first tried with a copy, while the old control plane serves. Then kube-apiserver
//! stops, etcd's last state becomes the master's, and the master starts. etcd's objects and
//! kubeadm's files are never changed. Where the control plane has several machines, this is the
//! part of the coordinator of a [`transaction`], and the others join its master.
//!
//! Invariants:
//! - the snapshot is taken after every kube-apiserver has ended, so it has every acknowledged
//!   write;
//! - until the master has answered a request, a failure brings the old control plane back;
//!   afterwards nothing does;
//! - the data of a master that was started are never deleted: it may have answered another client
//!   first;
//! - [`SERVER_SETTINGS`] exists only while the old control plane is stopped and the data are
//!   complete.

mod etcd;
mod flags;
mod participant;
mod plan;
mod static_pod;
mod transaction;

use std::fs;
use std::net::{IpAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use tokio::signal::unix::{SignalKind, signal};
use trireme_pki::encryption::EncryptionConfig;
use trireme_pki::keyring::Keyring;
use trireme_process::clock::now_us;
use trireme_process::say;

use self::etcd::Etcd;
use self::participant::Participant;
use self::plan::Plan;
use self::static_pod::{PARKED, StaticPod};
use crate::args::Args;
use crate::inheritance::Inheritance;
use crate::layout::{
    BACKUPS, BINARY, ETC, Installation, KUBECTL_PLUGIN, MANIFESTS, SERVER_SETTINGS, Settings, TLS,
    USER,
};
use crate::steps::{Steps, output, own_program, read_own_program, require_root, wait_until};
use crate::{master, private_master, settings, units, upgrade};

/// Exists from the first change to the last, and holds the [`Inheritance`].
const UNFINISHED: &str = "/etc/trireme/take-over.json";
/// kubeadm's directory, which a take-over locks.
const KUBERNETES: &str = "/etc/kubernetes";
/// The settings of the trial.
const TRIAL_SETTINGS: &str = "/etc/trireme/trial.yaml";
/// With the time appended, the directory for the data and keys of an undone take-over. `uninstall`
/// leaves it.
const UNDONE: &str = "/var/lib/trireme-undone";

/// Whether a take-over was cut short. An ordinary installation must not go on from there: its
/// cluster would be empty.
pub fn is_unfinished() -> bool {
    Path::new(UNFINISHED).exists() || Path::new(participant::UNFINISHED).exists()
}

pub async fn run(args: &mut Args) -> Result<()> {
    require_root()?;
    // A second run would take the first for one that was cut short.
    let lock = fs::File::open(KUBERNETES)
        .with_context(|| format!("{KUBERNETES}: this machine was not set up by kubeadm"))?;
    lock.try_lock().context("another take-over is running")?;
    let steps = Steps::new(args.dry_run);

    if Path::new(participant::UNFINISHED).exists() {
        ensure!(
            !args.dry_run,
            "a take-over was interrupted here: without --dry-run, this command finishes or undoes it"
        );
        return Participant::read()?.run(&steps, args, None, interruption()?).await;
    }
    if is_unfinished() {
        if Path::new(SERVER_SETTINGS).exists() {
            return finish(&steps, args).await;
        }
        return undo_interrupted(&steps, args).await;
    }
    if let Some(installation) = Installation::read()? {
        bail!("there is nothing to take over: {}", installation.describe());
    }

    let mut plan = plan::check(args).await?;
    say!("{}", plan.installation.describe());
    let earlier_binary = fs::read(BINARY).ok();
    let interrupted = interruption()?;
    if !plan.others.is_empty() && !args.dry_run {
        let entered = transaction::enter(&plan).await?;
        if entered.coordinator.address != plan.installation.address {
            return Participant::new(&plan, &entered)
                .run(&steps, args, Some(&plan), interrupted)
                .await;
        }
        plan.inheritance.transaction = Some(entered.id);
    }

    let moved = tokio::select! {
        moved = Box::pin(move_in(&steps, args, &mut plan)) => moved,
        () = interrupted => Err(anyhow::anyhow!("interrupted")),
    };
    let paused = match moved {
        Ok(_) if args.dry_run => {
            say!("Nothing was changed (--dry-run).");
            return Ok(());
        }
        Ok((paused, port)) => start(args, &plan.installation, port).await.map(|()| paused),
        Err(error) => Err(error),
    };
    match paused {
        Ok(paused) => {
            say!("The API has paused for {:.1} s.", paused.elapsed().as_secs_f64());
            finish(&steps, args).await
        }
        Err(error) => undo_failed(&steps, args, &plan, earlier_binary, error).await,
    }
}

/// Undoes a take-over that an earlier run has left unfinished. It always fails, because nothing is
/// installed.
async fn undo_interrupted(steps: &Steps, args: &Args) -> Result<()> {
    say!("An earlier take-over was interrupted, and is undone.");
    let transaction = unfinished()?.transaction;
    undo(steps, fs::read(BINARY).ok())?;
    release_participants(steps, args, transaction.as_deref()).await?;
    bail!("run this command again when kube-apiserver answers")
}

/// Undoes this run's take-over. It always fails, with `error` and the old control plane's state.
async fn undo_failed(
    steps: &Steps,
    args: &Args,
    plan: &Plan,
    earlier_binary: Option<Vec<u8>>,
    error: anyhow::Error,
) -> Result<()> {
    let advice =
        || format!("{error:#}\nUndoing that has failed too; the old manifests are in {PARKED}");
    undo(steps, earlier_binary).with_context(advice)?;
    let released = release_participants(steps, args, plan.inheritance.transaction.as_deref()).await;
    released.with_context(|| format!("{error:#}"))?;

    let client = api_kube::Client::new(plan.access.clone())?;
    let back = wait_until(args.timeout, async || {
        Ok(client.get("/api/v1/namespaces/default").await.map(drop)?)
    });
    let state = if back.await.is_ok() {
        "serves as before"
    } else {
        "is back in place, but does not answer yet"
    };
    bail!("{error:#}\nThe take-over is undone. The old control plane {state}.")
}

fn unfinished() -> Result<Inheritance> {
    api_json::from_slice(&fs::read(UNFINISHED)?).context(UNFINISHED)
}

/// After [`undo`]: the participants may start their control planes again.
async fn release_participants(steps: &Steps, args: &Args, transaction: Option<&str>) -> Result<()> {
    let Some(id) = transaction else { return Ok(()) };
    if !steps.begin("tell the other control-plane machines") {
        return Ok(());
    }

    let etcd = Etcd::of(&StaticPod::read("kube-apiserver")?)?;
    let told = wait_until(args.timeout, async || transaction::abort(&etcd, id, true).await).await;
    told.context(
        "the take-over is undone here, but not on the other machines: run this command again, here and then there",
    )
}

/// Waits until the command runs on all machines. Every master's certificate gets the names of all.
async fn gather(steps: &Steps, args: &Args, plan: &mut Plan) -> Result<()> {
    let others = transaction::list(plan.others.iter().copied());
    if others.is_empty()
        || !steps.begin(format_args!("wait until this command runs on {others} too"))
    {
        return Ok(());
    }

    let id = plan.inheritance.transaction.as_deref().unwrap_or_default();
    let gathered = transaction::wait(&plan.etcd, id, args.timeout, |found| {
        let is_missing =
            |address: &IpAddr| found.participants.iter().all(|machine| machine.address != *address);
        let missing = transaction::list(plan.others.iter().copied().filter(is_missing));
        ensure!(missing.is_empty(), "this command does not run on {missing}");
        Ok(())
    })
    .await?;

    let names = &mut plan.installation.shared.names;
    names.extend(gathered.participants.into_iter().flat_map(|machine| machine.names));
    names.sort();
    names.dedup();
    Ok(())
}

/// Ends at Ctrl-C, at SIGTERM, and when the terminal is lost. None of them ends the process
/// afterwards.
fn interruption() -> Result<impl Future<Output = ()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    })
}

/// Does everything except start the master. Returns when the API's pause began, and the API's port.
async fn move_in(
    steps: &Steps,
    args: &Args,
    plan: &mut Plan,
) -> Result<(Instant, Option<TcpListener>)> {
    gather(steps, args, plan).await?;
    let plan = &*plan;
    let Plan { api_server, controllers, etcd_pod, installation, .. } = plan;
    prepare(steps, plan)?;

    let settings = settings::of_master(installation, &format!("{:016x}", rand::random::<u64>()));
    let text = settings::file("server", &settings);
    let work = installation.data_dir().join("take-over");
    if steps.begin("try the move with a copy, while the old control plane serves") {
        run_trial(steps, args, plan, settings, &work).await?;
    }

    if !plan.others.is_empty()
        && steps.begin("wait until kube-apiserver has ended on the other machines")
    {
        let id = plan.inheritance.transaction.as_deref().unwrap_or_default();
        transaction::commit(&plan.etcd, id, args.timeout).await?;
    }
    let port = plan.stop_api_server(steps, args.timeout).await?;
    let paused = Instant::now();

    if steps.begin("convert etcd's last state") {
        // A linearizable read: this member has then applied all that any member has acknowledged.
        plan.etcd.get("/").await?;
        let stop_etcd = || api_server.check_ended().and_then(|()| etcd_pod.park(steps));
        let data = copy_store(args, plan, &work, stop_etcd).await?;
        for entry in fs::read_dir(data)? {
            let entry = entry?;
            fs::rename(entry.path(), installation.data_dir().join(entry.file_name()))?;
        }
        fs::remove_dir_all(&work)?;
        fs::File::open(installation.data_dir())?.sync_all()?;

        let all = || controllers.iter().chain([api_server, etcd_pod]);
        wait_until(args.timeout, async || all().try_for_each(|pod| pod.check_ended())).await?;
    } else {
        etcd_pod.park(steps)?;
    }

    steps.write(Path::new(SERVER_SETTINGS), text.as_bytes(), 0o644)?;
    steps.begin(format_args!("start {}", units::MASTER));
    Ok((paused, port))
}

/// Starts a private master on a copy of etcd's data, which it keeps within `work`.
async fn run_trial(
    steps: &Steps,
    args: &Args,
    plan: &Plan,
    mut settings: Settings,
    work: &Path,
) -> Result<()> {
    let data = copy_store(args, plan, work, || Ok(())).await?;
    settings.retain(|key, _| !key.starts_with("backup-") && !key.starts_with("audit-webhook-"));
    settings.insert("data-dir".to_owned(), vec![data.display().to_string()]);
    let text = settings::file("server", &settings);
    steps.write(Path::new(TRIAL_SETTINGS), text.as_bytes(), 0o644)?;

    private_master::run(TRIAL_SETTINGS, args.timeout, async |_| Ok(()))
        .await
        .context("the trial")?;
    fs::remove_file(TRIAL_SETTINGS)?;
    fs::remove_dir_all(work)?;

    let others = plan::other_machines(&plan.etcd.members().await?, plan.installation.address)?;
    ensure!(others == plan.others, "the members of etcd have changed");
    Ok(())
}

fn prepare(steps: &Steps, plan: &Plan) -> Result<()> {
    let Plan { installation, inheritance, authority, .. } = plan;
    steps.write(Path::new(UNFINISHED), &api_json::to_vec(inheritance)?, 0o600)?;
    steps.save(installation)?;
    steps.write(Path::new(BINARY), &read_own_program()?, 0o755)?;

    master::add_user(steps)?;
    let data_dir = installation.data_dir().display().to_string();
    steps.run(&["install", "--directory", "--mode=700", TLS, &data_dir, BACKUPS])?;
    steps.run(&["install", "--directory", "--mode=750", "--group", USER, MANIFESTS])?;

    inheritance.write(steps)?;
    if steps.begin(format_args!("copy the CA, and issue certificates, in {TLS}")) {
        authority.write(&Path::new(TLS).join("ca"))?;
        master::issue_certificates(installation)?;
    }
    steps.run(&[
        "chown",
        "--recursive",
        "--no-dereference",
        &format!("{USER}:"),
        TLS,
        &data_dir,
        BACKUPS,
    ])
}

/// Makes a data directory of etcd's present state, within `work`. `saved` runs as soon as etcd is
/// no longer needed.
async fn copy_store(
    args: &Args,
    plan: &Plan,
    work: &Path,
    saved: impl FnOnce() -> Result<()>,
) -> Result<PathBuf> {
    let snapshot = work.join("snapshot");
    let backup = work.join("backup");
    let data = work.join("data");

    fs::create_dir(work).with_context(|| format!("creating {}", work.display()))?;
    plan.etcd.save(&snapshot).await?;
    saved()?;

    let keys = Path::new(TLS).join("secrets.key");
    let config = plan
        .api_server
        .flag("encryption-provider-config")
        .map(|path| plan.api_server.on_machine(path));
    let config = config.transpose()?.as_deref().map(EncryptionConfig::read).transpose()?;
    let keyring = Keyring::open(&keys)?.with_resources(config.unwrap_or_default().resources);
    trireme_import::import(
        &plan::import_options(args, &plan.api_server, snapshot)?,
        &backup,
        &keyring,
    )
    .await?;

    let member = settings::of_master(&plan.installation, "")["member"].concat();
    output(&[
        &own_program(),
        "snapshot",
        "restore",
        &backup.display().to_string(),
        &format!("--data-dir={}", data.display()),
        &format!("--member={member}"),
        &format!("--secrets-key={}", keys.display()),
    ])?;
    output(&["chown", "--recursive", &format!("{USER}:"), &work.display().to_string()])?;
    Ok(data)
}

/// Returns at the master's first answer, whatever it is: from then on it may have acknowledged a
/// write.
async fn start(args: &Args, installation: &Installation, port: Option<TcpListener>) -> Result<()> {
    let client = api_kube::Client::new(master::access(vec![installation.api().to_string()])?)?;
    units::enable(&Steps::new(false), units::MASTER, "")?;

    // As late as possible: the connections that wait are reset, and client-go comes again after a
    // second.
    drop(port);

    let answers = wait_until(args.timeout, async || match client.get("/version").await {
        Err(error) if error.code() == 0 => Err(error.into()),
        _ => Ok(()),
    });
    let started =
        tokio::task::spawn_blocking(|| units::start(&Steps::new(false), units::MASTER, "", false));
    tokio::select! {
        biased;
        answered = answers => answered,
        // The advice in its message is for an ordinary installation.
        started = started => started?.map_err(|_| anyhow::anyhow!("{} does not start:\n{}", units::MASTER, units::log(units::MASTER))),
    }
}

/// Completes the installation once the master serves.
async fn finish(steps: &Steps, args: &Args) -> Result<()> {
    let mut installation =
        Installation::read()?.context("the record of the installation is missing")?;
    let advice =
        "the cluster was migrated, and will not be rolled back; run this command again to finish";

    if !steps.is_dry_run {
        // If this fails, `master::install` starts the unit again, and reports the error.
        let _ = output(&["systemctl", "start", units::MASTER]);
    }
    master::install(steps, args, &mut installation, false).await.context(advice)?;
    if steps.is_dry_run {
        return Ok(());
    }

    let api = installation.api();
    let access = master::access(vec![api.to_string()])?;
    let inheritance = unfinished()?;
    master::link(steps, Path::new(BINARY), KUBECTL_PLUGIN).context(advice)?;
    upgrade::set_up(steps, &installation).await.context(advice)?;
    // This comes last, because the participants join when they see it.
    inheritance.publish(&api_kube::Client::new(access.clone())?).await.context(advice)?;

    installation.is_complete = true;
    steps.save(&installation)?;
    fs::remove_file(UNFINISHED)?;

    say!(
        "\nTrireme serves at {api}. Kubeconfigs and tokens stay valid, and the old manifests are in {PARKED}."
    );
    say!("Keep what `trireme snapshot recovery-key` prints on another machine.");
    if inheritance.transaction.is_some() {
        say!(
            "The other control-plane machines join as masters. `trireme cluster status` shows who votes."
        );
        return Ok(());
    }

    master::print_master_tokens(access, &format!("trireme install --no-node --join {api}")).await
}

/// The master stops before the old control plane starts. A binary that was there before stays.
fn undo(steps: &Steps, earlier_binary: Option<Vec<u8>>) -> Result<()> {
    let was_started = units::path(units::MASTER).exists();
    if was_started {
        steps.run(&["systemctl", "disable", "--quiet", "--now", units::MASTER])?;
    }
    if Path::new(SERVER_SETTINGS).exists() {
        steps.run(&["rm", SERVER_SETTINGS])?;
        steps.run(&["sync", "--file-system", UNFINISHED])?;
    }
    static_pod::unpark(steps)?;

    if let Some(installation) = Installation::read()? {
        let data_dir = installation.data_dir();
        let kept = format!("{UNDONE}-{}", now_us() / 1_000_000);
        if was_started
            && data_dir.exists()
            && steps.begin(format_args!("move {} to {kept}", data_dir.display()))
        {
            set_aside(&data_dir, TLS, &kept)
                .with_context(|| format!("keeping the master's data in {kept}"))?;
            output(&["sync", "--file-system", &kept])?;
            say!(
                "The master may have acknowledged writes that etcd lacks. Its data and keys are in {kept}."
            );
        }
        // If it outlived this command, it could delete what the next attempt writes.
        steps.run(&["setpriv", "--pdeathsig=KILL", &own_program(), "uninstall"])?;
    } else {
        steps.run(&["rm", "--recursive", "--force", ETC])?;
    }

    earlier_binary.map_or(Ok(()), |binary| steps.write(Path::new(BINARY), &binary, 0o755).map(drop))
}

/// Moves a data directory into `target`, which only its owner can enter, beside a copy of the keys
/// that decrypt its Secrets.
fn set_aside(data_dir: &Path, tls_dir: &str, target: &str) -> Result<()> {
    let data = format!("{target}/data");
    output(&["mkdir", "--mode=700", target])?;
    output(&["cp", "--archive", tls_dir, &format!("{target}/tls")])?;
    // A mount point, or a directory of another file system, cannot be renamed.
    if fs::rename(data_dir, &data).is_err() {
        output(&["cp", "--archive", &data_dir.display().to_string(), &data])?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_are_set_aside_with_their_keys() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name).display().to_string();
        for name in ["data", "tls"] {
            fs::create_dir(at(name)).unwrap();
            fs::write(at(&format!("{name}/file")), name).unwrap();
        }
        set_aside(Path::new(&at("data")), &at("tls"), &at("kept")).unwrap();
        for name in ["data", "tls"] {
            assert_eq!(fs::read_to_string(at(&format!("kept/{name}/file"))).unwrap(), name);
        }
        assert!(!Path::new(&at("data")).exists());
    }
}
