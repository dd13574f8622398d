//! The administrator's side of an upgrade: it checks all machines, takes a backup, and gives one
//! after the other its order.

use std::fs;
use std::io::Write;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use api_json::Value;
use api_kube::Client;
use api_types::View;
use api_types::core::Node;
use rustix::fs::{MemfdFlags, memfd_create};
use trireme_master::ClusterSetting;
use trireme_operations::monitoring::cluster::{self, ClusterReport, MemberReport};
use trireme_pki::upgrade_key::{UpgradeKey, is_signed};
use trireme_process::config_errors::ConfigErrors;
use trireme_process::say;
use trireme_upgrade::{
    BINARY_BYTES_MAX, CHUNK_BYTES, MachineStatus, Order, Phase, SignedOrder, TRUSTED_KEYS, digest,
};

use super::Args;
use super::change::MasterChange;
use crate::layout::{BINARY, Installation, LIB};
use crate::master::levels;
use crate::steps::{Steps, repeat, wait_until};
use crate::{cluster_settings, master};

/// A machine may need four timeouts to install, one to wait for the confirmation, and four to roll
/// back.
const TIMEOUTS_PER_MACHINE: u32 = 10;
/// How often a restarting machine is polled.
const POLL: Duration = Duration::from_millis(200);
/// The timeout for a machine's status. The first request takes as long as reading the binary.
const STATUS_LIMIT: Duration = Duration::from_secs(20);

/// The interval of progress lines about a slow machine. A usual restart prints none.
const PROGRESS_PERIOD: Duration = Duration::from_secs(30);

struct Binary {
    content: Vec<u8>,
    digest: String,
    architecture: &'static str,
}

impl Binary {
    fn read(path: &Path) -> Result<Self> {
        ensure!(fs::metadata(path)?.len() < BINARY_BYTES_MAX, "it is too large for a binary");
        let content = fs::read(path)?;
        // The field `e_machine` of the ELF header.
        let architecture =
            match content.strip_prefix(b"\x7fELF").and_then(|header| header.get(14..16)) {
                Some([0x3e, 0]) => "x86_64",
                Some([0xb7, 0]) => "aarch64",
                _ => bail!("it is not a binary for Linux on x86-64 or ARM64"),
            };
        Ok(Self { digest: digest(&content[..])?, content, architecture })
    }

    /// Its feature level, if it runs on this machine. Each machine asks it again before it installs
    /// it. It runs from memory, because its file need not be executable.
    fn level(&self) -> Option<u32> {
        if self.architecture != std::env::consts::ARCH {
            return None;
        }
        let mut file = fs::File::from(memfd_create("trireme", MemfdFlags::CLOEXEC).ok()?);
        file.write_all(&self.content).ok()?;
        levels::of_program(&format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd())).ok()
    }
}

/// A master or a node, and the way to its inbox.
struct Inbox {
    client: Client,
    path: String,
}

impl Inbox {
    fn of_master(access: api_kube::Options) -> Result<Self> {
        Ok(Self { client: Client::new(access)?, path: trireme_upgrade::PATH.to_owned() })
    }

    fn of_node(client: &Client, name: &str) -> Self {
        Self {
            client: client.clone(),
            path: format!("/api/v1/nodes/{name}/proxy{}", trireme_upgrade::PATH),
        }
    }

    async fn status(&self) -> Result<MachineStatus> {
        let answer = tokio::time::timeout(STATUS_LIMIT, self.client.get(&self.path)).await;
        Ok(api_json::from_value(answer.context("it does not answer")??)?)
    }
}

/// What a machine's order brings.
enum Delivery<'a> {
    Binary(&'a Binary),
    /// With the address of the master's API.
    Change(&'a MasterChange, &'a str),
}

struct Machine<'a> {
    name: String,
    inbox: Inbox,
    /// The node on a master's machine.
    node: Option<Inbox>,
    delivery: Delivery<'a>,
    /// Whether an interrupted command has left an order open on it, which ends in a rollback unless
    /// it is confirmed.
    has_open_order: bool,
}

