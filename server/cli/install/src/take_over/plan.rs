//! The plan of a take-over: it reads the old control plane, and reports all obstacles at once.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use api_proto::etcd::etcdserverpb::Member;
use api_types::View;
use api_types::core::Endpoints;
use rustix::process::{Signal, kill_process};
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
use crate::layout::{API_PORT, ETC, Installation, SharedSettings, TLS};
use crate::steps::{Steps, is_abandoned, wait_until};
use crate::{preflight, settings, settings_file};

/// Why a take-over must know every machine of the control plane.
const ALL_MACHINES: &str = "two stores must never take writes, so the command must run beside every member of etcd and \
                            every kube-apiserver: finish `kubeadm join` on that machine, or remove it";

/// A control plane that can be taken over, and the master that takes its place.
pub struct Plan {
    pub api_server: StaticPod,
    /// kube-controller-manager and kube-scheduler.
    pub controllers: [StaticPod; 2],
    pub etcd_pod: StaticPod,
    pub etcd: Etcd,
    pub authority: CertifiedKey,
    /// An administrator's access to the old API.
    pub access: api_kube::Options,
    pub installation: Installation,
    pub inheritance: Inheritance,
    /// The other control-plane machines, ascending.
    pub others: Vec<IpAddr>,
}

impl Plan {
    /// Parks all but etcd, and ends kube-apiserver. Returns a listener on its port, at which
    /// connections wait: client-go backs off for up to a minute after connections that are refused,
    /// and not at all after those that hang or are reset.
    pub async fn stop_api_server(
        &self,
        steps: &Steps,
        limit: Duration,
    ) -> Result<Option<TcpListener>> {
        for pod in self.controllers.iter().chain([&self.api_server]) {
            pod.park(steps)?;
        }
        if !steps.begin("wait until kube-apiserver has ended") {
            return Ok(None);
        }

        // kube-apiserver closes its port when the kubelet tells it to stop, and would then wait for
        // its watches until it is killed.
        let any: IpAddr = if self.installation.address.is_ipv4() {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };
        let mut port = None;
        wait_until(limit, async || {
            let bound = TcpListener::bind((any, API_PORT));
            port = Some(bound.context("the kubelet does not stop kube-apiserver")?);
            Ok(())
        })
        .await?;

        for pid in self.api_server.processes() {
            // This fails if the process has ended by itself.
            let _ = kill_process(pid, Signal::KILL);
        }
        wait_until(limit, async || self.api_server.check_ended()).await?;
        Ok(port)
    }
}

/// Plans a take-over. Changes nothing.
pub async fn check(args: &Args) -> Result<Plan> {
    let mut errors = ConfigErrors::default();
    let api_server = StaticPod::read("kube-apiserver")?;
    let controllers =
        [StaticPod::read("kube-controller-manager")?, StaticPod::read("kube-scheduler")?];
    let etcd_pod = StaticPod::read("etcd")
        .context("an external etcd is not taken over, because other clients may write to it")?;

    for pod in [&api_server, &etcd_pod].into_iter().filter(|pod| pod.processes().is_empty()) {
        errors.push(format!("{} does not run as its manifest says", pod.name));
    }
    if !Path::new("/run/systemd/system").exists() {
        errors.push("systemd does not run here");
    }
    if Path::new(ETC).exists()
        && !std::fs::read_dir(ETC).context(ETC)?.flatten().all(|entry| is_abandoned(&entry))
    {
        errors.push(format!(
            "{ETC} exists, and may hold the keys of a cluster: if none uses it, move it away"
        ));
    }

    let mut inheritance = flags::translate(
        [&api_server, &controllers[0], &controllers[1]],
        &args.ignore_flags,
        &mut errors,
    );
    errors.collect(token_keys(&api_server, &mut inheritance));
    errors.collect(front_proxy(&api_server, &mut inheritance));
    let authority = errors.collect(authority(&api_server));
    let installation =
        errors.collect(installation(args, &api_server, &controllers[0], &mut inheritance));
    let etcd = errors.collect(Etcd::of(&api_server));

    let mut admin = None;
    let mut others = None;
    if let Some(installation) = &installation {
        check_installation(args, installation, &mut errors);
        if let Some(etcd) = &etcd {
            others = errors.collect(
                etcd.members().await.and_then(|all| other_machines(&all, installation.address)),
            );
        }
        if authority.is_some() {
            admin = errors.collect(access(&api_server, vec![installation.api().to_string()]));
        }
        if let (Some(admin), Some(others)) = (&admin, &others) {
            errors.collect(check_api_servers(admin, installation.address, others).await);
        }
    }
    if let Some(etcd) = &etcd {
        errors.collect(check_store(args, etcd, &api_server).await);
    }

    errors.into_result()?;
    let (Some(authority), Some(installation), Some(etcd), Some(access), Some(others)) =
        (authority, installation, etcd, admin, others)
    else {
        bail!("the control plane was not read")
    };
    Ok(Plan {
        api_server,
        controllers,
        etcd_pod,
        etcd,
        authority,
        access,
        installation,
        inheritance,
        others,
    })
}

