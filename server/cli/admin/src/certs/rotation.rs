//! `trireme certs rotate-ca` and `retire-ca`: they take the masters through the stages of
//! `trireme_pki::rotation`.
//!
//! A stage begins when every master and every ready node has finished the one before. This master
//! gets each stage first, so its files show where an interrupted run continues.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use api_kube::Client;
use api_types::View;
use api_types::core::Node;
use trireme_install::{Installation, TLS, administrator_access, wait_until};
use trireme_operations::monitoring::cluster::{self, ClusterReport};
use trireme_pki::CertificateAuthority;
use trireme_pki::certificates::entries;
use trireme_pki::protocol::{CA_PATH, CaStatus, NodeCredentials};
use trireme_process::confirmation::Confirmation;
use trireme_process::say;

/// The pause between two lists of all nodes.
const NODES_POLL: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Timeout of each stage.
    #[arg(long, value_name = "TIME", default_value = "3m", value_parser = api_duration::flag::period)]
    timeout: Duration,
    /// Do not wait for nodes. Stock kubelets need the new CA and certificate installed manually.
    #[arg(long)]
    ignore_nodes: bool,
}

struct Rotation<'a> {
    args: &'a Args,
    /// The masters' names and clients, this machine's first.
    masters: Vec<(String, Client)>,
}

pub async fn rotate(args: &Args) -> Result<()> {
    let (rotation, mut ca) = Rotation::begin(args).await?;
    if !ca.has_successor() && !ca.trusts_predecessor() {
        rotation.wait_for_nodes(&ca).await.context("nothing was changed")?;
        ca = ca.with_successor()?;
    }
    if ca.has_successor() {
        rotation.reach(&ca, "trust the new CA").await?;
        ca = ca.promoted()?;
    }
    rotation.reach(&ca, "have certificates of the new CA").await?;

    say!(
        "{} signs, and the old CA is still trusted. Give people and programs new kubeconfigs (`trireme kubeconfig`), \
         then run `trireme certs retire-ca`.",
        ca.own.subject
    );
    Ok(())
}

pub async fn retire(args: &Args, confirmation: Confirmation) -> Result<()> {
    let (rotation, ca) = Rotation::begin(args).await?;
    ensure!(ca.has_predecessor() && !ca.has_successor(), "finish `trireme certs rotate-ca` first");
    if ca.trusts_predecessor() {
        confirmation.require(
            "All kubeconfigs and client certificates from before the rotation will stop working.",
        )?;
        rotation.reach(&ca, "have certificates of the new CA").await?;
    }
    rotation.reach(&ca.alone()?, "trust the new CA alone").await?;

    for (name, credentials) in rotation.nodes(false).await? {
        match credentials {
            Some(_) => say!("{name} is not ready. It gets the new CA when it is back."),
            None => say!(
                "{name} is not ready, and has recorded no key. It will need a token of `trireme cluster add-node`."
            ),
        }
    }
    say!("The old CA is retired.");
    Ok(())
}

impl<'a> Rotation<'a> {
    /// Checks that every master takes part, and reads this one's CA.
    async fn begin(args: &'a Args) -> Result<(Self, CertificateAuthority)> {
        let installation = Installation::read()?
            .filter(|installation| installation.is_master && rustix::process::geteuid().is_root());
        let installation =
            installation.context("run this as root on a master of `trireme install`")?;

        let connect =
            |address: String| anyhow::Ok(Client::new(administrator_access(vec![address])?)?);
        let report = connect(installation.api().to_string())?.get(cluster::PATH).await?;
        let ClusterReport { mut members, .. } = api_json::from_value(report)?;
        members.sort_by_key(|member| member.name != installation.name);

        let mut masters = Vec::new();
        for member in members {
            let client = connect(member.api_address)?;
            let found = status(&client).await;
            let found = found.with_context(|| {
                format!(
                    "{} must be ready, and run a version that supports CA rotation",
                    member.name
                )
            })?;
            ensure!(
                found.signer.is_some(),
                "{} has no ca.key, which every member needs for a rotation",
                member.name
            );
            masters.push((member.name, client));
        }

        let ca = CertificateAuthority::open(
            &Path::new(TLS).join("ca.crt"),
            &Path::new(TLS).join("ca.key"),
        )?;
        Ok((Self { args, masters }, ca.context("this master has no ca.key")?))
    }

    /// Brings masters and nodes to a stage.
    async fn reach(&self, ca: &CertificateAuthority, stage: &str) -> Result<()> {
        let files = api_json::to_value(ca.files())?;
        let advice = "the rotation has stopped; run this command again to continue";
        for (name, client) in &self.masters {
            client.create(CA_PATH, &files).await.with_context(|| name.clone()).context(advice)?;
        }

        for (name, client) in &self.masters {
            let runs_with_them = async || {
                let CaStatus { ca_pem, signer, port_issuers, .. } = status(client).await?;
                ensure!(
                    ca_pem == ca.cert_pem && signer.as_ref() == Some(&ca.own.subject),
                    "it has not loaded the new files"
                );
                let is_reissued = port_issuers.iter().all(|issuer| *issuer == ca.own.subject);
                ensure!(
                    is_reissued || ca.has_successor(),
                    "its certificates were issued by {}",
                    port_issuers.join(" and ")
                );
                Ok(())
            };
            wait_until(self.args.timeout, runs_with_them)
                .await
                .with_context(|| name.clone())
                .context(advice)?;
        }

        self.wait_for_nodes(ca).await.context(advice)?;
        say!("  masters{} {stage}", if self.args.ignore_nodes { "" } else { " and ready nodes" });
        Ok(())
    }

    /// Waits until each ready node trusts the same CAs, and has a certificate of the CA that signs.
    async fn wait_for_nodes(&self, ca: &CertificateAuthority) -> Result<()> {
        if self.args.ignore_nodes {
            return Ok(());
        }

        let trusted: Vec<String> =
            entries(&ca.cert_pem).into_iter().map(|entry| entry.subject).collect();
        let is_first = !ca.has_successor() && !ca.has_predecessor();
        let has_followed = |node: &NodeCredentials| {
            is_first || (node.trusts == trusted && node.issuer == ca.own.subject)
        };
        let all_have_followed = async || {
            let mut nodes = self.nodes(true).await?;
            nodes.retain(|(_, credentials)| !credentials.as_ref().is_some_and(has_followed));
            if nodes.is_empty() {
                return Ok(());
            }
            tokio::time::sleep(NODES_POLL).await;
            let names: Vec<String> = nodes.into_iter().map(|(name, _)| name).collect();
            bail!(
                "these nodes have not completed the rotation (--ignore-nodes skips them): {}",
                names.join(", ")
            )
        };
        wait_until(self.args.timeout, all_have_followed).await
    }

    /// The nodes that are ready, or those that are not.
    async fn nodes(&self, ready: bool) -> Result<Vec<(String, Option<NodeCredentials>)>> {
        let (_, client) = self.masters.first().context("no master")?;
        let list = client.get("/api/v1/nodes").await?;
        let all = list["items"].as_array().into_iter().flatten();
        let chosen = all.filter(|node| Node::of(node).is_ready() == ready);
        Ok(chosen
            .map(|node| (Node::of(node).metadata().name().to_owned(), NodeCredentials::of(node)))
            .collect())
    }
}

async fn status(client: &Client) -> Result<CaStatus> {
    Ok(api_json::from_value(client.get(CA_PATH).await?)?)
}