pub(super) struct Rollout {
    /// A client of all masters.
    pub(super) client: Client,
    key: UpgradeKey,
    binaries: Vec<Binary>,
    pub(super) timeout: Duration,
    /// Two commands would restart two masters at once.
    _lock: fs::File,
}

pub async fn run(args: &Args, installation: &Installation) -> Result<()> {
    let read = |path: &Path| Binary::read(path).with_context(|| path.display().to_string());
    let binaries = args.files.iter().map(|path| read(path)).collect::<Result<Vec<_>>>()?;
    let is_twice = |binary: &Binary| {
        binaries.iter().filter(|other| other.architecture == binary.architecture).count() > 1
    };
    ensure!(!binaries.iter().any(is_twice), "two of the files are for the same architecture");
    let connected = Rollout::connect(installation, &args.key, args.timeout).await;
    let rollout = Rollout { binaries, ..connected.context("nothing was changed")? };

    let (machines, left_out) = rollout.plan().await.context("nothing was changed")?;
    if !machines.is_empty() {
        upgrade_machines(&Steps::new(args.dry_run), installation, &rollout, &machines).await?;
    }

    ensure!(
        left_out.is_empty(),
        "these nodes were left out; run this command again for them:\n  {}",
        left_out.join("\n  ")
    );
    match (args.dry_run, machines.len()) {
        (_, 0) => say!("Nothing to do: every machine runs this binary."),
        (true, _) => say!("Nothing was changed (--dry-run)."),
        (false, _) => say!("Every machine runs the new binary."),
    }
    Ok(())
}

