//! Reading a cluster's state at a restore point from a backup location.
//!
//! The catalog says which files restore the point. A file that cannot be read is removed from it,
//! and the catalog is asked again. So the result is the state that was asked for, or a refusal.

mod choice;
mod downloader;
mod goal;
mod selection;
mod trust;

use std::io::Read;
use std::path::Path;

use anyhow::Context;
use bytes::Bytes;
use futures::StreamExt;
use raft_backup::{Contents, Reader, Replay, Segment, WrappedKeys};
use raft_state::Revision;
use trireme_pki::keyring::Keyring;

use self::choice::KeyMatches;
use self::downloader::{Downloader, backup_path, prefetch, segment_path};
pub use self::selection::{RestoreError, RestorePoint, Selection};
use self::trust::Trust;
use crate::archive::{SEGMENTS, StoredSegment};
use crate::catalog::{Catalog, Timeline};
use crate::check::download;
use crate::name;
use crate::recovery::ClusterFiles;
use crate::target::BackupTarget;

/// A state that was read from backups.
#[derive(Default)]
pub struct RecoveredState {
    /// The id of its cluster.
    pub cluster: String,
    /// Its time, in microseconds since 1970; 0 when unknown.
    pub time_us: i64,
    /// Keys, leases and revocations.
    pub contents: Contents,
    /// Encrypted [`ClusterFiles`](crate::recovery::ClusterFiles), newest first. Only the first has
    /// the CA that nodes trust.
    pub files: Vec<Bytes>,
    /// The time of the revocations and of the first files; 0 when unknown.
    pub trust_us: i64,
    /// The keyring under a passphrase, if the backup has it.
    pub keys: Option<WrappedKeys>,
    /// The highest revision that clients are known to have seen.
    pub highest_revision: Revision,
    /// The files that are damaged or missing, and what is lost with them.
    pub warnings: Vec<String>,
}

/// Reads the selected state. Its history of objects, if it has one, goes into a scratch file in
/// `scratch_dir`.
///
/// # Errors
/// When it cannot be restored. For the latest state, a damaged or missing file is only a warning if
/// an earlier state can be.
pub async fn read(
    target: &BackupTarget,
    selection: &Selection<'_>,
    scratch_dir: &Path,
) -> Result<RecoveredState, RestoreError> {
    let all = Catalog::read(target).await.map_err(RestoreError::Target)?.timelines;
    if all.is_empty() {
        return Err(RestoreError::NoBackup);
    }
    let matches = KeyMatches::read(target, &all, selection.keyring).await?;
    let listed = choice::candidates(&all, &matches, selection)?;

    let mut downloader = Downloader::new(target);
    let mut sound = listed.clone();
    let (goal, mut state) = loop {
        let goal = goal::find(&mut downloader, &mut sound, selection).await?;
        if let Some(state) =
            replay(&mut downloader, &mut sound[goal.timeline], goal.revision, scratch_dir).await?
        {
            break (goal, state);
        }
    };

    let timeline = &listed[goal.timeline];
    let last = timeline.last();
    let has_loss = selection.point == RestorePoint::Latest && goal.revision < last.revision;
    if has_loss && downloader.has_refusal && !selection.accepts_nearest {
        return Err(RestoreError::Refused(downloader.failures));
    }

    state.warnings = downloader.failures;
    if selection.cluster.is_none() {
        state.warnings.extend(matches.describe_newer(&all, timeline));
    }
    if has_loss {
        state.warnings.extend(describe_gap(target, timeline, goal.revision).await);
        state.warnings.push(format!(
            "the changes after revision {} are lost; the cluster had reached {last}",
            goal.revision
        ));
    } else if goal.is_nearest {
        state.warnings.push(
            "the backups do not cover the moment of --at; this is the nearest earlier state"
                .to_owned(),
        );
    } else if let RestorePoint::Time(time_us) = selection.point {
        state.time_us = time_us;
    }

    apply_latest_trust(target, &all, &matches, timeline, &mut state).await?;
    Ok(state)
}

/// The last revision whose full backup has files that the keyring opens. The keys were rotated
/// after it. `None` if the keyring opens no backup.
///
/// # Errors
/// When the location cannot be read.
pub async fn last_revision_with_files(
    target: &BackupTarget,
    keyring: &Keyring,
) -> Result<Option<Revision>, RestoreError> {
    let all = Catalog::read(target).await.map_err(RestoreError::Target)?.timelines;
    let mut downloader = Downloader::new(target);
    for timeline in all.iter().rev() {
        let mut end = timeline.last().revision;
        for backup in timeline.backups.iter().rev() {
            let trust = downloader.read(&backup_path(backup), Trust::of_backup).await?;
            let is_opened =
                trust.is_some_and(|trust| ClusterFiles::decrypt(&trust.files, keyring).is_some());
            // Of two backups at one revision, a restore reads the later.
            if is_opened && backup.file.revision <= end {
                return Ok(Some(end));
            }
            end = backup.file.revision.saturating_sub(1);
        }
    }
    Ok(None)
}

/// Gives the state of a single backup the latest CA and revocations that a location knows of its
/// cluster, if it knows any.
///
/// # Errors
/// When the location cannot be read.
pub async fn update_trust(
    target: &BackupTarget,
    keyring: Option<&Keyring>,
    state: &mut RecoveredState,
) -> Result<(), RestoreError> {
    let all = Catalog::read(target).await.map_err(RestoreError::Target)?.timelines;
    let matches = KeyMatches::read(target, &all, keyring).await?;
    let is_own = |timeline: &&Timeline| match (&timeline.lineage, &state.contents.lineage) {
        (Some(listed), Some(own)) => listed.ids().any(|id| id == own.id),
        _ => {
            timeline.cluster == name::plain(&state.cluster)
                && matches.opened.contains(&timeline.name)
        }
    };
    let Some(timeline) = all.iter().find(is_own) else { return Ok(()) };
    apply_latest_trust(target, &all, &matches, timeline, state).await
}

