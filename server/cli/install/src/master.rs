//! The master of an installation: its user, certificates, settings, unit and kubeconfig.

mod client;
pub mod levels;
mod quorum;

use std::fs;
use std::io::IsTerminal;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use api_json::json;
use api_kinds::networking::cidr::{IpNet, nth};
use api_kube::Client;
use api_types::View;
use api_types::core::{ConfigMap, Secret};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use trireme_agent::registries::{self, Registries};
use trireme_join::{JoinOptions, NodeToken};
use trireme_pki::keyring::Keyring;
use trireme_pki::{CertifiedKey, Subject, kubeconfig};
use trireme_process::clock::now_us;
use trireme_process::say;

use self::client::tls;
pub use self::client::{
    access, authority, cluster_client, is_refused, known_addresses, report, verified_access,
};
use self::quorum::MissingQuorum;
use crate::args::{Args, JoinToken};
use crate::layout::{
    API_PORT, BACKUPS, Installation, MANIFESTS, PEER_PORT, ROOT_KUBECONFIG, SERVER_SETTINGS, TLS,
    USER,
};
use crate::steps::{Steps, output, own_program, wait_until};
use crate::{cluster_settings, node_identity, settings, units};

const CONFIG_MAPS: &str = "/api/v1/namespaces/kube-system/configmaps";
const SECRETS: &str = "/api/v1/namespaces/kube-system/secrets";
/// The ConfigMap with the settings that all masters share.
const SHARED: &str = "trireme-installation";
const K3S_REGISTRIES: &str = "/etc/rancher/k3s/registries.yaml";
/// Time enough to log in to a few machines.
pub const TOKEN_TTL_S: u32 = 3600;
/// The privileges that the virtual address needs, and that the unit does not grant by default.
const NETWORK_PRIVILEGES: &str = "AmbientCapabilities=CAP_NET_ADMIN CAP_NET_RAW
CapabilityBoundingSet=CAP_NET_ADMIN CAP_NET_RAW
RestrictAddressFamilies=AF_NETLINK AF_PACKET
";

/// Creates the master's user. Returns whether it existed already.
pub fn add_user(steps: &Steps) -> Result<bool> {
    let has_user = output(&["id", USER]).is_ok();
    if !has_user {
        steps.run(&[
            "/usr/sbin/useradd",
            "--system",
            "--user-group",
            "--home-dir=/nonexistent",
            "--shell=/bin/false",
            USER,
        ])?;
    }
    Ok(has_user)
}

/// Installs the master, or brings an installed one up to date, and starts it. It then serves,
/// unless this returns a [`MissingQuorum`].
pub async fn install(
    steps: &Steps,
    args: &Args,
    installation: &mut Installation,
    is_upgrade: bool,
) -> Result<Option<MissingQuorum>> {
    let may_lack_quorum = quorum::may_be_missing(args, installation);
    let has_user = add_user(steps)?;
    let is_new = !Path::new(SERVER_SETTINGS).exists();
    if is_new || !has_user {
        let data_dir = installation.data_dir().display().to_string();
        steps.run(&["install", "--directory", "--mode=700", TLS, &data_dir, BACKUPS])?;
        steps.run(&["install", "--directory", "--mode=750", "--group", USER, MANIFESTS])?;
        if is_new && !installation.join.is_empty() {
            join(steps, args, installation).await?;
        }
        if is_new && steps.begin(format_args!("issue certificates, in {TLS}")) {
            issue_certificates(installation)?;
        }
        steps.run(&[
            "chown",
            "--recursive",
            "--no-dereference",
            &format!("{USER}:"),
            TLS,
            &data_dir,
            BACKUPS,
        ])?;
    }

    if is_new {
        let cluster_id = format!("{:016x}", rand::random::<u64>());
        let text = settings::file("server", &settings::of_master(installation, &cluster_id));
        steps.write(Path::new(SERVER_SETTINGS), text.as_bytes(), 0o644)?;
    }

    if !steps.is_dry_run
        && let Ok(admin) = CertifiedKey::read(&tls("admin"))
    {
        admin.write_kubeconfig_key(&tls("admin"))?;
    }
    write_kubeconfig(steps, installation)?;
    link(steps, Path::new(kubeconfig::INSTALLED), ROOT_KUBECONFIG)?;

    start_unit(steps, installation, is_upgrade)?;
    if steps.is_dry_run {
        return Ok(None);
    }
    tokio::select! {
        served = Box::pin(wait_until_serving(steps, installation, args.timeout)) => served?,
        missing = Box::pin(MissingQuorum::detect(installation)), if may_lack_quorum => {
            return missing.map(Some);
        }
    }

    // A restore writes last, because a webhook's pod may need this machine's node.
    if !crate::backups::unfinished::is_unfinished() {
        publish(steps, args, installation).await?;
    }
    Ok(None)
}