/// Takes a backup, keeps the present binary, and upgrades one machine after the other.
async fn upgrade_machines(
    steps: &Steps,
    installation: &Installation,
    rollout: &Rollout,
    machines: &[Machine<'_>],
) -> Result<()> {
    let backup = master::back_up(steps, installation)?;

    // A run that continues an upgrade, or that rolls it back, must not replace the kept binary.
    let way_back = Path::new(LIB).join("before-upgrade");
    let is_given = |path: &Path| {
        let found = fs::File::open(path).and_then(digest);
        found.is_ok_and(|found| rollout.binaries.iter().any(|binary| binary.digest == found))
    };
    if !is_given(Path::new(BINARY)) && !is_given(&way_back) {
        steps.write(&way_back, &fs::read(BINARY)?, 0o755)?;
    }

    let count = machines.len();
    for (done, machine) in machines.iter().enumerate() {
        if steps.begin(format_args!("upgrade {} ({} of {count})", machine.name, done + 1))
            && let Err(error) = rollout.upgrade(machine).await
        {
            let names: Vec<&str> = machines[..done].iter().map(|it| it.name.as_str()).collect();
            bail!(
                "{}: {error:#}\n\nThe upgrade has stopped. It has upgraded: {}.\n\
                 To go on, run this command again. To go back: trireme upgrade {}\nThe backup is {backup}.",
                machine.name,
                if names.is_empty() { "no machine".to_owned() } else { names.join(", ") },
                way_back.display()
            );
        }
    }
    Ok(())
}

/// The level that a binary needs: the highest that a member takes for the cluster's.
fn cluster_level(members: &[MemberReport]) -> u32 {
    let reports = members.iter().filter_map(|member| member.report.as_ref());
    reports.map(|report| report.cluster_level).max().unwrap_or_default()
}

pub(super) fn has_open_order(status: &MachineStatus) -> bool {
    matches!(status.state.latest, Some((_, Phase::Installing | Phase::AwaitingConfirmation)))
}

impl Rollout {
    pub(super) async fn connect(
        installation: &Installation,
        key_file: &Path,
        timeout: Duration,
    ) -> Result<Self> {
        ensure!(installation.is_master, "run this on a master");
        let key = trireme_pki::read_file(key_file).and_then(|pem| UpgradeKey::from_pem(&pem));
        let key = key.with_context(|| {
            format!(
                "the upgrade key {} (the first master has it; --key names a copy)",
                key_file.display()
            )
        })?;

        // Other users could hold the lock of a file that they can open.
        let lock = fs::File::open(key_file)?;
        lock.try_lock().ok().context("another command is changing the masters")?;

        let client = Client::new(master::access(vec![installation.api().to_string()])?)?;
        // An interrupted command may have left this master restarting.
        let find_masters = async || {
            client.set_fallbacks(api_json::from_value(client.get("/trireme/masters").await?)?);
            Ok(())
        };
        repeat(timeout.min(STATUS_LIMIT), find_masters).await?;
        levels::check_running_cluster(installation).await?;
        Ok(Self { client, key, binaries: Vec::new(), timeout, _lock: lock })
    }

    /// Waits briefly until all members serve.
    pub(super) async fn members_in_order(&self) -> Result<Vec<MemberReport>> {
        let mut members = Vec::new();
        let all_serve = async || self.members().await.map(|found| members = found);
        repeat(self.timeout.min(STATUS_LIMIT), all_serve).await?;
        // The leader is last, so that leadership moves once.
        members.sort_by_key(|member| member.report.as_ref().is_some_and(|report| report.leads));
        Ok(members)
    }

    /// Checks that a master takes changes from this command.
    pub(super) async fn check_master(&self, member: &MemberReport) -> Result<MachineStatus> {
        let inbox = Inbox::of_master(master::verified_access(vec![member.api_address.clone()])?)?;
        let status = inbox
            .status()
            .await
            .context("it takes no orders, as if `trireme install` had not installed it")?;
        self.check_trust(&status)?;
        Ok(status)
    }

    /// Gives a master a change once all serve, and waits for the result.
    pub(super) async fn change(&self, member: &MemberReport, change: &MasterChange) -> Result<()> {
        let inbox = Inbox::of_master(master::verified_access(vec![member.api_address.clone()])?)?;
        let has_open_order = inbox.status().await.is_ok_and(|status| has_open_order(&status));
        let delivery = Delivery::Change(change, &member.api_address);
        self.upgrade(&Machine {
            name: member.name.clone(),
            inbox,
            node: None,
            delivery,
            has_open_order,
        })
        .await
    }

    fn check_trust(&self, status: &MachineStatus) -> Result<()> {
        ensure!(
            is_signed(&status.trusted_keys, "", &self.key.sign("")?),
            "its {TRUSTED_KEYS} does not have this upgrade key"
        );
        Ok(())
    }

    /// The members, if every one serves: only then may one of them restart.
    async fn members(&self) -> Result<Vec<MemberReport>> {
        let ClusterReport { members, .. } =
            api_json::from_value(self.client.get(cluster::PATH).await?)?;
        let serves = |member: &MemberReport| {
            member.report.as_ref().is_some_and(|report| report.ready && report.leader.is_some())
        };
        match members.iter().find(|member| !serves(member)) {
            Some(member) => bail!(
                "the master {} does not serve: `trireme cluster status` says more",
                member.name
            ),
            None => Ok(members),
        }
    }

    /// The machines to upgrade, in their order, and the nodes that cannot be, each with the reason.
    async fn plan(&self) -> Result<(Vec<Machine<'_>>, Vec<String>)> {
        let members = self.members_in_order().await?;
        for level in self.binaries.iter().filter_map(Binary::level) {
            levels::check_binary(level, cluster_level(&members))?;
        }

        let list = self.client.get("/api/v1/nodes").await?;
        let nodes: Vec<&Node> =
            list["items"].as_array().into_iter().flatten().map(Node::of).collect();

        let mut machines = Vec::new();
        let mut errors = ConfigErrors::default();
        for MemberReport { name, api_address, .. } in &members {
            let has_node =
                nodes.iter().any(|node| node.metadata().name() == name && node.is_ready());
            let inbox = Inbox::of_master(master::access(vec![api_address.clone()])?)?;
            let node = has_node.then(|| Inbox::of_node(&self.client, name));
            let checked = self.check(name, inbox, node).await.with_context(|| name.clone());
            machines.extend(errors.collect(checked).flatten());
        }
        errors.into_result()?;

        let mut left_out = Vec::new();
        for node in nodes {
            let name = node.metadata().name();
            if members.iter().any(|member| member.name == name) {
                continue;
            }
            let checked = if node.is_ready() {
                self.check(name, Inbox::of_node(&self.client, name), None).await
            } else {
                Err(anyhow!("it is not ready"))
            };
            match checked {
                Ok(machine) => machines.extend(machine),
                Err(error) => left_out.push(format!("{name}: {error:#}")),
            }
        }

        // A machine with an open order comes first, so that no other master is down while it rolls
        // back.
        machines.sort_by_key(|machine| !machine.has_open_order);
        Ok((machines, left_out))
    }

    /// `None` for a machine that runs its binary, and will keep it.
    async fn check(
        &self,
        name: &str,
        inbox: Inbox,
        node: Option<Inbox>,
    ) -> Result<Option<Machine<'_>>> {
        let status = inbox.status().await.map_err(|error| {
            match error.downcast_ref().map(api_kube::Error::code) {
                Some(404) => anyhow!(
                    "it does not accept upgrades: run the new binary's `trireme install` on it"
                ),
                _ => error,
            }
        })?;
        let binary = self.binaries.iter().find(|binary| binary.architecture == status.architecture);
        let binary =
            binary.with_context(|| format!("none of the files is for {}", status.architecture))?;

        let has_open_order = has_open_order(&status);
        let machine = Machine {
            name: name.to_owned(),
            inbox,
            node,
            delivery: Delivery::Binary(binary),
            has_open_order,
        };
        if !has_open_order && machine.runs_as_ordered(&status).await.is_ok() {
            return Ok(None);
        }
        self.check_trust(&status)?;
        Ok(Some(machine))
    }

    async fn upgrade(&self, machine: &Machine<'_>) -> Result<()> {
        let Machine { name, inbox, delivery, .. } = machine;
        let (content, digest, change): (&[u8], String, Option<Value>) = match delivery {
            Delivery::Binary(binary) => (&binary.content, binary.digest.clone(), None),
            Delivery::Change(change, _) => (&[], String::new(), Some(api_json::to_value(change)?)),
        };

        // The connection to a node breaks for a moment when a master has just restarted.
        for (index, chunk) in content.chunks(CHUNK_BYTES).enumerate() {
            let path = format!("{}/binary/{}", inbox.path, index * CHUNK_BYTES);
            let send = async || Ok(inbox.client.upload(&path, chunk.to_vec()).await.map(drop)?);
            wait_until(self.timeout, send).await.context("sending the binary")?;
        }

        let mut level = 0;
        let mut challenge = String::new();
        let all_serve = async || {
            level = cluster_level(&self.members().await?);
            challenge = inbox.status().await?.state.challenge;
            Ok(())
        };
        wait_until(self.timeout, all_serve).await?;

        let timeout_s = self.timeout.as_secs().max(1);
        let order = api_json::to_string(&Order {
            machine: name.clone(),
            challenge: challenge.clone(),
            digest,
            level,
            timeout_s,
            change,
        })?;
        let signed = api_json::to_value(&SignedOrder { signature: self.key.sign(&order)?, order })?;

        let mut refusal = None;
        let send = async || {
            match inbox.client.create(&format!("{}/order", inbox.path), &signed).await {
                Err(error) if (400..500).contains(&error.code()) => refusal = Some(error),
                other => _ = other?,
            }
            Ok(())
        };
        // The restart may have broken the connection: the machine's state says whether the order
        // has arrived.
        let _ = wait_until(self.timeout, send).await;
        match refusal {
            Some(error) => Err(error.into()),
            None => self.follow(machine, &challenge).await,
        }
    }

    /// Waits for the end of an order, and confirms it when the machine and all masters serve.
    async fn follow(&self, machine: &Machine<'_>, challenge: &str) -> Result<()> {
        let inbox = &machine.inbox;
        let begun = Instant::now();
        let mut reported = begun;
        // The limit is extended as soon as the machine may be working on an order.
        let mut limit = self.timeout;
        let extended_limit = self.timeout.saturating_mul(TIMEOUTS_PER_MACHINE);
        let mut last = anyhow!("no answer");
        // Why this command has not confirmed the order.
        let mut objection = None::<anyhow::Error>;

        while begun.elapsed() < limit {
            if reported.elapsed() > PROGRESS_PERIOD {
                say!("    waiting for {}: {:#}", machine.name, objection.as_ref().unwrap_or(&last));
                reported = Instant::now();
            }

            match inbox.status().await {
                Ok(status) => match status.state.phase_of(challenge) {
                    Some(Phase::Done) => return Ok(()),
                    Some(Phase::Failed(why)) => match objection {
                        Some(objection) => bail!("{objection:#}; {why}"),
                        None => bail!("{why}"),
                    },
                    Some(phase) => {
                        last = anyhow!("it has not finished");
                        limit = extended_limit;
                        if *phase == Phase::AwaitingConfirmation {
                            objection = self.confirm(machine, &status, challenge).await.err();
                        }
                    }
                    None => {
                        last = anyhow!("it has not accepted the upgrade request");
                        // The machine takes it when the open order has ended.
                        if machine.has_open_order {
                            limit = extended_limit;
                        }
                        if let Some((open, Phase::AwaitingConfirmation)) = &status.state.latest
                            && let Err(error) = self.confirm(machine, &status, open).await
                        {
                            last = error.context("an earlier upgrade is still in progress");
                        }
                    }
                },
                Err(error) => {
                    last = error;
                    limit = extended_limit;
                }
            }
            tokio::time::sleep(POLL).await;
        }
        bail!("{last:#}; `journalctl -u trireme-upgrade` on it says more")
    }

    async fn confirm(
        &self,
        machine: &Machine<'_>,
        status: &MachineStatus,
        challenge: &str,
    ) -> Result<()> {
        machine.runs_as_ordered(status).await?;
        self.members().await?;
        let Inbox { client, path } = &machine.inbox;
        Ok(client.upload(&format!("{path}/confirmation"), challenge.into()).await.map(drop)?)
    }
}

