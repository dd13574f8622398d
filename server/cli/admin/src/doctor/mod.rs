//! `trireme doctor`: checks this machine and its cluster, and says what to do about each problem.
//! It changes no object or setting.

mod access;
mod backups;
mod bundle;
mod configuration;
mod findings;
mod machine;
mod masters;
mod network;
mod nodes;
mod own_master;
mod tenants;

use std::path::PathBuf;

use anyhow::{Result, ensure};
use api_json::Value;
use api_kinds::accessors::items;
use api_kube::{Client, Error, Options};
use futures::future::LocalBoxFuture;
use trireme_install::Installation;
use trireme_operations::monitoring::cluster::ClusterReport;
use trireme_operations::monitoring::outage::Outage;
use trireme_process::clock::now_us;
use trireme_process::say;

use self::access::get;
use self::findings::Findings;
use crate::kubeconfig::KubeconfigArgs;

/// `trireme doctor`
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    access: KubeconfigArgs,
    /// Also write an archive (tar.gz) for a bug report: findings, reports, settings and logs,
    /// without keys, tokens or Secrets.
    #[arg(long, value_name = "FILE")]
    bundle: Option<PathBuf>,
}

/// Runs `trireme doctor`. It fails when there is a problem.
pub fn run(args: Args) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let mut findings = Findings::default();
        let mut reports = Vec::new();
        Box::pin(check(&args.access, &mut findings, &mut reports)).await;

        say!("{findings}");
        if let Some(path) = &args.bundle {
            bundle::write(path, &findings, &reports)?;
            say!("The bundle is {}. It names machines, addresses and pods.", path.display());
        }
        ensure!(findings.problems() == 0, "problems found: {}", findings.problems());
        Ok(())
    })
}

async fn check(
    kubeconfig: &KubeconfigArgs,
    findings: &mut Findings,
    reports: &mut Vec<(&'static str, Value)>,
) {
    let installation = match Installation::read() {
        Ok(Some(_)) if !rustix::process::geteuid().is_root() => Err("run this as root".to_owned()),
        Ok(found) => found.ok_or_else(|| "`trireme install` has installed nothing here".to_owned()),
        Err(error) => Err(format!("{error:#}")),
    };
    let installation = installation.as_ref().inspect_err(|why| findings.skip("machine", *why)).ok();
    if let Some(installation) = installation {
        if !machine::check_address(installation, findings) {
            return findings.skip("the rest", "it depends on the address");
        }
        machine::check(installation, findings);
    }

    let access = kubeconfig
        .options()
        .or_else(|error| installation.map_or(Err(error), Installation::node_access));
    let access = match access {
        Ok(access) => access,
        Err(error) => {
            return findings.problem(
                "cluster",
                format!("{error:#}"),
                access::rejoin_advice(installation),
            );
        }
    };
    if let Err(error) = check_cluster(&access, installation, findings, reports).await {
        access::explain(&error, &access, installation, findings).await;
        findings.skip("the rest", "it needs the cluster");
    }
}

async fn check_cluster(
    access: &Options,
    installation: Option<&Installation>,
    findings: &mut Findings,
    reports: &mut Vec<(&'static str, Value)>,
) -> Result<(), Error> {
    let client = Client::new(access.clone())?;
    let own_master = installation.filter(|installation| installation.is_master);
    let own_node = installation.filter(|installation| installation.is_node);
    let cluster = access::get_report(access).await.and_then(|answer| {
        reports.push(("masters.json", answer.clone()));
        api_json::from_value::<ClusterReport>(answer)
            .map_err(|error| Error::Malformed(error.to_string()))
    });

    if let Some(own) = own_master {
        let mut members = cluster.iter().flat_map(|cluster| &cluster.members);
        let member = members.find(|member| member.name == own.name);
        own_master::check_files(member.and_then(|member| member.report.as_ref()), findings);
        own_master::check_diverged(own, findings);
        if cluster.is_err() {
            own_master::check_data(own, findings);
        }
    }

    match &cluster {
        Ok(cluster) if Outage::of(cluster).is_some() => {
            masters::check(cluster, now_us() / 1_000_000, findings);
            findings.skip("the rest", "it needs a quorum");
            return Ok(());
        }
        Ok(cluster) => {
            masters::check_from_here(cluster, access, findings).await;
            masters::check(cluster, now_us() / 1_000_000, findings);
            let own_name = own_master.map(|own| own.name.as_str());
            backups::check(cluster, own_name, now_us() / 1_000_000, findings);
        }
        Err(error) if error.code() == 403 => findings.skip("masters", "run this on a master too"),
        Err(error) => return Err(error.clone()),
    }

    let list = match get(&client, "/api/v1/nodes").await {
        Err(error) if error.code() == 404 => {
            findings.skip("the rest", "this cluster is a store without Kubernetes");
            return Ok(());
        }
        list => list?,
    };
    let all = items(&list, "items");
    // A node may not list Leases.
    let leases = get(&client, "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases")
        .await
        .unwrap_or_default();
    if let Some(own) = own_node {
        nodes::check_own(own, all, findings);
    }
    let own_name = own_node.map(|own| own.name.as_str());
    nodes::check(all, items(&leases, "items"), now_us(), own_name, findings);

    if let Ok(cluster) = &cluster {
        configuration::check_binaries(&client, access, cluster, all, findings).await;
        configuration::check_manifests(&client, cluster, findings).await;
    }
    configuration::check_registries(&client, findings).await;
    tenants::check(&client, findings).await;

    if let Some(own) = own_node {
        let dns = get(&client, "/api/v1/namespaces/kube-system/services/kube-dns")
            .await
            .unwrap_or_default();
        let api = get(&client, "/api/v1/namespaces/default/services/kubernetes")
            .await
            .unwrap_or_default();
        network::check(&own.name, all, &[dns, api], findings);
    }
    reports.push(("nodes.json", list));
    Ok(())
}