/// Starts the master, or restarts it if it is outdated, and waits until it serves.
pub async fn start(
    steps: &Steps,
    installation: &Installation,
    must_restart: bool,
    timeout: Duration,
) -> Result<()> {
    start_unit(steps, installation, must_restart)?;
    if steps.is_dry_run {
        return Ok(());
    }
    wait_until_serving(steps, installation, timeout).await
}

fn start_unit(steps: &Steps, installation: &Installation, must_restart: bool) -> Result<()> {
    create_audit_directory(steps, installation)?;
    crate::kms::grant_access(steps)?;
    let service =
        if installation.shared.virtual_address.is_some() { NETWORK_PRIVILEGES } else { "" };
    units::start(steps, units::MASTER, service, must_restart)
}

async fn wait_until_serving(
    steps: &Steps,
    installation: &Installation,
    timeout: Duration,
) -> Result<()> {
    reissue_administrator_if_revoked(steps, installation).await?;
    let client = Client::new(access(vec![installation.api().to_string()])?)?;
    // No pod is admitted before its namespace has this ServiceAccount.
    let serves = async || {
        Ok(client.get("/api/v1/namespaces/default/serviceaccounts/default").await.map(drop)?)
    };
    wait_until(timeout, serves).await.map_err(|error| units::with_log(units::MASTER, &error))
}

/// Stores what other machines take from the cluster. It writes only what differs.
pub async fn publish(steps: &Steps, args: &Args, installation: &Installation) -> Result<()> {
    let client = Client::new(access(vec![installation.api().to_string()])?)?;
    if installation.join.is_empty() || crate::backups::unfinished::is_unfinished() {
        let published = publish_settings(&client, installation).await;
        match published.with_context(|| format!("writing the ConfigMap {SHARED}")) {
            // No object may stop an upgrade or a rotation of keys, which run this command.
            Err(error) if installation.is_complete => {
                say!(
                    "warning: {error:#}\n  Masters that join read it. Once that is fixed, run `trireme install` without flags."
                );
            }
            other => other?,
        }
    }

    let is_new_cluster = installation.join.is_empty() && !installation.is_complete;
    if is_new_cluster || args.registries.is_some() {
        publish_registries(steps, &client, args).await.context("storing the registries")?;
    }
    Ok(())
}

/// Creates the directory of the audit log. The master's user cannot create it, and a machine that
/// restores a cluster does not have it yet.
fn create_audit_directory(steps: &Steps, installation: &Installation) -> Result<()> {
    let log = installation.server_settings.get("audit-log-path").and_then(|values| values.last());
    match log.and_then(|log| Path::new(log).parent()) {
        Some(directory) if directory.is_absolute() && !directory.exists() => steps.run(&[
            "install",
            "--directory",
            "--mode=700",
            "--owner",
            USER,
            &directory.to_string_lossy(),
        ]),
        _ => Ok(()),
    }
}

/// Root holds the CA's key, so a revocation of the administrator need not lock it out.
async fn reissue_administrator_if_revoked(
    steps: &Steps,
    installation: &Installation,
) -> Result<()> {
    if installation.is_complete
        && is_refused(access(vec![installation.api().to_string()])?).await?
        && steps.begin("replace the administrator's certificate, which the cluster refuses")
    {
        authority()?.issue(&administrator())?.write(&tls("admin"))?;
    }
    Ok(())
}