/// How a snapshot of its etcd is read.
pub fn import_options(args: &Args, api_server: &StaticPod, file: PathBuf) -> Result<Options> {
    let config = api_server
        .flag("encryption-provider-config")
        .map(|path| api_server.on_machine(path))
        .transpose()?;
    let source = Source::EtcdSnapshot { file, encryption_config: config };
    Ok(Options { force: args.ignore_findings, ..Options::new(source) })
}

fn authority(api_server: &StaticPod) -> Result<CertifiedKey> {
    let pair = CertifiedKey::read(&api_server.path("client-ca-file")?)
        .context("the CA's key must be on this machine")?;
    key_formats::key_pair(&pair.key_pem).context("the CA's key")?;

    let (_, issuer) = renewal::names_and_issuer(&api_server.file("tls-cert-file")?)?;
    let is_own = issuer == CertificateInfo::read("", &pair.cert_pem)?.subject;
    ensure!(
        is_own,
        "the API's certificate was issued by {issuer}, not by the cluster's CA: clients would refuse Trireme's"
    );
    Ok(pair)
}

fn token_keys(api_server: &StaticPod, inheritance: &mut Inheritance) -> Result<()> {
    let key = api_server.file("service-account-signing-key-file")?;
    key_formats::key_pair(&key).context("--service-account-signing-key-file")?;
    let files = api_server.flags().filter(|(flag, _)| *flag == "service-account-key-file");
    let public =
        files.map(|(_, path)| read(&api_server.on_machine(path)?)).collect::<Result<Vec<_>>>()?;

    inheritance
        .files
        .extend([(TOKEN_KEY.to_owned(), key), (TOKEN_PUBLIC_KEYS.to_owned(), public.join("\n"))]);
    inheritance.set("service-account-key-file", format!("{TLS}/{TOKEN_PUBLIC_KEYS}"));
    Ok(())
}

fn front_proxy(api_server: &StaticPod, inheritance: &mut Inheritance) -> Result<()> {
    let pair = CertifiedKey::read(&api_server.path("requestheader-client-ca-file")?)
        .context("the front proxy's CA")?;
    let files = [("crt", pair.cert_pem), ("key", pair.key_pem)];
    inheritance
        .files
        .extend(files.map(|(ending, text)| (format!("{FRONT_PROXY_CA}.{ending}"), text)));
    inheritance.set("requestheader-client-ca-file", format!("{TLS}/{FRONT_PROXY_CA}.crt"));
    Ok(())
}

fn installation(
    args: &Args,
    api_server: &StaticPod,
    controller_manager: &StaticPod,
    inheritance: &mut Inheritance,
) -> Result<Installation> {
    let address =
        api_server.flag("advertise-address").and_then(|address| address.parse::<IpAddr>().ok());
    let ranges = |pod: &StaticPod, flag| {
        pod.flag(flag).into_iter().flat_map(|list| list.split(',')).map(str::to_owned).collect()
    };

    let (mut names, _) = renewal::names_and_issuer(&api_server.file("tls-cert-file")?)?;
    names.extend(args.names.iter().cloned());
    let chosen = settings::grouped(&args.server_settings);
    for (key, values) in &mut inheritance.settings {
        if let Some(chosen) = chosen.get(key) {
            values.clone_from(chosen);
        }
    }

    let mut installation = Installation {
        name: args.name.clone().unwrap_or_else(trireme_kubelet::hostname),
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
        kubelet_kubeconfig: None,
        packages: Vec::new(),
        kept: Vec::new(),
        has_left: false,
        saved_recovery_key: None,
        is_complete: false,
    };
    installation.kept = installation
        .directories()
        .into_iter()
        .filter(|directory| preflight::has_content(directory))
        .collect();
    Ok(installation)
}

fn check_installation(args: &Args, installation: &Installation, errors: &mut ConfigErrors) {
    let fixed_settings =
        args.server_settings.iter().filter(|(key, _)| settings::FIXED.contains(&key.as_str()));
    for (key, _) in fixed_settings {
        errors.push(format!(
            "the setting {key} is taken from the old control plane, and cannot be set"
        ));
    }
    let checked =
        settings_file::check_settings("server", &settings::of_master(installation, "new"), errors);
    errors.collect(checked);
    if installation.kept.contains(&installation.data_dir()) {
        errors.push(format!("{} is not empty: move it away", installation.data_dir().display()));
    }
}

