//! Writing a backup from entries that arrive one at a time, in any order.
//!
//! The header comes first and names the highest revision, which is known last. So the entries wait
//! in a scratch file.

use std::io::{self, BufReader, Read, Seek, Write};

use aws_lc_rs::digest::{self, SHA256};
use prost::Message;
use raft_proto::backup as pb;
use raft_state::Revision;

use crate::frame::{self, FrameKind, MAGIC};
use crate::messages::stored_message;
use crate::write::FRAME_BYTES;
use crate::{Error, Origin, Version};

/// The entries of a backup that is yet to be written. Memory holds one frame of them.
pub struct Spool<F> {
    scratch: F,
    /// The length of each frame's body in the scratch file.
    lengths: Vec<usize>,
    pending: pb::Entries,
    pending_bytes: usize,
    entries: u64,
}

impl<F: Read + Write + Seek> Spool<F> {
    /// A spool in an empty file.
    pub fn new(scratch: F) -> Self {
        Self {
            scratch,
            lengths: Vec::new(),
            pending: pb::Entries::default(),
            pending_bytes: 0,
            entries: 0,
        }
    }

    /// Adds an entry. No two may have the same key, or the same [`raft_state::RevisionKey`].
    ///
    /// # Errors
    /// Those of the scratch file.
    pub fn push(&mut self, (at, record): Version) -> io::Result<()> {
        let Some(payload) = &record.payload else { return Ok(()) };
        self.pending_bytes += record.key.len() + payload.len();
        self.pending.entries.push(stored_message(at, record));
        self.entries += 1;
        if self.pending_bytes >= FRAME_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> io::Result<()> {
        let body = std::mem::take(&mut self.pending).encode_to_vec();
        self.pending_bytes = 0;
        self.lengths.push(body.len());
        self.scratch.write_all(&body)
    }

    /// Writes the backup, as of a revision that no entry exceeds.
    ///
    /// # Errors
    /// Those of either file.
    pub fn finish(
        mut self,
        origin: Origin,
        revision: Revision,
        file: &mut impl Write,
    ) -> Result<(), Error> {
        self.flush()?;
        self.scratch.rewind()?;

        let Origin { cluster, member, taken_s, keys } = origin;
        let header = pb::Header {
            cluster,
            member,
            taken_s,
            keys,
            revision,
            compacted: revision,
            ..Default::default()
        };
        let head =
            [&MAGIC[..], &frame::write(MAGIC.len() as u64, FrameKind::Header, &header)].concat();
        let mut offset = head.len() as u64;
        let mut digest = digest::Context::new(&SHA256);
        digest.update(&head);
        file.write_all(&head)?;

        let mut scratch = BufReader::new(self.scratch);
        for length in self.lengths {
            let mut body = vec![0; length];
            scratch.read_exact(&mut body)?;
            let entries = pb::Entries::decode(&body[..]).map_err(io::Error::other)?;
            let frame = frame::write(offset, FrameKind::Entries, &entries);
            offset += frame.len() as u64;
            digest.update(&frame);
            file.write_all(&frame)?;
        }

        let end = pb::End {
            entries: self.entries,
            sha256: digest.finish().as_ref().to_vec().into(),
            ..Default::default()
        };
        Ok(file.write_all(&frame::write(offset, FrameKind::End, &end))?)
    }
}
