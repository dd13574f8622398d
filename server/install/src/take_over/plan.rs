//! The checks before a take-over: what the old control plane is, and all that stands in the way.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use api_types::View;
use api_types::core::Endpoints;
use trireme_import::{Options, Source};
use trireme_pki::certificates::CertificateInfo;
use trireme_pki::kubernetes_keys::{FRONT_PROXY_CA, TOKEN_KEY, TOKEN_PUBLIC_KEYS};
use trireme_pki::{CertificateAuthority, CertifiedKey, Subject, key_formats, renewal};
use trireme_process::config_errors::ConfigErrors;
use trireme_process::say;

use super::etcd::Etcd;
use super::flags;
use super::static_pod::{StaticPod, read};
use crate::args::Args;
use crate::inheritance::Inheritance;
use crate::layout::{ETC, Installation, SharedSettings, TLS};
use crate::{preflight, settings};

/// What to do where one control plane has several machines.
const ONE_MACHINE: &str = "two stores must never take writes, so the control plane moves in from one machine: run `kubeadm \
                           reset` on the other control-plane machines, and join them as masters afterwards";

/// A control plane that can be taken over, and the master that takes its place.
pub struct Plan {
    pub api_server: StaticPod,
    /// kube-controller-manager and kube-scheduler.
    pub controllers: [StaticPod; 2],
    pub etcd_pod: StaticPod,
    pub etcd: Etcd,
    pub authority: CertifiedKey,
    /// An administrator's, for the old API.
    pub access: api_kube::Options,
    pub installation: Installation,
    pub inheritance: Inheritance,
}

/// Changes nothing.
pub async fn check(args: &Args) -> Result<Plan> {
    let mut errors = ConfigErrors::default();
    let api_server = StaticPod::read("kube-apiserver")?;
    let controllers = [StaticPod::read("kube-controller-manager")?, StaticPod::read("kube-scheduler")?];
    let etcd_pod = StaticPod::read("etcd").context("an external etcd is not taken over, for others may write to it")?;
    for pod in [&api_server, &etcd_pod].into_iter().filter(|pod| pod.processes().is_empty()) {
        errors.push(format!("{} does not run as its manifest says", pod.name));
    }
    if !Path::new("/run/systemd/system").exists() {
        errors.push("systemd does not run here");
    }
    if Path::new(ETC).exists() {
        errors.push(format!("{ETC} exists: run `trireme uninstall`, or move it away"));
    }
    let mut inheritance =
        flags::translate([&api_server, &controllers[0], &controllers[1]], &args.ignore_flags, &mut errors);
    errors.collect(token_keys(&api_server, &mut inheritance));
    errors.collect(front_proxy(&api_server, &mut inheritance));
    let authority = errors.collect(authority(&api_server));
    let installation = errors.collect(installation(args, &api_server, &controllers[0], &mut inheritance));
    let mut access = None;
    if let Some(installation) = &installation {
        check_installation(args, installation, &mut errors);
        if authority.is_some() {
            access = errors.collect(check_alone(&api_server, installation).await);
        }
    }
    let etcd = errors.collect(Etcd::of(&api_server));
    if let Some(etcd) = &etcd {
        errors.collect(check_store(args, etcd, &api_server).await);
    }
    errors.into_result()?;
    let (Some(authority), Some(installation), Some(etcd), Some(access)) = (authority, installation, etcd, access)
    else {
        bail!("the control plane was not read")
    };
    Ok(Plan { api_server, controllers, etcd_pod, etcd, authority, access, installation, inheritance })
}

/// How a snapshot of its etcd is read.
pub fn import_options(args: &Args, api_server: &StaticPod, file: PathBuf) -> Result<Options> {
    let config = api_server.flag("encryption-provider-config").map(|path| api_server.on_machine(path)).transpose()?;
    let source = Source::EtcdSnapshot { file, encryption_config: config };
    Ok(Options { force: args.ignore_findings, ..Options::new(source) })
}

fn authority(api_server: &StaticPod) -> Result<CertifiedKey> {
    let pair =
        CertifiedKey::read(&api_server.path("client-ca-file")?).context("the CA's key must be on this machine")?;
    key_formats::key_pair(&pair.key_pem).context("the CA's key")?;
    let (_, issuer) = renewal::names_and_issuer(&api_server.file("tls-cert-file")?)?;
    let is_own = issuer == CertificateInfo::read("", &pair.cert_pem)?.subject;
    ensure!(is_own, "the API's certificate is of {issuer}, not of the cluster's CA: clients would refuse Trireme's");
    Ok(pair)
}

fn token_keys(api_server: &StaticPod, inheritance: &mut Inheritance) -> Result<()> {
    let key = api_server.file("service-account-signing-key-file")?;
    key_formats::key_pair(&key).context("--service-account-signing-key-file")?;
    let files = api_server.flags().filter(|(flag, _)| *flag == "service-account-key-file");
    let public = files.map(|(_, path)| read(&api_server.on_machine(path)?)).collect::<Result<Vec<_>>>()?;
    inheritance.files.extend([(TOKEN_KEY.to_owned(), key), (TOKEN_PUBLIC_KEYS.to_owned(), public.join("\n"))]);
    inheritance.set("service-account-key-file", format!("{TLS}/{TOKEN_PUBLIC_KEYS}"));
    Ok(())
}

