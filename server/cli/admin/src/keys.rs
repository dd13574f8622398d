//! `trireme keys`: rotation of the keys that encrypt Secrets and sign tokens.
//!
//! A step is refused until every master runs with the result of the one before: a master that meets
//! a value under a key that it lacks stops.

use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use api_kube::Client;
use futures::future::LocalBoxFuture;
use trireme_install::upgrade::{RolloutArgs, key_rotation};
use trireme_operations::monitoring::cluster::{self, ClusterReport};
use trireme_operations::reencryption::{self, Progress};
use trireme_pki::keyring::Keyring;
use trireme_process::confirmation::Confirmation;
use trireme_process::say;

use crate::kubeconfig::KubeconfigArgs;

/// `trireme keys`
#[derive(Debug, clap::Args)]
pub struct Args {
    /// On installed masters: rotate, and later retire. On others: add, promote, reencrypt and
    /// retire, with FILES.
    step: Step,
    /// Copies of secrets.key, including the one in --authority. Copy the result to masters on other
    /// machines.
    #[arg(required_if_eq_any = [("step", "add"), ("step", "promote"), ("step", "reencrypt")])]
    files: Vec<PathBuf>,
    #[command(flatten)]
    rollout: RolloutArgs,
    #[command(flatten)]
    cluster: KubeconfigArgs,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Step {
    /// Add, promote and re-encrypt on all installed masters.
    Rotate,
    /// Add a key that is not used yet.
    Add,
    /// Encrypt and sign with the added key.
    Promote,
    /// Encrypt all Secrets and other configured resources with the promoted key.
    Reencrypt,
    /// Refuse tokens that older keys have signed.
    Retire,
}

/// Runs `trireme keys`.
pub fn run(args: Args) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        if args.files.is_empty() {
            return on_installed_masters(&args).await;
        }

        let mut keyring = Keyring::open(&args.files[0])?;
        let copies =
            args.files.iter().map(|file| Keyring::open(file)).collect::<Result<Vec<_>>>()?;
        for (file, copy) in args.files.iter().zip(&copies) {
            ensure!(
                copy.text() == keyring.text(),
                "{} differs from the first file",
                file.display()
            );
        }

        let client = Client::new(args.cluster.options()?)?;
        check_masters(&client, &keyring).await?;
        match args.step {
            Step::Rotate => bail!(
                "`trireme keys rotate` takes no file: it changes those of all installed masters"
            ),
            Step::Add => keyring.add()?,
            Step::Promote => keyring.promote()?,
            Step::Reencrypt => return reencrypt(&client).await,
            Step::Retire => {
                keyring.retire()?;
                args.confirmation.require(key_rotation::RETIREMENT_LOSS)?;
            }
        }

        for (file, before) in args.files.iter().zip(&copies) {
            keyring.wrap_like(before);
            keyring.write(file)?;
        }
        say!("written; restart the masters with this secrets.key, one after the other");
        if matches!(args.step, Step::Add) {
            say!(
                "Save the recovery key again (`trireme snapshot recovery-key`): the old copy cannot decrypt new backups."
            );
        }
        Ok(())
    })
}

async fn on_installed_masters(args: &Args) -> Result<()> {
    let KubeconfigArgs { kubeconfig, context, servers } = &args.cluster;
    ensure!(
        kubeconfig.is_none() && context.is_none() && servers.is_empty(),
        "without FILES this command changes the cluster of this machine, so it takes no --kubeconfig, --context or --server"
    );
    if matches!(args.step, Step::Retire) {
        return key_rotation::retire(&args.rollout, args.confirmation).await;
    }

    let client = key_rotation::rotate(&args.rollout).await?;
    reencrypt(&client).await.context("the new key is in use, but the re-encryption is incomplete: save the recovery key, and run this command again")?;
    say!(
        "\nThe old recovery key cannot decrypt new backups. Save the new one now, and keep it off this machine:\n"
    );
    say!("  (umask 077; trireme snapshot recovery-key > new.key)\n");
    say!("Nodes renew their pods' tokens. The older ones stay valid until `trireme keys retire`.");
    Ok(())
}

async fn check_masters(client: &Client, keyring: &Keyring) -> Result<()> {
    let ClusterReport { mut members, .. } = api_json::from_value(client.get(cluster::PATH).await?)?;
    members.retain(|member| {
        member.report.as_ref().is_none_or(|report| report.keyring != keyring.fingerprint())
    });
    let names: Vec<String> = members.into_iter().map(|member| member.name).collect();
    ensure!(
        names.is_empty(),
        "not running with this secrets.key: {}; restart with it first",
        names.join(", ")
    );
    Ok(())
}

async fn reencrypt(client: &Client) -> Result<()> {
    let mut progress = Progress::default();
    loop {
        let answer = client.create(reencryption::PATH, &api_json::to_value(&progress)?).await?;
        let next = api_json::from_value(answer)?;
        if progress == next {
            say!("{} objects are encrypted under the active key", progress.count);
            return Ok(());
        }
        progress = next;
    }
}
