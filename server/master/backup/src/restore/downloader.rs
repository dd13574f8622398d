//! The downloads of a restore. An outage ends the restore; a damaged, missing or refused file is noted, and left out.

use std::io::Read;

use anyhow::Result;
use raft_backup::Error;

use super::selection::RestoreError;
use crate::archive::{BASES, SEGMENTS, StoredSegment};
use crate::catalog::timeline::{FullBackup, FullBackupKind};
use crate::check::download;
use crate::target::BackupTarget;
use crate::target_error::TargetErrorKind;

pub(super) struct Downloader<'a> {
    pub(super) target: &'a BackupTarget,
    /// One line for each file that could not be read.
    pub(super) failures: Vec<String>,
    /// Whether the target refused one of them.
    pub(super) has_refusal: bool,
}

impl<'a> Downloader<'a> {
    pub(super) fn new(target: &'a BackupTarget) -> Self {
        Self { target, failures: Vec::new(), has_refusal: false }
    }

    pub(super) async fn read<T: Send + 'static>(
        &mut self,
        path: &str,
        parse: fn(&mut dyn Read) -> Result<T, Error>,
    ) -> Result<Option<T>, RestoreError> {
        let result = download(self.target, path, parse).await;
        self.note(result)
    }

    /// `None` for a file that the restore must do without.
    pub(super) fn note<T>(&mut self, result: Result<T>) -> Result<Option<T>, RestoreError> {
        let error = match result {
            Ok(value) => return Ok(Some(value)),
            Err(error) => error,
        };
        match TargetErrorKind::of(&error) {
            TargetErrorKind::Unavailable => return Err(RestoreError::Target(error)),
            TargetErrorKind::Refused => self.has_refusal = true,
            TargetErrorKind::Missing | TargetErrorKind::Damaged => {}
        }
        self.failures.push(format!("{error:#}"));
        Ok(None)
    }
}

pub(super) fn backup_path(backup: &FullBackup) -> String {
    let name = &backup.file.name;
    if backup.kind == FullBackupKind::Base { format!("{BASES}/{name}") } else { name.clone() }
}

pub(super) fn segment_path(timeline: &str, segment: &StoredSegment) -> String {
    format!("{SEGMENTS}/{}", segment.name(timeline))
}