/// Takes a backup, before another build opens the data. Returns its file.
pub fn back_up(steps: &Steps, installation: &Installation) -> Result<String> {
    let program = own_program();
    // A repeated command may come within the same second.
    let mut names =
        (now_us() / 1_000_000..i64::MAX).map(|time_s| format!("{BACKUPS}/before-upgrade-{time_s}"));
    let is_free = |name: &String| {
        !Path::new(name).exists() && !Path::new(&format!("{name}.partial")).exists()
    };
    let file = names.find(is_free).context("no name for the backup is free")?;

    if steps.begin(format_args!("save a backup as {file}")) {
        let master = format!("--server={}", installation.api());
        let ca = format!("--ca={TLS}/ca.crt");
        let identity = format!("--identity={TLS}/admin");
        output(&[&program, "snapshot", "save", &file, &master, &ca, &identity])?;
    }
    Ok(file)
}

/// Joins the cluster. The installer does this, and not the master's process, because the master's
/// settings and its certificate's names come from the cluster.
async fn join(steps: &Steps, args: &Args, installation: &mut Installation) -> Result<()> {
    if !steps.begin(format_args!("join the cluster of {}", installation.join.join(", "))) {
        return Ok(());
    }

    let data_dir = installation.data_dir();
    if raft_node::Identity::read(&data_dir)?.is_none() {
        become_member(args, installation).await?.write(&data_dir)?;
    }
    if !tls("ca.key").exists() {
        bail!("this token is for a read replica, which `trireme install` does not support");
    }

    authority()?.read_or_issue(&tls("admin"), &administrator())?;
    let client = Client::new(verified_access(installation.join.clone())?)?;
    levels::check_running_cluster(installation).await.with_context(|| {
        let name = &installation.name;
        format!(
            "{name} was added, but not started. To undo that, run `trireme cluster remove {name}` \
             on a master, and `trireme uninstall` here"
        )
    })?;
    node_identity::claim_for_master(&client, installation).await?;
    match client.get(&format!("{CONFIG_MAPS}/{SHARED}")).await {
        Ok(found) => {
            let text = ConfigMap::of(&found).data().get("settings").unwrap_or("{}");
            installation.shared = api_json::from_slice(text.as_bytes())
                .with_context(|| format!("the ConfigMap {SHARED}"))?;
        }
        // The cluster was made by hand.
        Err(error) if error.code() == 404 => {}
        Err(error) => return Err(error).context("reading the cluster's settings"),
    }
    cluster_settings::receive(steps, args, &client, installation).await?;
    steps.save(installation)
}

/// Asks the cluster to add this master. Returns the identity for its empty data directory.
pub async fn become_member(
    args: &Args,
    installation: &Installation,
) -> Result<raft_node::Identity> {
    let token = match &args.token {
        Some(JoinToken::Master(token)) => Some(token.clone()),
        _ => None,
    };
    let settings = &installation.server_settings;
    let options = JoinOptions {
        masters: installation.join.clone(),
        token,
        name: installation.name.clone(),
        peer_address: SocketAddr::new(installation.address, PEER_PORT).to_string(),
        api_address: installation.api().to_string(),
        etcd_url: settings.get("etcd-listen").map(|url| url.concat()).unwrap_or_default(),
        replica: settings.get("replica").is_some_and(|value| value == &["true"]),
        tls_dir: TLS.into(),
    };

    let joined = tokio::time::timeout(args.timeout, trireme_join::run(&options)).await;
    let joined =
        joined.context("timed out waiting for the cluster to accept this master (--timeout)")??;
    Ok(raft_node::Identity { cluster: joined.cluster_id, member: joined.id, birth: 0 })
}

/// Adds names to those that masters put into their certificates when they join.
pub async fn publish_names(client: &Client, names: &[String]) -> Result<()> {
    let path = format!("{CONFIG_MAPS}/{SHARED}");
    let mut found = match client.get(&path).await {
        // The cluster was made by hand.
        Err(error) if error.code() == 404 => return Ok(()),
        found => ConfigMap::from_json(found?),
    };
    let mut shared: crate::layout::SharedSettings =
        api_json::from_str(found.data().get("settings").unwrap_or("{}"))?;
    if trireme_pki::renewal::add_names(&mut shared.names, names) {
        found.data_mut().insert("settings", api_json::to_string(&shared)?);
        client.update(&path, found.json()).await?;
    }
    Ok(())
}

