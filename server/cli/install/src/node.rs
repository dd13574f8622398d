//! The node of an installation: its certificate, settings and unit.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use api_json::json;
use api_kube::{Client, Options};
use api_types::View;
use api_types::coordination::Lease;
use api_types::core::Node;
use trireme_pki::{CertifiedKey, Subject, read_file};
use trireme_process::say;

use crate::args::{Args, JoinToken};
use crate::backups::unfinished;
use crate::layout::{Installation, NODE_SETTINGS};
use crate::steps::{Steps, wait_until};
use crate::{master, runtime, settings, units};

/// Add-ons find the masters' machines by this label. Its value is empty, as with kubeadm.
const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";
/// How a Node's condition Ready reports a runtime without a CNI plugin. Its reason is the same for
/// all causes, as with the kubelet.
const NETWORK_NOT_READY: &str = "NetworkReady=false";

pub async fn install(
    steps: &Steps,
    args: &Args,
    installation: &Installation,
    is_upgrade: bool,
) -> Result<()> {
    issue_missing_certificate(steps, installation)?;
    let text = settings_text(args, installation);
    let has_changed =
        units::write(steps, units::NODE, Path::new(NODE_SETTINGS), text.as_bytes(), 0o600)?;

    let previous_agent = units::main_pid(units::NODE);
    let restarted_us = trireme_process::clock::now_us();
    units::start(steps, units::NODE, &runtime::unit_settings(), is_upgrade || has_changed)?;
    if steps.is_dry_run {
        return Ok(());
    }

    let name = &installation.name;
    let client = Client::new(installation.node_access()?)?;
    let is_restarted = units::main_pid(units::NODE) != previous_agent;
    let pod_network =
        installation.node_settings.get("pod-network").and_then(|values| values.last());
    let has_other_cni = pod_network.is_some_and(|mode| mode == "none");
    let takes_pods = async || {
        let node = Node::from_json(client.get(&format!("/api/v1/nodes/{name}")).await?);
        let conditions = node.status().conditions();
        let message = conditions.condition("Ready").map_or("", |ready| ready.message());
        // The plugin is deployed into the installed cluster, so the installation cannot wait for
        // it.
        if has_other_cni && !installation.is_complete && message.starts_with(NETWORK_NOT_READY) {
            say!("{name} becomes ready when a CNI plugin runs on it (pod-network=none).");
            return Ok(());
        }

        ensure!(conditions.is_true("Ready"), "the node is not ready: {message}");
        ensure!(
            node.spec().taints().iter().all(|taint| taint.key() != "node.kubernetes.io/not-ready"),
            "the node is tainted"
        );
        if is_restarted {
            check_restarted_agent(&client, name, restarted_us).await?;
        }
        Ok(())
    };
    let ready = wait_until(args.timeout, takes_pods).await;
    unfinished::tolerate(ready.map_err(|error| units::with_log(units::NODE, &error)))?;

    if installation.is_master {
        let labelled =
            wait_until(args.timeout, async || add_labels(steps, installation).await).await;
        unfinished::tolerate(labelled.context("labelling the Node"))?;
    }
    Ok(())
}

/// A master holds the CA's key, so its node needs no token.
fn issue_missing_certificate(steps: &Steps, installation: &Installation) -> Result<()> {
    let tls_dir = installation.node_tls_dir();
    let name = &installation.name;
    if installation.is_master
        && CertifiedKey::read(&tls_dir.join(name)).is_err()
        && steps.begin(format_args!("issue the node's certificate, in {}", tls_dir.display()))
    {
        let authority = master::authority()?;
        fs::create_dir_all(&tls_dir)?;
        fs::write(tls_dir.join("ca.crt"), &authority.cert_pem)?;
        authority.issue(&Subject::node(name))?.write(&tls_dir.join(name))?;
    }
    Ok(())
}

/// The content of [`NODE_SETTINGS`]. A complete installation keeps its file, apart from the token.
fn settings_text(args: &Args, installation: &Installation) -> String {
    let token = match &args.token {
        Some(JoinToken::Node(token)) => Some(token.to_string()),
        _ => None,
    };
    if installation.is_complete
        && let Ok(text) = read_file(Path::new(NODE_SETTINGS))
    {
        // A node that was removed comes back with a new token.
        return match token {
            Some(token) => with_token(&text, &token),
            None => text,
        };
    }
    settings::file("agent", &settings::of_node(installation, token))
}

/// The Node may still be Ready from the previous agent. The new one must show that it runs the
/// network and renews the Lease.
async fn check_restarted_agent(client: &Client, name: &str, restarted_us: i64) -> Result<()> {
    if let Some(problem) = trireme_node_network::restart_problem()? {
        bail!("the node's network does not work: {problem}");
    }

    let lease = client
        .get(&format!("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{name}"))
        .await?;
    ensure!(
        Lease::of(&lease).spec().renew_time().us() >= Some(restarted_us),
        "the node has not renewed its Lease"
    );
    Ok(())
}

/// Gives a master's Node its roles, which a node may not give itself.
async fn add_labels(steps: &Steps, installation: &Installation) -> Result<()> {
    let client = Client::new(master::access(vec![installation.api().to_string()])?)?;
    let path = format!("/api/v1/nodes/{}", installation.name);
    let mut node = Node::from_json(client.get(&path).await?);

    let chosen = installation
        .node_settings
        .get("node-labels")
        .into_iter()
        .flatten()
        .flat_map(|list| list.split(','));
    let roles = chosen
        .filter_map(|label| label.split_once('='))
        .filter(|(key, _)| key.starts_with("node-role."));

    for (key, value) in roles.chain([(CONTROL_PLANE, "")]) {
        if node.metadata().labels().get(key).is_none()
            && steps.begin(format_args!("label the Node with {key}"))
        {
            node = Node::from_json(
                client.merge(&path, &json!({"metadata": {"labels": {key: value}}})).await?,
            );
        }
    }
    Ok(())
}

fn with_token(settings: &str, token: &str) -> String {
    if settings.contains(token) {
        return settings.to_owned();
    }
    let others: String = settings
        .lines()
        .filter(|line| !line.starts_with("token:"))
        .flat_map(|line| [line, "\n"])
        .collect();
    format!("{others}token: \"{token}\"\n")
}

impl Installation {
    /// The node's own access to the masters.
    pub fn node_access(&self) -> Result<Options> {
        let tls_dir = self.node_tls_dir();
        let ca_pem = fs::read_to_string(tls_dir.join("ca.crt"))?;
        let pair = CertifiedKey::read(&tls_dir.join(&self.name))?;

        let own = self.is_master.then(|| self.api().to_string());
        let masters = own.into_iter().chain(self.join.clone());
        let known = trireme_agent::known_masters::read(&tls_dir);
        Ok(Options::new(masters.chain(known).collect(), ca_pem, pair.cert_pem, pair.key_pem))
    }
}
