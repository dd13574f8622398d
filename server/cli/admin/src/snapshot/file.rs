//! Creates, reads and checks backups of both formats, Trireme's and etcd's.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use api_json::Value;
use bytes::Bytes;
use raft_backup::{Contents, Error, Keep, Reader, WrappedKeys, etcd};
use raft_state::{Payload, VersionRecord};
use serde::Serialize;
use trireme_backup::{BackupTarget, ChunkReader, PacedFile, S3Args, location};

/// The buffer for reading a backup in Trireme's format: large, so that reads are few.
const READ_BUFFER_BYTES: usize = 1 << 20;
/// The first bytes of a file, which are enough to tell its format.
const PROBE_BYTES: u64 = 4096;

/// A backup that has been read and checked.
pub(super) struct CheckedBackup {
    pub(super) summary: BackupSummary,
    /// What the backup holds. With [`Keep::Metadata`], the versions are left out.
    pub(super) contents: Contents,
    /// The keys of Secrets, if the backup has them.
    pub(super) keys: Option<WrappedKeys>,
    /// The master's encrypted keys and settings; may be empty.
    pub(super) files: Bytes,
}

/// The counts and the header of a backup, as `trireme snapshot inspect` prints them.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct BackupSummary {
    /// `trireme` or `etcd`.
    pub(super) format: &'static str,
    /// Id of the cluster that it is from.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) cluster: String,
    /// Name of the master that took it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) member: String,
    /// When it was taken, seconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) taken_s: Option<u64>,
    /// Size of the file.
    pub(super) bytes: u64,
    /// The store's revision in it.
    pub(super) revision: u64,
    /// The number of entries.
    pub(super) keys: u64,
    pub(super) leases: u64,
    /// The number of encrypted entries.
    pub(super) sealed: u64,
    /// Ids of the keys that open them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) key_ids: Vec<u32>,
    /// Whether those keys are in the backup, wrapped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) keys_wrapped: Option<bool>,
    /// Entries and bytes by resource, or the first part of the key.
    pub(super) by_resource: BTreeMap<String, Count>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Count {
    /// The number of entries.
    pub(super) keys: u64,
    /// The size of their keys and values.
    pub(super) bytes: u64,
}

/// The summary of a backup file as JSON, with the file's path.
pub(super) fn summary_json(path: &Path, summary: &BackupSummary) -> Result<Value> {
    let mut value = api_json::to_value(summary)?;
    value["file"] = path.display().to_string().into();
    Ok(value)
}

/// Creates the file of a backup, which only its owner may read. It replaces what has that name.
pub(super) fn create(path: &Path) -> Result<PacedFile> {
    // Root saves into the master's directory, and must not follow a link in it.
    let _ = fs::remove_file(path);
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    file.map(PacedFile::new).with_context(|| format!("writing {}", path.display()))
}

/// Runs a function on a blocking thread.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work).await.context("the operation was interrupted")?
}

/// Reads and checks a backup: a file, or an object in a store. Its history is kept only with a
/// `scratch_dir`.
pub(super) async fn open(
    name: &str,
    s3: &S3Args,
    keep: Keep,
    scratch_dir: Option<PathBuf>,
) -> Result<CheckedBackup> {
    if !location::is_remote(name) {
        let path = PathBuf::from(name);
        return blocking(move || read(&path, keep, scratch_dir)).await;
    }

    let (location, object) = location::object(name)?;
    let chunks = BackupTarget::open(&location, s3)?.get(&object).await?;
    // Masters upload backups only in Trireme's format.
    blocking(move || {
        read_trireme_format(
            BufReader::with_capacity(READ_BUFFER_BYTES, ChunkReader::new(chunks)),
            keep,
            scratch_dir,
        )
    })
    .await
    .with_context(|| name.to_owned())
}

