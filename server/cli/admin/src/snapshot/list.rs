//! `trireme snapshot list`: shows the scheduled backups at a target.

use anyhow::Result;
use api_json::{Value, json};
use api_kinds::time::rfc3339;
use trireme_backup::{BackupTarget, Location, S3Args, StoredBackup, catalog};
use trireme_process::say;

use crate::output::Output;

/// `trireme snapshot list`
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The masters' --backup-to: a directory, or `s3://bucket/prefix`.
    #[arg(value_name = "LOCATION", env = "TRIREME_BACKUP_TO")]
    place: Location,
    #[command(flatten)]
    s3: S3Args,
}

/// Prints the backups, oldest first.
pub(super) async fn run(args: &Args, output: Output) -> Result<()> {
    let target = BackupTarget::open(&args.place, &args.s3)?;
    let all = target.list(None).await?;
    let value = |kept: &StoredBackup| json!({"name": kept.name, "takenS": kept.taken_s, "revision": kept.revision, "bytes": kept.bytes});
    if output.value(&Value::Array(all.iter().map(value).collect())) {
        return Ok(());
    }
    // On standard error, because scripts read the table's last line.
    for series in catalog::list(&target).await?.iter().filter(|series| series.is_continuous) {
        let span = format!("from {} to {}", rfc3339(series.first_us), rfc3339(series.last_us));
        eprintln!("continuous backup {}: {span}, revision {}", series.name, series.revision);
    }
    if all.is_empty() {
        say!("no scheduled backups in {}", args.place);
        return Ok(());
    }
    let width = all.iter().map(|kept| kept.name.len()).max().unwrap_or_default();
    say!("{:<width$}  {:<20} {:>12} {:>12}", "NAME", "TAKEN", "REVISION", "BYTES");
    for kept in all {
        let taken = rfc3339(kept.taken_us());
        say!("{:<width$}  {taken:<20} {:>12} {:>12}", kept.name, kept.revision, kept.bytes);
    }
    Ok(())
}
