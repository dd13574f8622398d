//! Imports image archives. The machine's programs decompress them, because containerd 1.6 does not.
//!
//! An import can take minutes, so it runs beside the node, and a restart does not repeat it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};
use tokio::process::Command;
use tokio::time::sleep;

use crate::context::Context;
use crate::cri::Runtime;
use crate::flags::Flags;
use crate::host::folder_watch::FolderWatch;
use crate::host::{files, program};

/// Each program, and the endings of its files.
const DECOMPRESSORS: [(&str, &[&str]); 5] = [
    ("gzip", &[".tar.gz", ".tgz"]),
    ("zstd", &[".tar.zst", ".tzst"]),
    ("xz", &[".tar.xz", ".txz"]),
    ("bzip2", &[".tar.bz2", ".tbz"]),
    ("lz4", &[".tar.lz4"]),
];

/// From a change in the folder to the import: a small archive is whole by then.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// The record of imports. It lies among containerd's data, so that it is removed with the images.
const RECORD: &str = "containerd/trireme-archives.json";

/// Tells the versions of a file apart.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Version {
    bytes: u64,
    modified_s: i64,
    modified_ns: i64,
}

/// By the name of the archive.
type Versions = BTreeMap<String, Version>;

fn list(folder: &Path) -> Versions {
    let mut versions = Versions::new();
    for path in files::list(folder) {
        if !files::name(&path).starts_with('.')
            && let Ok(file) = path.metadata()
        {
            let version = Version { bytes: file.len(), modified_s: file.mtime(), modified_ns: file.mtime_nsec() };
            versions.insert(files::name(&path).to_owned(), version);
        }
    }
    versions
}

/// Imports the archives that are new or changed, for ever. One that fails is tried again when it changes, or by the next agent.
pub async fn keep_imported(context: Arc<Context>) {
    let flags = &context.flags;
    let folder = flags.root_dir.join("images");
    let record = flags.root_dir.join(RECORD);
    let mut imported: Versions = api_json::from_slice(&fs::read(&record).unwrap_or_default()).unwrap_or_default();
    let mut attempted = imported.clone();
    let mut watch = FolderWatch::new();
    // Without the folder, the watch polls.
    let _ = fs::create_dir(&folder);
    loop {
        watch.add(&folder);
        let present = list(&folder);
        imported.retain(|name, _| present.contains_key(name));
        for (name, version) in present.iter().filter(|(name, version)| attempted.get(*name) != Some(version)) {
            while Runtime::connect(&flags.runtime_socket()).await.is_err() {
                sleep(super::SUPERVISION_PERIOD).await;
            }
            let archive = folder.join(name);
            let outcome = import(flags, &archive).await.and_then(|()| {
                imported.insert(name.clone(), *version);
                files::replace(&record, api_json::to_vec(&imported)?).context("recording the import")
            });
            match outcome {
                Ok(()) => tracing::info!("imported {}", archive.display()),
                Err(error) => tracing::warn!("importing {}: {error:#}", archive.display()),
            }
        }
        attempted = present;

        context.awaits_archives.send_replace(false);
        watch.changed().await;
        sleep(SETTLE_TIME).await;
    }
}

pub(super) async fn import(flags: &Flags, archive: &Path) -> Result<()> {
    let name = files::name(archive).to_lowercase();
    let mut ctr = program::ctr(flags);
    ctr.args(["images", "import"]);
    if name.ends_with(".tar") {
        return program::run(ctr.arg(archive)).await;
    }
    let found = DECOMPRESSORS.into_iter().find(|(_, endings)| endings.iter().any(|ending| name.ends_with(ending)));
    let (decompressor, _) =
        found.context("the name must end in .tar, .tar.gz, .tar.zst, .tar.xz, .tar.bz2 or .tar.lz4")?;
    ensure!(program::is_installed(decompressor), "install the program {decompressor}, then touch the file");
    let mut command = Command::new(decompressor);
    let mut child = command.arg("-dc").stdin(File::open(archive)?).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
    let content = child.stdout.take().context("the decompressor has no output")?.into_owned_fd()?;
    program::run(ctr.arg("-").stdin(content)).await
}