/// Reads and checks a backup file.
pub(super) fn read(path: &Path, keep: Keep, scratch_dir: Option<PathBuf>) -> Result<CheckedBackup> {
    let name = || format!("{}", path.display());
    let mut file = File::open(path).with_context(|| {
        format!("opening {} (`trireme snapshot list` shows the available backups)", path.display())
    })?;
    let bytes = file.metadata().with_context(name)?.len();

    let mut first = Vec::new();
    (&mut file).take(PROBE_BYTES).read_to_end(&mut first).with_context(name)?;
    file.seek(SeekFrom::Start(0)).with_context(name)?;

    if etcd::is_snapshot(&first) {
        let mut counts = BackupSummary::default();
        let contents =
            etcd::scan(&file, bytes, keep, |record| counts.add(record)).with_context(name)?;
        return Ok(CheckedBackup {
            summary: BackupSummary { format: "etcd", ..counts.finish(&contents, bytes) },
            contents,
            keys: None,
            files: Bytes::new(),
        });
    }

    if !raft_backup::is_backup(&first) {
        return Err(Error::NotABackup).with_context(name);
    }
    read_trireme_format(BufReader::with_capacity(READ_BUFFER_BYTES, file), keep, scratch_dir)
        .with_context(name)
}

fn read_trireme_format(
    file: impl Read,
    keep: Keep,
    scratch_dir: Option<PathBuf>,
) -> Result<CheckedBackup> {
    let mut counted = CountingReader { file, bytes: 0 };
    let reader = Reader::new(&mut counted)?.with_history(scratch_dir);
    let header = reader.header().clone();
    let files = reader.files().clone();
    let mut counts = BackupSummary::default();
    let contents = reader.scan(keep, |record| counts.add(record))?;

    let bytes = counted.bytes;
    let summary = BackupSummary {
        format: "trireme",
        cluster: header.cluster,
        member: header.member,
        taken_s: Some(header.taken_s),
        keys_wrapped: Some(header.keys.is_some()),
        ..counts.finish(&contents, bytes)
    };
    Ok(CheckedBackup { summary, contents, keys: header.keys, files })
}

/// Counts the bytes that are read.
struct CountingReader<R> {
    file: R,
    bytes: u64,
}

impl<R: Read> Read for CountingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read(buffer)?;
        self.bytes += read as u64;
        Ok(read)
    }
}

impl BackupSummary {
    fn add(&mut self, record: &VersionRecord) {
        self.keys += 1;
        if let Some(Payload::Sealed { key_id, .. }) = &record.payload {
            self.sealed += 1;
            if let Err(position) = self.key_ids.binary_search(key_id) {
                self.key_ids.insert(position, *key_id);
            }
        }
        let value = record.payload.as_ref().map_or(0, Payload::len);
        let count = self.by_resource.entry(resource(&record.key)).or_default();
        count.keys += 1;
        count.bytes += (record.key.len() + value) as u64;
    }

    fn finish(self, contents: &Contents, bytes: u64) -> Self {
        Self {
            bytes,
            revision: contents.scalars.revision,
            leases: contents.leases.len() as u64,
            ..self
        }
    }
}

/// The resource of a key, `pods` or `deployments.apps`. For keys outside `/registry/`, the part
/// before the second slash.
fn resource(key: &[u8]) -> String {
    let text = String::from_utf8_lossy(key);
    let parts: Vec<&str> = text.trim_start_matches('/').splitn(4, '/').collect();
    match parts[..] {
        ["registry", "core", plural, _] => plural.to_owned(),
        ["registry", group, plural, _] => format!("{plural}.{group}"),
        [first, _, ..] if text.starts_with('/') => format!("/{first}/"),
        [first, _, ..] => format!("{first}/"),
        _ => "(others)".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_counted_by_resource() {
        let check =
            |key: &str, expected: &str| assert_eq!(resource(key.as_bytes()), expected, "{key}");
        check("/registry/core/pods/default/web", "pods");
        check("/registry/apps/deployments/default/web", "deployments.apps");
        check("/app/config/a", "/app/");
        check("app/config", "app/");
        check("loose", "(others)");
    }
}