impl Machine<'_> {
    /// A node's answer has come through a master, so the node has its connection to the masters
    /// too.
    async fn runs_as_ordered(&self, status: &MachineStatus) -> Result<()> {
        let binary = match self.delivery {
            Delivery::Binary(binary) => binary,
            Delivery::Change(change, address) => return runs_with(change, address).await,
        };
        ensure!(status.running == binary.digest, "it runs another binary");
        if let Some(node) = &self.node {
            ensure!(
                node.status().await.context("its node")?.running == binary.digest,
                "its node runs another binary"
            );
        }
        Ok(())
    }
}

/// Passes if the master at this address runs with the settings of a change. Other changes need no
/// confirmation.
pub(super) async fn runs_with(change: &MasterChange, address: &str) -> Result<()> {
    let (MasterChange::Settings { bundle, .. } | MasterChange::Check(bundle)) = change else {
        bail!("its open order is another command's")
    };
    let running = tokio::time::timeout(STATUS_LIMIT, cluster_settings::fetch(address))
        .await
        .context("it does not answer")??;

    for setting in ClusterSetting::all() {
        let key = setting.key();
        let Some(wanted) = bundle.values.get(key) else { continue };
        let present = running.values.get(key).map_or(&[][..], Vec::as_slice);
        ensure!(
            setting.normalize(wanted) == setting.normalize(present),
            "it runs with another value of {key}, perhaps from its unit's environment"
        );
    }
    Ok(())
}