fn front_proxy(api_server: &StaticPod, inheritance: &mut Inheritance) -> Result<()> {
    let pair = CertifiedKey::read(&api_server.path("requestheader-client-ca-file")?).context("the front proxy's CA")?;
    let files = [("crt", pair.cert_pem), ("key", pair.key_pem)];
    inheritance.files.extend(files.map(|(ending, text)| (format!("{FRONT_PROXY_CA}.{ending}"), text)));
    inheritance.set("requestheader-client-ca-file", format!("{TLS}/{FRONT_PROXY_CA}.crt"));
    Ok(())
}

fn installation(
    args: &Args,
    api_server: &StaticPod,
    controller_manager: &StaticPod,
    inheritance: &mut Inheritance,
) -> Result<Installation> {
    let address = api_server.flag("advertise-address").and_then(|address| address.parse::<IpAddr>().ok());
    let ranges =
        |pod: &StaticPod, flag| pod.flag(flag).into_iter().flat_map(|it| it.split(',')).map(str::to_owned).collect();
    let (mut names, _) = renewal::names_and_issuer(&api_server.file("tls-cert-file")?)?;
    names.extend(args.names.iter().cloned());
    let chosen = preflight::grouped(&args.server_settings);
    for (key, values) in &mut inheritance.settings {
        chosen.get(key).into_iter().for_each(|chosen| values.clone_from(chosen));
    }
    let mut installation = Installation {
        name: args.name.clone().unwrap_or_else(server_kubelet::hostname),
        address: address.context("kube-apiserver has no --advertise-address")?,
        is_master: true,
        is_node: false,
        join: Vec::new(),
        shared: SharedSettings {
            virtual_address: None,
            names,
            cluster_cidr: ranges(controller_manager, "cluster-cidr"),
            service_cluster_ip_range: ranges(api_server, "service-cluster-ip-range"),
        },
        server_settings: inheritance.settings.clone().into_iter().chain(chosen).collect(),
        node_settings: Default::default(),
        packages: Vec::new(),
        kept: Vec::new(),
        has_left: false,
        is_complete: false,
    };
    installation.kept = installation.directories().into_iter().filter(|it| preflight::has_content(it)).collect();
    Ok(installation)
}

fn check_installation(args: &Args, installation: &Installation, errors: &mut ConfigErrors) {
    for (key, _) in args.server_settings.iter().filter(|(key, _)| settings::FIXED.contains(&key.as_str())) {
        errors.push(format!("the setting {key} follows from the old control plane"));
    }
    let checked = preflight::check_settings("server", &settings::of_master(installation, "new"), errors);
    errors.collect(checked);
    if installation.kept.contains(&installation.data_dir()) {
        errors.push(format!("{} is not empty: move it away", installation.data_dir().display()));
    }
}

/// Every kube-apiserver of a cluster enters itself in these Endpoints. Returns the access by which it has asked.
async fn check_alone(api_server: &StaticPod, installation: &Installation) -> Result<api_kube::Options> {
    let path = api_server.path("client-ca-file")?;
    let authority = CertificateAuthority::open(&path, &path.with_extension("key"))?.context("the CA has no key")?;
    let admin = authority.issue(&Subject::client("admin", "system:masters"))?;
    let masters = vec![installation.api().to_string()];
    let access = api_kube::Options::new(masters, authority.cert_pem, admin.cert_pem, admin.key_pem);
    let client = api_kube::Client::new(access.clone())?;
    let found = client.get("/api/v1/namespaces/default/endpoints/kubernetes").await.context("asking kube-apiserver")?;
    let all = Endpoints::of(&found).subsets().iter().flat_map(|subset| subset.addresses().iter());
    let others: Vec<&str> = all.map(|it| it.ip()).filter(|ip| ip.parse() != Ok(installation.address)).collect();
    ensure!(others.is_empty(), "kube-apiserver also runs on {}: {ONE_MACHINE}", others.join(", "));
    Ok(access)
}

pub async fn check_one_member(etcd: &Etcd) -> Result<()> {
    let members = etcd.members().await?;
    ensure!(members.len() == 1, "etcd has the members {}: {ONE_MACHINE}", members.join(", "));
    Ok(())
}

async fn check_store(args: &Args, etcd: &Etcd, api_server: &StaticPod) -> Result<()> {
    let mut errors = ConfigErrors::default();
    errors.collect(check_one_member(etcd).await);
    // /tmp may be memory.
    let directory = tempfile::tempdir_in("/var/lib").context("writing in /var/lib")?;
    let snapshot = directory.path().join("snapshot");
    if errors.collect(etcd.save(&snapshot).await).is_some()
        && let Some(mut report) =
            errors.collect(trireme_import::check(&import_options(args, api_server, snapshot)?).await)
    {
        // The old control plane's own flags say more than what the report has guessed.
        report.flags.clear();
        say!("{report}");
        if report.has_errors() && !args.ignore_findings {
            errors
                .push("some objects would not work here, as listed above: --ignore-findings goes on in spite of them");
        }
    }
    errors.into_result()
}
