//! The history spool: holds the history of objects between reading a backup and restoring it.
//!
//! It may be far larger than memory, and nothing is restored before the whole backup is verified.
//! So its frames wait in a scratch file, which has no name and ends with the process.

use std::fs::File;
use std::io::{self, Seek, Write};
use std::path::PathBuf;

use raft_proto::backup as pb;
use raft_state::Revision;
use raft_state::object_history::{Change, HistoryDelta, Replaced};

use crate::frame::{self, FrameKind};
use crate::{Error, history};

/// The changes of a batch share their rows in the index by namespace. Small batches keep those rows
/// short.
const BATCH_CHANGES: usize = 16;

/// The frames of changes that have been read so far.
#[derive(Debug)]
pub(crate) struct HistorySpool {
    directory: PathBuf,
    /// Created for the first frame.
    file: Option<File>,
    bytes: u64,
}

impl HistorySpool {
    pub(crate) fn new(directory: PathBuf) -> Self {
        Self { directory, file: None, bytes: 0 }
    }

    pub(crate) fn push(&mut self, body: &[u8]) -> Result<(), Error> {
        let failed = |cause| Error::Scratch { directory: self.directory.clone(), cause };
        let file = match &mut self.file {
            Some(file) => file,
            None => self.file.insert(tempfile::tempfile_in(&self.directory).map_err(failed)?),
        };
        let frame = frame::write_body(self.bytes, FrameKind::Changes, body);
        self.bytes += frame.len() as u64;
        file.write_all(&frame).map_err(failed)
    }

    pub(crate) fn finish(self, coverage: pb::Coverage, revision: Revision) -> SpooledHistory {
        SpooledHistory { spool: self, coverage, revision, added: 0 }
    }
}

/// The history of objects of a backup, on disk.
#[derive(Debug)]
pub struct SpooledHistory {
    spool: HistorySpool,
    coverage: pb::Coverage,
    /// The backup's revision.
    revision: Revision,
    /// The amount by which revisions are raised when they are read.
    pub(crate) added: Revision,
}

impl SpooledHistory {
    /// Hands over the whole history in small batches, the coverage last. Memory holds one frame.
    /// Blocks.
    ///
    /// # Errors
    /// Those of the scratch file, and of `write`.
    pub fn for_each_batch(
        &mut self,
        mut write: impl FnMut(HistoryDelta) -> io::Result<()>,
    ) -> io::Result<()> {
        if let Some(file) = &mut self.spool.file {
            file.rewind()?;
        }

        let mut offset = 0;
        let mut last_timed = None;
        while let Some(changes) = self.read_frame(&mut offset).map_err(io::Error::other)? {
            for changes in changes.chunks(BATCH_CHANGES) {
                write(HistoryDelta::restored(changes.to_vec(), &mut last_timed))?;
            }
        }
        write(history::coverage(self.coverage.clone(), self.revision, self.added))
    }

    /// The covered changes of the next frame, with raised revisions.
    fn read_frame(&mut self, offset: &mut u64) -> Result<Option<Vec<(Change, Replaced)>>, Error> {
        let Some(file) = &mut self.spool.file else { return Ok(None) };
        if *offset == self.spool.bytes {
            return Ok(None);
        }
        let (_, frame) = frame::read(file, *offset)?;
        let mut changes = history::changes(*offset, self.revision, &frame)?;
        *offset += frame.len() as u64;

        changes.retain(|(change, _)| change.revision > self.coverage.floor);
        history::bump_revisions(&mut changes, self.added);
        Ok(Some(changes))
    }
}
