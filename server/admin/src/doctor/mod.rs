//! `trireme doctor`: checks this machine and its cluster, and says what to do about each problem. It changes nothing.

mod bundle;
mod findings;
mod machine;
mod masters;
mod network;
mod nodes;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use api_json::Value;
use api_kube::Client;
use futures::future::LocalBoxFuture;
use trireme_endpoints::monitoring::cluster::{self, ClusterReport};
use trireme_install::Installation;
use trireme_process::clock::now_us;
use trireme_process::say;

use self::findings::Findings;
use crate::kubeconfig::KubeconfigArgs;

/// A master without a quorum lets a list wait for a minute.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);

/// `trireme doctor`
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    access: KubeconfigArgs,
    /// Also write an archive (tar.gz) for a bug report: findings, reports, settings and logs, without keys, tokens or Secrets.
    #[arg(long, value_name = "FILE")]
    bundle: Option<PathBuf>,
}

/// Runs the command. It fails when there is a problem.
pub fn run(args: Args) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let (mut findings, mut reports) = (Findings::default(), Vec::new());
        let installation = Installation::read().ok().flatten();
        if let Some(installation) = &installation {
            machine::check(installation, &mut findings);
        }
        let access =
            args.access.options().or_else(|error| installation.as_ref().map_or(Err(error), Installation::node_access));
        let checked = async { check_cluster(access?, installation.as_ref(), &mut findings, &mut reports).await };
        if let Err(error) = checked.await {
            findings.problem(
                "cluster",
                format!("{error:#}"),
                "start a majority of the masters; `journalctl -u trireme-server` has their logs",
            );
        }
        say!("{findings}");
        if let Some(path) = &args.bundle {
            bundle::write(path, &findings, &reports)?;
            say!("The bundle is {}. It names machines, addresses and pods.", path.display());
        }
        ensure!(findings.problems() == 0, "problems found: {}", findings.problems());
        Ok(())
    })
}

async fn check_cluster(
    access: api_kube::Options,
    installation: Option<&Installation>,
    findings: &mut Findings,
    reports: &mut Vec<(&'static str, Value)>,
) -> Result<()> {
    let client = Client::new(access.clone())?;
    match get(&client, cluster::PATH).await {
        Ok(answer) => {
            reports.push(("masters.json", answer.clone()));
            let report: ClusterReport = api_json::from_value(answer)?;
            masters::check(&report, now_us() / 1_000_000, findings);
            masters::check_from_here(&report, &access, findings).await;
        }
        // The certificate is a node's: the masters are checked on a master.
        Err(error) if error.downcast_ref::<api_kube::Error>().is_some_and(|it| it.code() == 403) => {}
        Err(error) => return Err(error),
    }
    let all = get(&client, "/api/v1/nodes").await?;
    let leases =
        get(&client, "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases").await.unwrap_or_default();
    let items = |list: &Value| list["items"].as_array().cloned().unwrap_or_default();
    nodes::check(&items(&all), &items(&leases), now_us(), findings);
    if let Some(own) = installation.filter(|it| it.is_node) {
        let dns = get(&client, "/api/v1/namespaces/kube-system/services/kube-dns").await.unwrap_or_default();
        network::check(&own.name, &items(&all), &dns, findings).await;
    }
    reports.push(("nodes.json", all));
    Ok(())
}

async fn get(client: &Client, path: &str) -> Result<Value> {
    Ok(tokio::time::timeout(ANSWER_LIMIT, client.get(path)).await.with_context(|| format!("no answer to {path}"))??)
}
