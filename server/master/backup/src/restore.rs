//! Reading a cluster's state at a restore point from a backup location.
//!
//! The newest sound base backup is replayed as far as its segments reach. A scheduled backup is used if it reaches further.

use std::io::Read;

use bytes::Bytes;
use futures::{StreamExt, stream};
use raft_backup::{Contents, Error, Reader, Replay, RestorePoint, Segment, WrappedKeys};
use raft_state::Revision;
use trireme_pki::keyring::Keyring;

use crate::archive::{Archive, BASES, SEGMENTS, StoredSegment};
use crate::catalog::{self, RestoreError, Series};
use crate::check::ChunkReader;
use crate::name::{self, StoredBackup};
use crate::recovery::ClusterFiles;
use crate::target::BackupTarget;
use crate::transfer::PARALLEL_REQUESTS;

/// What to restore.
pub struct Selection<'a> {
    /// The moment.
    pub point: RestorePoint,
    /// The id of the cluster, or a timeline.
    pub cluster: Option<&'a str>,
    /// Tells the user's cluster from others at the location.
    pub keyring: Option<&'a Keyring>,
}

/// A state that was read from backups.
#[derive(Default)]
pub struct RecoveredState {
    /// The id of its cluster.
    pub cluster: String,
    /// Its time, in microseconds since 1970; 0 when unknown.
    pub time_us: i64,
    /// Keys, leases and revocations.
    pub contents: Contents,
    /// Encrypted [`ClusterFiles`], newest first. A restore point does not turn the CA back, which nodes must trust.
    pub files: Vec<Bytes>,
    /// The keyring under a passphrase, if the backup has it.
    pub keys: Option<WrappedKeys>,
    /// The highest revision that clients are known to have seen.
    pub highest_revision: Revision,
    /// The files that are damaged or missing.
    pub warnings: Vec<String>,
}

/// Reads the selected state.
///
/// # Errors
/// When nothing can be restored. A damaged or missing file is only a warning if an earlier state can be.
pub async fn read(target: &BackupTarget, selection: &Selection<'_>) -> Result<RecoveredState, RestoreError> {
    let all = catalog::list(target).await?;
    let highest_revision = all.iter().map(|series| series.revision).max().ok_or(RestoreError::NoBackup)?;
    let newest = all.last().map(|series| series.name.clone()).unwrap_or_default();
    let all = candidates(target, all, selection).await?;
    let cluster = catalog::choose_cluster(&all, selection.point)?;
    let own: Vec<&Series> = all.iter().filter(|series| series.cluster() == cluster).collect();
    let mut state = read_cluster(target, &own, selection.point).await?;
    if selection.point != RestorePoint::Latest {
        let latest = read_cluster(target, &own, RestorePoint::Latest).await?;
        state.contents.add_revocations(latest.contents.revocations);
        state.files.splice(..0, latest.files);
        state.keys = latest.keys.or(state.keys);
    }
    if selection.cluster.is_none() && all.iter().all(|series| series.name != newest) {
        state
            .warnings
            .push(format!("the newer backups of {newest} are skipped, because the key does not decrypt them"));
    }
    Ok(RecoveredState { cluster: cluster.to_owned(), highest_revision, ..state })
}

/// The series of the chosen cluster, or of those whose backups the keyring opens. Otherwise all.
async fn candidates(
    target: &BackupTarget,
    all: Vec<Series>,
    selection: &Selection<'_>,
) -> Result<Vec<Series>, RestoreError> {
    if let Some(name) = selection.cluster.map(name::plain) {
        let named: Vec<Series> = all.iter().filter(|it| it.name == name || it.cluster() == name).cloned().collect();
        return if named.is_empty() { Err(catalog::unknown_cluster(&all)) } else { Ok(named) };
    }
    let Some(keyring) = selection.keyring else { return Ok(all) };
    let bases = target.below(BASES);
    let mut opened = Vec::new();
    for series in &all {
        // The oldest, so that a key from before a rotation is reported as such, and does not lead to an earlier cluster.
        let Some(oldest) = series.backups.first() else { continue };
        let directory = if series.is_continuous { &bases } else { target };
        let files = download(directory, &oldest.name, |file| Ok(Reader::new(file)?.files().clone())).await?;
        let is_foreign = files.is_ok_and(|it| !it.is_empty() && ClusterFiles::decrypt(&it, keyring).is_none());
        if !is_foreign {
            opened.push(series.clone());
        }
    }
    Ok(if opened.is_empty() { all } else { opened })
}

