//! `trireme snapshot save`: takes a backup of a running cluster.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use api_client::{Backup, Client, v1};
use raft_backup::Keep;
use trireme_pki::keyring::passphrase;
use trireme_process::say;

use super::file::{self, summary_json};
use crate::cluster::access::{ClusterAccess, DEADLINE};
use crate::kubeconfig::grpc_client;
use crate::output::Output;

/// How often a backup that breaks off is taken again: often enough for the masters of a cluster
/// that restart one by one.
const ATTEMPTS: usize = 3;
const KUBECONFIG_HELP: &str = "Kubeconfig file. [default: the local or installed cluster, else $KUBECONFIG, else ~/.kube/config; required if $KUBECONFIG names another cluster]";

/// `trireme snapshot save`
#[derive(Debug, clap::Args)]
#[command(mut_arg("servers", |arg| arg.env("TRIREME_MASTERS").value_delimiter(',')))]
#[command(mut_arg("kubeconfig", |arg| arg.help(KUBECONFIG_HELP)))]
pub(super) struct Args {
    /// Output file. It must not exist.
    file: PathBuf,
    #[command(flatten)]
    access: ClusterAccess,
    /// trireme keeps Secrets encrypted. etcd is etcdctl's format, with unencrypted Secrets.
    #[arg(long, value_enum, default_value_t = Format::Trireme)]
    format: Format,
    /// Include secrets.key, encrypted with the passphrase in this file's first line. Otherwise keep
    /// a copy of it for restores.
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// Include the history of objects.
    #[arg(long)]
    history: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    Trireme,
    Etcd,
}

/// Downloads to a temporary name, and renames the file when it is complete and checked.
pub(super) async fn run(args: Args, output: Output) -> Result<()> {
    if args.file.exists() {
        bail!("{} exists: choose another name, or remove it first", args.file.display());
    }

    let passphrase =
        args.passphrase_file.as_ref().map(|path| passphrase(path)).transpose()?.unwrap_or_default();
    let format = match args.format {
        Format::Trireme => v1::backup_request::Format::Trireme,
        Format::Etcd => v1::backup_request::Format::Etcd,
    };
    let request = v1::BackupRequest {
        format: format.into(),
        passphrase: passphrase.into(),
        history: args.history,
    };

    let access = args.access.for_backup()?;
    let servers = access.endpoints.clone();
    let client = grpc_client(access, DEADLINE)?;
    let partial = PathBuf::from(format!("{}.partial", args.file.display()));
    let bytes = download(&client, &request, &partial).await?;

    let checked = partial.clone();
    let summary =
        tokio::task::spawn_blocking(move || file::read(&checked, Keep::Metadata, None)).await?;
    let summary = summary.with_context(|| format!("checking {}", partial.display()))?.summary;
    fs::rename(&partial, &args.file).with_context(|| format!("writing {}", args.file.display()))?;
    let directory = args
        .file
        .parent()
        .filter(|directory| !directory.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    File::open(directory)?.sync_all()?;

    let mut saved = summary_json(&args.file, &summary)?;
    saved["servers"] = api_json::to_value(&servers)?;
    if output.value(&saved) {
        return Ok(());
    }
    say!(
        "saved {}: {bytes} bytes, {} keys as of revision {}, from the cluster at {}",
        args.file.display(),
        summary.keys,
        summary.revision,
        servers.join(", ")
    );
    if summary.sealed > 0 && summary.keys_wrapped == Some(false) {
        say!(
            "{} of its values are encrypted: keep a copy of secrets.key separately from the backup",
            summary.sealed
        );
    }
    Ok(())
}

/// Writes a backup to `partial`, with retries. Returns its size.
async fn download(client: &Client, request: &v1::BackupRequest, partial: &Path) -> Result<u64> {
    let mut attempt = 1;
    loop {
        let received = match client.backup(request.clone()).await {
            Ok(backup) => receive(backup, partial).await,
            Err(error) => Err(error.into()),
        };
        match received {
            Ok(bytes) => return Ok(bytes),
            Err(error) if attempt < ATTEMPTS => {
                tracing::warn!("the backup was interrupted, retrying: {error:#}");
                attempt += 1;
            }
            Err(error) => {
                // Half a backup restores nothing.
                let _ = fs::remove_file(partial);
                return Err(error.context("taking the backup"));
            }
        }
    }
}

async fn receive(mut backup: Backup, path: &Path) -> Result<u64> {
    let mut file = file::create(path)?;
    let mut bytes = 0;
    while let Some(chunk) = backup.next().await? {
        bytes += chunk.len() as u64;
        file = tokio::task::spawn_blocking(move || file.write_all(&chunk).map(|()| file))
            .await?
            .with_context(|| format!("writing {}", path.display()))?;
    }
    tokio::task::spawn_blocking(move || file.finish()).await??;
    Ok(bytes)
}