/// An administrator's access to these masters, by the CA of the old control plane.
pub fn access(api_server: &StaticPod, masters: Vec<String>) -> Result<api_kube::Options> {
    let path = api_server.path("client-ca-file")?;
    let authority = CertificateAuthority::open(&path, &path.with_extension("key"))?
        .context("the CA has no key")?;
    let admin = authority.issue(&Subject::client("admin", "system:masters"))?;
    Ok(api_kube::Options::new(masters, authority.cert_pem, admin.cert_pem, admin.key_pem))
}

/// Every kube-apiserver of a cluster enters itself in these Endpoints.
async fn check_api_servers(
    access: &api_kube::Options,
    own: IpAddr,
    others: &[IpAddr],
) -> Result<()> {
    let client = api_kube::Client::new(access.clone())?;
    let found = client
        .get("/api/v1/namespaces/default/endpoints/kubernetes")
        .await
        .context("asking kube-apiserver")?;

    let all = Endpoints::of(&found).subsets().iter().flat_map(|subset| subset.addresses().iter());
    let is_known =
        |ip: &str| ip.parse::<IpAddr>().is_ok_and(|ip| ip == own || others.contains(&ip));
    let unknown: Vec<&str> = all.map(|address| address.ip()).filter(|ip| !is_known(ip)).collect();
    ensure!(
        unknown.is_empty(),
        "kube-apiserver runs without etcd on {}: {ALL_MACHINES}",
        unknown.join(", ")
    );
    Ok(())
}

/// The machines of etcd's other members. kubeadm gives a member the address of its kube-apiserver.
pub fn other_machines(members: &[Member], own: IpAddr) -> Result<Vec<IpAddr>> {
    // A single member is this machine's, whatever its peer URL is.
    if members.len() == 1 {
        return Ok(Vec::new());
    }

    let mut others = Vec::new();
    for member in members {
        let url = member.peer_ur_ls.join(",");
        // A member that has not started yet has no name.
        ensure!(
            !member.name.is_empty() && !member.is_learner,
            "etcd's member {url} has not joined: {ALL_MACHINES}"
        );
        let address = url.split_once("://").and_then(|(_, rest)| rest.parse::<SocketAddr>().ok());
        others.push(
            address.with_context(|| format!("etcd's member {url} is not at one IP address"))?.ip(),
        );
    }

    others.retain(|address| *address != own);
    others.sort_unstable();
    others.dedup();
    ensure!(
        others.len() + 1 == members.len(),
        "etcd has not one member on each machine, with one at {own}"
    );
    Ok(others)
}

async fn check_store(args: &Args, etcd: &Etcd, api_server: &StaticPod) -> Result<()> {
    let mut errors = ConfigErrors::default();
    // /tmp may be memory.
    let directory = tempfile::tempdir_in("/var/lib").context("writing in /var/lib")?;
    let snapshot = directory.path().join("snapshot");
    if errors.collect(etcd.save(&snapshot).await).is_some()
        && let Some(mut report) = errors
            .collect(trireme_import::check(&import_options(args, api_server, snapshot)?).await)
    {
        // The old control plane's own flags say more than what the report has guessed.
        report.flags.clear();
        say!("{report}");
        if report.has_errors() && !args.ignore_findings {
            errors.push("some objects would not work here, as listed above: --ignore-findings continues anyway");
        }
    }
    errors.into_result()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_other_machines_are_those_of_etcds_members() {
        for (members, expected) in [
            ("a=localhost", Ok("")),
            ("a=10.0.0.3 b=10.0.0.1 c=[fd00::2]", Ok("10.0.0.3 fd00::2")),
            ("a=10.0.0.1 =10.0.0.2", Err("has not joined")),
            ("a=10.0.0.1 b=name", Err("not at one IP address")),
            ("a=10.0.0.2 b=10.0.0.3", Err("with one at 10.0.0.1")),
            ("a=10.0.0.1 b=10.0.0.2 c=10.0.0.2", Err("not one member on each")),
        ] {
            let all =
                members.split(' ').filter_map(|it| it.split_once('=')).map(|(name, host)| Member {
                    name: name.to_owned(),
                    peer_ur_ls: vec![format!("https://{host}:2380")],
                    ..Member::default()
                });
            match (other_machines(&all.collect::<Vec<_>>(), [10, 0, 0, 1].into()), expected) {
                (Ok(found), Ok(expected)) => {
                    assert_eq!(
                        found.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(" "),
                        expected
                    );
                }
                (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{error}"),
                (found, _) => panic!("{members}: {found:?}"),
            }
        }
    }
}
