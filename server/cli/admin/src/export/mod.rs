//! `trireme export`: the etcd snapshot and the keys from which a stock control plane goes on, with
//! pods running.

mod encryption;
mod pki;
mod storage;

use std::fs::{self, File, Permissions};
use std::io::{BufReader, BufWriter, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use api_client::v1;
use api_kube::Options;
use futures::future::LocalBoxFuture;
use raft_backup::{Contents, Reader, RevisionBump};
use trireme_cluster_flags::KubeconfigArgs;
use trireme_install::move_out;
use trireme_pki::certificates::share_a_ca;
use trireme_pki::keyring::Keyring;
use trireme_pki::kubernetes_keys::TOKEN_KEY;
use trireme_pki::{CertifiedKey, write_private};
use trireme_process::say;

use self::encryption::Encryption;

/// Longer than an election with its retries.
const CALL_LIMIT: Duration = Duration::from_secs(30);
/// Where an installed master listens.
const LOCAL_MASTER: &str = "127.0.0.1:6443";

/// `trireme export`
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Output directory. It must not exist.
    directory: PathBuf,
    /// Program that will read the export.
    #[arg(long = "for", value_enum, value_name = "PROGRAM")]
    _reader: Program,
    /// A master's --tls-dir, with secrets.key and the CA. Its admin.crt, if present, is used unless
    /// --kubeconfig or --context is given.
    #[arg(long, value_name = "DIRECTORY", default_value = "/etc/trireme/tls")]
    tls_dir: PathBuf,
    #[command(flatten)]
    cluster: KubeconfigArgs,
    /// Export this backup instead of a running cluster.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["kubeconfig", "context", "servers"])]
    backup: Option<PathBuf>,
    /// First stop and disable the installed master, which must be the last one, so that no write is
    /// missed.
    #[arg(long, conflicts_with_all = ["backup", "kubeconfig", "context", "servers", "tls_dir"])]
    stop: bool,
    /// kube-apiserver's EncryptionConfiguration. Encrypts its resources, and writes a copy with
    /// their key to encryption.yaml.
    #[arg(long, value_name = "FILE")]
    encryption_provider_config: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Program {
    KubeApiserver,
}

/// Runs `trireme export`. The directory appears complete or not at all.
pub fn run(args: Args) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let directory = std::path::absolute(&args.directory)?;
        ensure!(!directory.exists(), "{} exists: choose a new directory", directory.display());
        let keyring = Arc::new(Keyring::open(&args.tls_dir.join("secrets.key"))?);
        let encryption =
            args.encryption_provider_config.as_deref().map(Encryption::add_to).transpose()?;

        let parent = directory.parent().unwrap_or(&directory);
        let partial =
            tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir_in(parent);
        let partial = partial.with_context(|| format!("writing in {}", parent.display()))?;
        pki::write(&args.tls_dir, &keyring, &partial.path().join("pki"))?;
        if let Some(encryption) = &encryption {
            write_private(&partial.path().join("encryption.yaml"), encryption.config.as_bytes())?;
        }

        let finish = |mut contents: Contents| {
            contents.bump_revisions(RevisionBump::default())?;
            let converted = storage::convert(&contents, keyring.clone(), encryption.as_ref())?;
            write_snapshot(&converted.snapshot, &partial.path().join("etcd.snapshot"))?;
            fs::rename(partial.path(), &directory)
                .with_context(|| format!("writing {}", directory.display()))?;
            File::open(parent)?.sync_all()?;

            let objects = converted.snapshot.count(b"");
            let revision = converted.snapshot.revision();
            say!("exported {objects} objects to {}, at revision {revision}", directory.display());
            print_warnings(&args, &contents, &converted);
            Ok(())
        };

        match &args.backup {
            Some(path) => {
                let read =
                    || anyhow::Ok(Reader::new(BufReader::new(File::open(path)?))?.contents()?);
                finish(read().with_context(|| path.display().to_string())?)
            }
            None if args.stop => {
                move_out(async |master| {
                    finish(download(as_administrator(vec![master], &args.tls_dir)?).await?)
                })
                .await
            }
            None => finish(download(find_cluster(&args.cluster, &args.tls_dir)?).await?),
        }
    })
}

/// Prints what will work differently under kube-apiserver.
fn print_warnings(args: &Args, contents: &Contents, converted: &storage::Converted) {
    for (warning, count) in &converted.warnings {
        say!("warning: {warning}: {count}");
    }
    if !contents.revocations.is_empty() {
        say!(
            "warning: kube-apiserver has no revocation, so these revoked certificates become valid again:"
        );
        for revocation in &contents.revocations {
            say!("         {} {:?}", revocation.kind.as_str(), revocation.name);
        }
        say!("         to keep them out, rotate the CA before the last export");
    }
    if args.encryption_provider_config.is_none() {
        say!("warning: Secrets are in plain text; --encryption-provider-config encrypts them");
    }
    if !args.tls_dir.join(TOKEN_KEY).exists() {
        say!(
            "warning: kube-apiserver refuses tokens that were issued below feature level 13 without \
             --kubernetes-key-ids"
        );
        say!("         if the cluster has ever run at such a level, reissue those in Secrets");
    }
}

/// The master's own administrator certificate takes precedence over `KUBECONFIG`, because the
/// exported keys are that master's.
fn find_cluster(cluster: &KubeconfigArgs, tls_dir: &Path) -> Result<Options> {
    if !cluster.selects_kubeconfig() && tls_dir.join("admin.crt").exists() {
        let masters = if cluster.servers.is_empty() {
            vec![LOCAL_MASTER.to_owned()]
        } else {
            cluster.servers.clone()
        };
        return as_administrator(masters, tls_dir);
    }

    let found = cluster.options()?;
    ensure!(
        found.token.is_none(),
        "the kubeconfig must have an administrator's client certificate"
    );
    ensure!(
        share_a_ca(&found.ca_pem, &trireme_pki::read_file(&tls_dir.join("ca.crt"))?),
        "the kubeconfig and the keys in {} belong to different clusters: check --context and --tls-dir",
        tls_dir.display()
    );
    Ok(found)
}

fn as_administrator(masters: Vec<String>, tls_dir: &Path) -> Result<Options> {
    let admin = CertifiedKey::read(&tls_dir.join("admin"))
        .context("without an administrator's key, give --backup")?;
    let ca_pem = trireme_pki::read_file(&tls_dir.join("ca.crt"))?;
    Ok(Options::new(masters, ca_pem, admin.cert_pem, admin.key_pem))
}

async fn download(options: Options) -> Result<Contents> {
    let client = trireme_cluster_flags::grpc_client(options, CALL_LIMIT)?;
    let request = v1::BackupRequest {
        format: v1::backup_request::Format::Trireme.into(),
        ..Default::default()
    };
    let mut backup = client.backup(request).await.context("taking a backup")?;

    let mut bytes = Vec::new();
    while let Some(chunk) = backup.next().await.context("taking a backup")? {
        bytes.extend_from_slice(&chunk);
    }
    Ok(Reader::new(&bytes[..])?.contents()?)
}

fn write_snapshot(snapshot: &raft_state::Snapshot, path: &Path) -> Result<()> {
    let mut file = BufWriter::new(File::create(path)?);
    raft_backup::etcd::Export::new(snapshot)
        .try_for_each(|part| file.write_all(&part))
        .context("writing the snapshot")?;
    Ok(file.into_inner()?.sync_all()?)
}