fn administrator() -> Subject {
    Subject::client("admin", "system:masters")
}

pub fn issue_certificates(installation: &Installation) -> Result<()> {
    let Installation { name, address, shared, .. } = installation;
    let authority = authority()?;
    Keyring::open_or_generate(&tls("secrets.key"))?;

    let mut names = vec![name.clone(), address.to_string()];
    names.extend(shared.names.iter().cloned());
    names.extend(shared.virtual_address.map(|address| address.to_string()));
    // Pods reach the API at the first address of the Services' range.
    let services =
        shared.service_cluster_ip_range.iter().filter_map(|range| range.parse::<IpNet>().ok());
    names.extend(services.map(|range| nth(range.trunc(), 1).to_string()));

    authority.issue(&Subject::api_server(&names))?.write(&tls("apiserver"))?;
    authority.read_or_issue(&tls("peer"), &Subject::master(name))?;
    authority.read_or_issue(&tls("admin"), &administrator()).map(drop)
}

/// Writes the administrator's kubeconfig only once, because kubectl edits it. A link into the
/// master's directory is replaced: only root may write what root's kubectl reads.
fn write_kubeconfig(steps: &Steps, installation: &Installation) -> Result<()> {
    let path = Path::new(kubeconfig::INSTALLED);
    if fs::read_link(path).is_ok_and(|target| target.starts_with(TLS)) {
        steps.run(&["rm", "--force", kubeconfig::INSTALLED, &format!("{TLS}/kubeconfig")])?;
    } else if path.exists() {
        return Ok(());
    }

    let server = SocketAddr::new(
        installation.shared.virtual_address.map_or(installation.address, Into::into),
        API_PORT,
    );
    let text = kubeconfig::with_files(&format!("https://{server}"), TLS);
    steps.write(path, text.as_bytes(), 0o600).map(drop)
}

/// Creates a symbolic link, unless a file of that name exists.
pub fn link(steps: &Steps, target: &Path, link: &str) -> Result<()> {
    if fs::symlink_metadata(link).is_err()
        && steps.begin(format_args!("link {link} to {}", target.display()))
    {
        fs::create_dir_all(Path::new(link).parent().unwrap_or(target))?;
        std::os::unix::fs::symlink(target, link).with_context(|| format!("creating {link}"))?;
    }
    Ok(())
}

/// The checked content of `--registries`.
pub fn registries(args: &Args) -> Result<Option<Vec<u8>>> {
    let default = Some(Path::new(K3S_REGISTRIES)).filter(|path| path.exists());
    let Some(path) = args.registries.as_deref().or(default) else { return Ok(None) };
    let text = fs::read(path).with_context(|| format!("reading {}", path.display()))?;
    if args.registries.is_none() && registries::is_empty(&text) {
        return Ok(None);
    }
    let place =
        || format!("{}{}", path.display(), trireme_process::config_file::whitespace_hint(&text));
    Registries::parse(&text).with_context(place)?;
    Ok(Some(text))
}

/// Stores the settings that later masters take from the cluster. A restored cluster has them
/// already, perhaps with another virtual address.
async fn publish_settings(client: &Client, installation: &Installation) -> Result<()> {
    let path = format!("{CONFIG_MAPS}/{SHARED}");
    let mut found = match client.get(&path).await {
        Err(error) if error.code() == 404 => {
            let shared = api_json::to_string(&installation.shared)?;
            let map = json!({"metadata": {"name": SHARED}, "data": {"settings": shared}});
            client.create(CONFIG_MAPS, &map).await?;
            return Ok(());
        }
        found => ConfigMap::from_json(found?),
    };

    let mut shared: crate::layout::SharedSettings =
        api_json::from_str(found.data().get("settings").unwrap_or("{}"))?;
    let has_new_names =
        trireme_pki::renewal::add_names(&mut shared.names, &installation.shared.names);
    if has_new_names || shared.virtual_address != installation.shared.virtual_address {
        shared.virtual_address = installation.shared.virtual_address;
        found.data_mut().insert("settings", api_json::to_string(&shared)?);
        client.update(&path, found.json()).await?;
    }
    Ok(())
}

