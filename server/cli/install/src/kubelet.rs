//! `trireme install --replace-kubelet`: the agent takes the place of the kubelet on a drained node.
//!
//! The node keeps its name, its container runtime, its CNI plugin and kube-proxy. The kubelet's
//! configuration and certificates are never changed, so it can be started again after
//! `trireme uninstall`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use api_json::Value;
use api_kinds::accessors::items;
use api_kube::{Client, Options};
use api_kubeconfig::{Kubeconfig, endpoint};
use api_types::View;
use api_types::core::{Node, Pod};
use clap::Args as _;
use trireme_pki::certificates::CertificateInfo;
use trireme_pki::{CertifiedKey, key_formats};
use trireme_process::config_errors::ConfigErrors;

use crate::args::Args;
use crate::layout::{Installation, NODE_SETTINGS, Settings, SharedSettings};
use crate::steps::{Steps, flags, require_root};
use crate::{preflight, runtime, settings, settings_file, uninstall, units};

/// The kubelet's default.
const RUNTIME: &str = "unix:///run/containerd/containerd.sock";
/// Flags that are read elsewhere, or that the agent has no use for.
const DROPPED: [&str; 8] = [
    "bootstrap-kubeconfig",
    "cert-dir",
    "hostname-override",
    "kubeconfig",
    "node-ip",
    "pod-infra-container-image",
    "v",
    "vmodule",
];

/// Plans an installation with a node in the running kubelet's place. Changes nothing.
pub async fn check(args: &Args) -> Result<Installation> {
    require_root()?;
    let earlier = Installation::read()?;
    if earlier.as_ref().is_some_and(|earlier| earlier.is_node) {
        return preflight::check(args, false).await;
    }

    let command = command_line()?;
    let kubeconfig = flags(&command).filter(|(flag, _)| *flag == "kubeconfig").last();
    let kubeconfig = PathBuf::from(kubeconfig.context("the kubelet has no --kubeconfig")?.1);
    let access = access(&kubeconfig)?;
    let subject = CertificateInfo::read("", &access.cert_pem)?.subject;
    let name = subject.split(", ").find_map(|part| part.strip_prefix("CN=system:node:"));
    let name = name.context("the kubelet's certificate is not a node certificate")?;

    let client = Client::new(access.clone())?;
    client
        .get("/trireme/masters")
        .await
        .context("the kubelet's cluster must be Trireme's: see --take-over")?;
    let node = Node::from_json(client.get(&format!("/api/v1/nodes/{name}")).await?);
    let address = node.status().addresses().iter().find(|address| address.type_() == "InternalIP");

    let mut errors = ConfigErrors::default();
    let pods = client.get(&pods_path(name)).await?;
    errors.collect(check_drained(&node, items(&pods, "items")));

    let mut installation = earlier.unwrap_or(Installation {
        name: name.to_owned(),
        address: address.context("the Node has no InternalIP")?.address().parse()?,
        is_master: false,
        is_node: true,
        join: access.endpoints,
        shared: SharedSettings::default(),
        server_settings: Settings::new(),
        node_settings: Settings::new(),
        kubelet_kubeconfig: None,
        packages: Vec::new(),
        kept: Vec::new(),
        has_left: false,
        saved_recovery_key: None,
        is_complete: false,
    });
    if installation.name != name {
        errors.push(format!(
            "the master is named {} and the node {name}: the names must match",
            installation.name
        ));
    }

    let of_master = if installation.is_master { installation.directories() } else { Vec::new() };
    installation.is_node = true;
    installation.kubelet_kubeconfig = Some(kubeconfig);
    installation.node_settings = translate(&command, &args.ignore_flags, &mut errors);
    installation.node_settings.extend(settings::grouped(&args.node_settings));
    for directory in installation.directories() {
        if !of_master.contains(&directory) && preflight::has_content(&directory) {
            installation.kept.push(directory);
        }
    }

    for key in installation.node_settings.keys() {
        if settings::FIXED.contains(&key.as_str()) {
            errors.push(format!("the setting {key} is taken from the kubelet, and cannot be set"));
        }
    }
    let agent_settings = settings::of_node(&installation, None);
    let checked = settings_file::check_settings("agent", &agent_settings, &mut errors);
    errors.collect(checked);
    errors.collect(runtime::check(args, &installation));
    errors.into_result().map(|()| installation)
}

