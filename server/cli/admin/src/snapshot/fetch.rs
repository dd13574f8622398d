//! `trireme snapshot fetch`: downloads a backup from a store.

use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context, Result, bail};
use raft_backup::Keep;
use trireme_backup::{BackupTarget, ChunkReader, S3Args, location};
use trireme_process::say;

use super::file::{self, BackupSummary, blocking, summary_json};
use crate::output::Output;

/// `trireme snapshot fetch`
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// `s3://bucket/prefix/name`, as `trireme snapshot list` shows it.
    #[arg(value_name = "BACKUP")]
    from: String,
    /// Output file. It must not exist.
    file: PathBuf,
    #[command(flatten)]
    s3: S3Args,
}

/// Downloads to a temporary name, and renames the file when it is complete and checked.
pub(super) async fn run(args: &Args, output: Output) -> Result<()> {
    if args.file.exists() {
        bail!("{} exists: choose another name, or remove it first", args.file.display());
    }
    let (location, name) = location::object(&args.from)?;
    let chunks = BackupTarget::open(&location, &args.s3)?.get(&name).await?;

    let file = args.file.clone();
    let summary = blocking(move || {
        let partial = PathBuf::from(format!("{}.partial", file.display()));
        let written = write_checked(ChunkReader::new(chunks), &partial, &file);
        if written.is_err() {
            // Half a backup restores nothing.
            let _ = fs::remove_file(&partial);
        }
        written
    });
    let summary = summary.await?;

    if output.value(&summary_json(&args.file, &summary)?) {
        return Ok(());
    }
    say!(
        "fetched {}: {} bytes, {} keys as of revision {}",
        args.file.display(),
        summary.bytes,
        summary.keys,
        summary.revision
    );
    Ok(())
}

fn write_checked(from: ChunkReader, partial: &Path, file: &Path) -> Result<BackupSummary> {
    write(partial, from)?;
    let backup = file::read(partial, Keep::Metadata, None)?;
    fs::rename(partial, file).with_context(|| format!("writing {}", file.display()))?;
    Ok(backup.summary)
}

fn write(path: &Path, mut from: ChunkReader) -> Result<()> {
    let mut file = file::create(path)?;
    io::copy(&mut from, &mut file).with_context(|| format!("writing {}", path.display()))?;
    file.finish()?;
    Ok(())
}