/// Stores the registries for all nodes. Only `--registries` replaces those that the cluster has,
/// and k3s' file does not.
async fn publish_registries(steps: &Steps, client: &Client, args: &Args) -> Result<()> {
    let Some(text) = registries(args)? else { return Ok(()) };
    let encoded = STANDARD.encode(text);
    let path = format!("{SECRETS}/{}", registries::SECRET);
    let stored = match client.get(&path).await {
        Err(error) if error.code() == 404 => None,
        found => Some(found?),
    };
    let exists = stored.is_some();
    let mut secret = Secret::from_json(
        stored.unwrap_or_else(|| json!({"metadata": {"name": registries::SECRET}})),
    );

    let is_kept = exists
        && (args.registries.is_none()
            || secret.data().get(registries::KEY) == Some(encoded.as_str()));
    if is_kept || !steps.begin(format_args!("write the Secret {}", registries::SECRET)) {
        return Ok(());
    }

    secret.data_mut().insert(registries::KEY, encoded);
    if exists {
        client.update(&path, secret.json()).await?;
    } else {
        client.create(SECRETS, secret.json()).await?;
    }
    Ok(())
}

/// Says how two more masters join, by `command`. Only a terminal gets their tokens: each yields the
/// CA's key, and other output ends up in logs.
pub async fn print_master_tokens(access: api_kube::Options, command: &str) -> Result<()> {
    if !std::io::stdout().is_terminal() {
        say!("For three masters, run `trireme cluster add` here for each of two more machines.");
        return Ok(());
    }

    say!("For three masters, run one of these on each of two more machines within an hour:\n");
    let cluster = cluster_client(access)?;
    for _ in 0..2 {
        let request =
            api_client::v1::CreateTokenRequest { ttl_s: TOKEN_TTL_S, ..Default::default() };
        say!("  {command} --token {}", cluster.create_token(request).await?.token);
    }
    Ok(())
}

/// Creates tokens for masters and for nodes, and prints the commands that use them.
async fn print_join_commands(installation: &Installation) -> Result<()> {
    let api = installation.api();
    let access = access(vec![api.to_string()])?;
    let node_token = NodeToken::generate(&access.ca_pem)?;
    print_master_tokens(access.clone(), &format!("trireme install --join {api}")).await?;

    let expiration = api_types::time::rfc3339(now_us() + i64::from(TOKEN_TTL_S) * 1_000_000);
    Client::new(access)?.create(SECRETS, &node_token.secret(&expiration)).await?;
    say!("\nOn any number of nodes, within an hour:\n");
    say!("  trireme install --join {api} --token {node_token}\n");
    Ok(())
}

/// Says how to use the cluster, to add machines, and to keep backups.
pub async fn print_next_steps(installation: &Installation) {
    let is_default = fs::read_link(ROOT_KUBECONFIG)
        .is_ok_and(|target| target == Path::new(kubeconfig::INSTALLED));
    say!("\nThe cluster serves. As root:\n");
    if !is_default {
        say!("  export KUBECONFIG={}", kubeconfig::INSTALLED);
    }
    say!("  kubectl get nodes\n");
    if let Err(error) = print_join_commands(installation).await {
        say!("\nwarning: the cluster has refused a token: {error:#}\n");
    }

    let backups = installation
        .server_settings
        .get("backup-to")
        .and_then(|values| values.last())
        .map_or(BACKUPS, String::as_str);
    say!(
        "`trireme cluster add` and `trireme cluster add-node` create more tokens. Backups go to {backups}."
    );
    say!(
        "Keep them and the recovery key off this machine: `trireme install --restore` needs both. Save the key now:\n"
    );
    say!("  (umask 077; trireme snapshot recovery-key > recovery.key)");
    let volumes = installation.volumes_dir();
    say!(
        "\nBackups hold no volumes. Back up {} on each node with a tool such as restic.",
        volumes.display()
    );
}