/// The running kubelet's program and arguments.
fn command_line() -> Result<Vec<String>> {
    let line = fs::read_to_string(format!("/proc/{}/cmdline", units::main_pid(units::KUBELET)))
        .with_context(|| format!("{} does not run", units::KUBELET))?;
    Ok(line.split_terminator('\0').map(str::to_owned).collect())
}

fn pods_path(node: &str) -> String {
    format!("/api/v1/pods?fieldSelector=spec.nodeName%3D{node}")
}

fn check_drained(node: &Node, pods: &[Value]) -> Result<()> {
    let advice =
        format!("run `kubectl drain {} --ignore-daemonsets` first", node.metadata().name());
    ensure!(node.spec().unschedulable() == Some(true), "the node is not cordoned: {advice}");

    let is_left = |pod: &&Pod| {
        let stays = pod
            .metadata()
            .owner_references()
            .iter()
            .any(|owner| matches!(owner.kind(), "DaemonSet" | "Node"));
        !stays && !pod.status().is_finished()
    };
    let left = pods.iter().map(Pod::of).filter(is_left);
    let left: Vec<String> = left
        .map(|pod| format!("{}/{}", pod.metadata().namespace(), pod.metadata().name()))
        .collect();
    ensure!(left.is_empty(), "the node still runs {}: {advice}", left.join(", "));
    Ok(())
}

/// The settings of an agent that behaves as the kubelet of this command line. `ignored` are flags
/// that the user does without.
fn translate(command: &[String], ignored: &[String], errors: &mut ConfigErrors) -> Settings {
    let agent = trireme_agent::Args::augment_args(clap::Command::new("agent"));
    let mut result = Settings::new();
    let is_ignored = |flag: &str| {
        DROPPED.contains(&flag) || ignored.iter().any(|name| name.trim_start_matches('-') == flag)
    };
    for (flag, value) in flags(command) {
        if is_ignored(flag) || value.is_empty() {
            continue;
        }
        let (key, value) = match flag {
            "config" => (trireme_agent::kubelet_config::FLAG, value.to_owned()),
            // The kubelet makes `kubepods` below it.
            "cgroup-root" => (flag, format!("{}/kubepods", value.trim_end_matches('/'))),
            _ => (flag, value.to_owned()),
        };
        if agent.get_arguments().any(|known| known.get_long() == Some(key)) {
            result.entry(key.to_owned()).or_default().push(value);
        } else {
            errors.push(format!(
                "the kubelet has --{flag}, which the agent lacks: --ignore-flag={flag} continues without it"
            ));
        }
    }

    // Without this setting the agent would run a containerd of its own.
    let config = result
        .get(trireme_agent::kubelet_config::FLAG)
        .and_then(|files| yaml(Path::new(files.last()?)).ok());
    let configured = config
        .as_ref()
        .and_then(|config| config["containerRuntimeEndpoint"].as_str())
        .filter(|endpoint| !endpoint.is_empty());
    let defaults = [
        ("container-runtime-endpoint", configured.unwrap_or(RUNTIME)),
        ("pod-network", "none"),
        ("no-service-proxy", "true"),
    ];
    for (key, value) in defaults {
        result.entry(key.to_owned()).or_insert_with(|| vec![value.to_owned()]);
    }
    result
}

fn yaml(path: &Path) -> Result<Value> {
    Ok(api_schema::parse::yaml(&fs::read(path)?).map_err(anyhow::Error::msg)?.value)
}

/// The kubelet's access to the API. A file may hold both the certificate and the key.
fn access(kubeconfig: &Path) -> Result<Options> {
    let read = || {
        let config = Kubeconfig::new(kubeconfig, yaml(kubeconfig)?);
        let clusters = config.clusters();
        let users = config.users();
        let ([(_, cluster)], [(_, user)]) = (&clusters[..], &users[..]) else {
            bail!("expected one cluster and one user");
        };
        let cert_pem = certificates(&user.client_certificate.pem()?);
        let key_pem = key_formats::key_pair(&user.client_key.pem()?)?.serialize_pem();
        Ok(Options::new(
            vec![endpoint(&cluster.server)?],
            cluster.certificate_authority.pem()?,
            cert_pem,
            key_pem,
        ))
    };
    read().with_context(|| kubeconfig.display().to_string())
}