async fn read_cluster(
    target: &BackupTarget,
    own: &[&Series],
    point: RestorePoint,
) -> Result<RecoveredState, RestoreError> {
    let mut warnings = Vec::new();
    let mut best = None;
    let mut is_exact = false;
    let timeline = own.iter().rfind(|series| series.is_continuous && series.backups_before(point).next().is_some());
    if let Some(series) = timeline {
        let archive = Archive::new(target, series.name.clone());
        let bases = series.backups_before(point).collect();
        if let Some(mut base) = first_sound(&archive.base_target, bases, &mut warnings).await? {
            let mut replay = Replay::new(base.contents, base.time_us, base.files.pop().unwrap_or_default(), point);
            replay_segments(&archive, &mut replay, &mut warnings).await?;
            is_exact = replay.is_at_point();
            let time_us = replay.time_us();
            let (contents, files) = replay.finish();
            best = Some(RecoveredState { time_us, contents, files: vec![files], ..base });
        }
    }
    if !is_exact {
        let is_later = |backup: &&StoredBackup| {
            best.as_ref()
                .is_none_or(|it| backup.taken_us() > it.time_us && backup.revision > it.contents.scalars.revision)
        };
        let scheduled = own.iter().filter(|series| !series.is_continuous).flat_map(|it| it.backups_before(point));
        let later = scheduled.filter(is_later).collect();
        best = first_sound(target, later, &mut warnings).await?.or(best);
    }
    match best {
        Some(state) => Ok(RecoveredState { warnings, ..state }),
        None => Err(RestoreError::Damaged(warnings)),
    }
}

async fn first_sound(
    target: &BackupTarget,
    backups: Vec<&StoredBackup>,
    warnings: &mut Vec<String>,
) -> Result<Option<RecoveredState>, RestoreError> {
    let read = |file: &mut dyn Read| {
        let reader = Reader::new(file)?;
        let keys = reader.header().keys.clone();
        let files = vec![reader.files().clone()];
        Ok(RecoveredState { contents: reader.contents()?, files, keys, ..RecoveredState::default() })
    };
    for backup in backups {
        match download(target, &backup.name, read).await? {
            Ok(state) => return Ok(Some(RecoveredState { time_us: backup.taken_us(), ..state })),
            Err(damage) => warnings.push(format!("{}: {damage}", backup.name)),
        }
    }
    Ok(None)
}

async fn replay_segments(
    archive: &Archive,
    replay: &mut Replay,
    warnings: &mut Vec<String>,
) -> Result<(), RestoreError> {
    let segments = archive.segments(replay.revision()).await.map_err(RestoreError::Target)?;
    let fetch =
        async |stored: &StoredSegment| download(&archive.segment_target, &archive.name(stored), Segment::read).await;
    let mut downloads = stream::iter(&segments).map(fetch).buffered(PARALLEL_REQUESTS).enumerate();
    let mut damaged_through = 0;
    while let Some((index, segment)) = downloads.next().await {
        let segment = segment?;
        let stored = &segments[index];
        let reached = replay.revision();
        if stored.after <= reached {
            if let Err(damage) = segment.and_then(|segment| replay.apply(segment)) {
                warnings.push(format!("{SEGMENTS}/{}: {damage}", archive.name(stored)));
                damaged_through = stored.revision;
            }
        } else if segments[index..].iter().all(|later| later.after > reached) {
            // No segment of another leader closes the gap.
            if !replay.is_at_point() && damaged_through < stored.after {
                let cause = match segment.as_ref().map(Segment::previous) {
                    Ok(name) if !name.is_empty() => format!("{SEGMENTS}/{name} is missing"),
                    _ => format!("there is a gap before {SEGMENTS}/{}", archive.name(stored)),
                };
                warnings.push(format!("{cause}: no file has revisions {} to {}", reached + 1, stored.after));
            }
            break;
        }
    }
    Ok(())
}

/// Downloads and parses a file. The inner error is damage, which no retry helps against.
async fn download<T: Send + 'static>(
    target: &BackupTarget,
    name: &str,
    parse: fn(&mut dyn Read) -> Result<T, Error>,
) -> Result<Result<T, Error>, RestoreError> {
    let chunks = target.get(name).await.map_err(RestoreError::Target)?;
    let failed = |error: anyhow::Error| RestoreError::Target(error.context(format!("reading {name}")));
    match tokio::task::spawn_blocking(move || parse(&mut ChunkReader::new(chunks))).await {
        Err(error) => Err(failed(error.into())),
        Ok(Err(Error::Io(error))) => Err(failed(error.into())),
        Ok(parsed) => Ok(parsed),
    }
}