/// Reads a full backup and applies the segments up to a revision. Returns `None` when a file was
/// unreadable, and removes that file from `timeline`.
async fn replay(
    downloader: &mut Downloader<'_>,
    timeline: &mut Timeline,
    revision: Revision,
    scratch_dir: &Path,
) -> Result<Option<RecoveredState>, RestoreError> {
    let mismatch = || {
        RestoreError::Damaged(vec![format!(
            "the files with revision {revision} do not match their names"
        )])
    };
    let (backup, segments) = timeline.files_for(revision).ok_or_else(mismatch)?;
    let backup = backup.clone();

    // A replay drops the history of objects, which a backup by itself keeps.
    let scratch_dir = segments.is_empty().then(|| scratch_dir.to_owned());
    let parse = |file: &mut dyn Read| {
        let reader = Reader::new(file)?.with_history(scratch_dir);
        let keys = reader.header().keys.clone();
        let files = vec![reader.files().clone()];
        Ok(RecoveredState {
            contents: reader.contents()?,
            files,
            keys,
            ..RecoveredState::default()
        })
    };
    let Some(mut state) = downloader.read(&backup_path(&backup), parse).await? else {
        timeline.backups.retain(|other| *other != backup);
        return Ok(None);
    };

    state.cluster.clone_from(&timeline.cluster);
    state.time_us = backup.file.taken_us();

    let mut restore_point = revision;
    if !segments.is_empty() {
        let mut replay = Replay::new(state.contents, state.time_us, revision);
        let target = downloader.target;
        let fetch = async |stored: &StoredSegment| {
            let path = segment_path(&timeline.name, stored);
            (stored.clone(), download(target, &path, Segment::read).await, path)
        };
        let mut downloads = prefetch(segments.iter(), &fetch);
        while let Some((stored, segment, path)) = downloads.next().await {
            let applied = segment.and_then(|segment| replay.apply(segment).context(path));
            if downloader.note(applied)?.is_none() {
                timeline.segments.retain(|other| *other != stored);
                return Ok(None);
            }
            return_free_pages();
        }
        state.time_us = replay.time_us();
        restore_point = replay.restore_point();
        state.contents = replay.finish();
        return_free_pages();
    }

    if state.contents.scalars.revision == restore_point { Ok(Some(state)) } else { Err(mismatch()) }
}

/// Returns free memory to the system. The allocator would keep free pages for seconds, for each
/// processor, and a replay can replace every object in less time.
fn return_free_pages() {
    if let Some(purge) = trireme_process::heap::PURGE.get() {
        purge();
    }
}

/// Names the file that the listing lacks after a revision, if it lacks one.
async fn describe_gap(
    target: &BackupTarget,
    timeline: &Timeline,
    reached: Revision,
) -> Option<String> {
    let next = timeline
        .segments
        .iter()
        .filter(|segment| segment.revision > reached)
        .min_by_key(|segment| segment.after)?;
    if next.after <= reached {
        return None;
    }

    let path = segment_path(&timeline.name, next);
    let cause = match download(target, &path, Segment::read).await.as_ref().map(Segment::previous) {
        Ok(name) if !name.is_empty() => format!("{SEGMENTS}/{name} is missing"),
        _ => format!("there is a gap before {path}"),
    };
    Some(format!("{cause}: no file has revisions {} to {}", reached + 1, next.after))
}

/// Adds the revocations of all relatives of the restored timeline, and the files of its last
/// successor.
async fn apply_latest_trust(
    target: &BackupTarget,
    all: &[Timeline],
    matches: &KeyMatches,
    restored: &Timeline,
    state: &mut RecoveredState,
) -> Result<(), RestoreError> {
    state.highest_revision =
        all.iter().map(|timeline| timeline.last().revision).max().unwrap_or_default();
    let shares_key = |other: &Timeline| {
        matches.opened.contains(&other.name) && matches.opened.contains(&restored.name)
    };
    let is_relative = |other: &&Timeline| {
        other.name == restored.name
            || other.is_related_to(restored.lineage.as_ref())
            || shares_key(other)
    };

    let mut latest: Option<&Timeline> = None;
    for timeline in all.iter().filter(is_relative) {
        let is_restored = timeline.name == restored.name;
        let is_rival = latest.is_some_and(|latest| latest.outlasts_start_of(timeline));
        if is_rival {
            state.warnings.push(format!(
                "{} seems to have run beside this cluster, so its CA and settings are not used",
                timeline.name
            ));
        }

        let needs_files = is_restored || (latest.is_some() && !is_rival);
        let mut downloader = Downloader::new(target);
        let trust = Trust::read(&mut downloader, timeline, needs_files).await?;
        state.contents.add_revocations(trust.revocations);
        if !needs_files {
            continue;
        }

        latest = Some(timeline);
        if let Some(failure) = downloader.failures.first() {
            state.warnings.push(format!("a later CA or revocation may be missing: {failure}"));
        }

        // A backup that was saved by hand may be later than all files of its timeline.
        let is_outdated = is_restored
            && (trust.as_of.revision, trust.as_of.time_us)
                < (state.contents.scalars.revision, state.trust_us);
        if !is_outdated && !trust.files.is_empty() {
            state.files.insert(0, trust.files);
        }
        if !is_outdated && trust.as_of.time_us > 0 {
            state.trust_us = trust.as_of.time_us;
            state.keys = trust.keys.or(state.keys.take());
        }
    }
    Ok(())
}