/// A PEM text without its keys.
fn certificates(pem: &str) -> String {
    let blocks = pem.split("-----BEGIN ").filter(|block| block.starts_with("CERTIFICATE-----"));
    blocks.flat_map(|block| ["-----BEGIN ", block]).collect()
}

/// Stops the kubelet and its pods, and gives the agent its certificate. It does nothing once the
/// agent has a unit.
pub async fn retire(steps: &Steps, installation: &Installation) -> Result<()> {
    let Some(kubeconfig) = &installation.kubelet_kubeconfig else { return Ok(()) };
    if units::path(units::NODE).exists() {
        return Ok(());
    }

    // Checked again, because the node may have taken pods since a run that failed.
    if units::is_active(units::KUBELET) {
        let client = Client::new(access(kubeconfig)?)?;
        let node =
            Node::from_json(client.get(&format!("/api/v1/nodes/{}", installation.name)).await?);
        let pods = client.get(&pods_path(&installation.name)).await?;
        check_drained(&node, items(&pods, "items"))?;
    }

    let tls_dir = installation.node_tls_dir();
    if steps.begin(format_args!("copy the kubelet's certificate to {}", tls_dir.display())) {
        let Options { ca_pem, cert_pem, key_pem, .. } = access(kubeconfig)?;
        CertifiedKey { cert_pem, key_pem }.write(&tls_dir.join(&installation.name))?;
        fs::write(tls_dir.join("ca.crt"), ca_pem)?;
    }
    let text = settings::file("agent", &settings::of_node(installation, None));
    steps.write(Path::new(NODE_SETTINGS), text.as_bytes(), 0o600)?;

    steps.run(&["systemctl", "disable", "--quiet", "--now", units::KUBELET])?;
    if steps.begin("remove the kubelet's containers, mounts and cgroups") {
        uninstall::clean_up_node()?;
    }
    uninstall::remove(steps, &installation.root_dir().join("pods"))
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn flags_become_settings_and_the_rest_is_named() {
        let line =
            "kubelet --kubeconfig=/k --config /c --max-pods=9 --cgroup-root=/ --new=1 --newer -v=2";
        let (command, mut errors) =
            (line.split(' ').map(str::to_owned).collect::<Vec<_>>(), ConfigErrors::default());
        let found = translate(&command, &["newer".to_owned()], &mut errors);
        let found: Vec<String> =
            found.iter().map(|(key, values)| format!("{key}={}", values.concat())).collect();
        let expected = format!(
            "cgroup-root=/kubepods container-runtime-endpoint={RUNTIME} kubelet-config=/c max-pods=9 no-service-proxy=true \
             pod-network=none"
        );
        assert_eq!(found.join(" "), expected);
        let told = errors.into_result().unwrap_err().to_string();
        assert!(told.contains("--ignore-flag=new ") && !told.contains("newer"), "{told}");
    }

    #[test]
    fn a_drained_node_is_cordoned_and_has_only_the_pods_that_a_drain_leaves() {
        for (is_cordoned, owner, phase, is_drained) in [
            (true, "DaemonSet", "Running", true),
            (true, "Node", "Running", true),
            (true, "Job", "Succeeded", true),
            (true, "ReplicaSet", "Running", false),
            (false, "DaemonSet", "Running", false),
        ] {
            let node = Node::from_json(json!({"spec": {"unschedulable": is_cordoned}}));
            let pod = json!({"metadata": {"ownerReferences": [{"kind": owner}]}, "status": {"phase": phase}});
            assert_eq!(
                check_drained(&node, &[pod]).is_ok(),
                is_drained,
                "{is_cordoned} {owner} {phase}"
            );
        }
    }

    #[test]
    fn a_key_beside_the_certificate_is_left_out() {
        let block = |label: &str| format!("-----BEGIN {label}-----\nAA==\n-----END {label}-----\n");
        assert_eq!(
            certificates(&(block("CERTIFICATE") + &block("EC PRIVATE KEY"))),
            block("CERTIFICATE")
        );
    }
}
