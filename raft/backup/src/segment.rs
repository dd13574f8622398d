//! Segments of a continuous backup: the changes between two revisions, each with its time.
//!
//! A segment has the frames of a backup: compressed records, and then a trailer, without which it
//! is refused.

use std::io::Read;

use bytes::Bytes;
use prost::Message;
use raft_proto::backup as pb;
use raft_state::{Event, Keyring, Revision, Snapshot};

use crate::frame::{self, BODY_BYTES_MAX, FrameKind};
use crate::messages::{lease_message, lineage_ids};
use crate::write::{FRAME_BYTES, entry_message, header};
use crate::{Error, Origin};

/// The first bytes of a segment. The last one is the format version.
const MAGIC: &[u8; 17] = b"TRIREME CHANGES 1";

/// The body of a frame of records, before compression. Such bodies can be concatenated.
#[derive(Message)]
struct Records {
    #[prost(message, repeated, tag = "1")]
    records: Vec<Record>,
}

#[derive(Message)]
pub(crate) struct Record {
    /// A deletion has no payload.
    #[prost(message, required, tag = "1")]
    pub(crate) entry: pb::Entry,
    /// When the master had applied the change, in microseconds since 1970.
    #[prost(int64, tag = "2")]
    pub(crate) time_us: i64,
}

#[derive(Message)]
pub(crate) struct Trailer {
    /// The segment has the changes above this revision, up to the header's revision.
    #[prost(uint64, tag = "1")]
    pub(crate) after: Revision,
    #[prost(message, required, tag = "2")]
    pub(crate) header: pb::Header,
    #[prost(int64, tag = "3")]
    pub(crate) time_us: i64,
    #[prost(message, optional, tag = "4")]
    pub(crate) leases: Option<pb::Leases>,
    #[prost(bytes = "bytes", tag = "5")]
    pub(crate) files: Bytes,
    #[prost(string, tag = "6")]
    pub(crate) previous: String,
    /// The ids of the cluster's lineage, its own first.
    #[prost(fixed64, repeated, tag = "7")]
    pub(crate) lineage: Vec<u64>,
}

/// What a segment holds besides changes of keys.
pub struct SegmentEnd {
    /// The segment has the changes up to this revision.
    pub revision: Revision,
    /// When it ended, in microseconds since 1970.
    pub time_us: i64,
    /// The source of counters, revocations and leases.
    pub snapshot: Snapshot,
    /// Whether to include the leases, because they have changed.
    pub has_leases: bool,
    /// The master's encrypted files if they have changed, else empty.
    pub files: Bytes,
    /// The name of the segment before it, so that a restore can name a missing one. May be empty.
    pub previous: String,
}

/// Writes a segment in memory.
pub struct SegmentWriter {
    after: Revision,
    file: Vec<u8>,
    /// Records that are in no frame yet.
    pending: Vec<u8>,
    record_bytes: usize,
}

impl SegmentWriter {
    /// A segment of the changes above a revision.
    pub fn new(after: Revision) -> Self {
        Self { after, file: MAGIC.to_vec(), pending: Vec::new(), record_bytes: 0 }
    }

    /// The revision above which it begins.
    pub fn after(&self) -> Revision {
        self.after
    }

    /// The size of its records before compression.
    pub fn record_bytes(&self) -> usize {
        self.record_bytes
    }

    /// Adds a change. Changes must come in order, and those of one revision with one time.
    pub fn push(&mut self, event: &Event, time_us: i64, keyring: &dyn Keyring) {
        let entry = if event.deleted {
            pb::Entry {
                key: event.entry.key_bytes(),
                mod_revision: event.revision,
                sub: event.entry.sub,
                ..pb::Entry::default()
            }
        } else {
            entry_message(&event.entry, keyring)
        };

        let before = self.pending.len();
        Records { records: vec![Record { entry, time_us }] }
            .encode(&mut self.pending)
            .expect("a vector grows");
        self.record_bytes += self.pending.len() - before;
        if self.pending.len() >= FRAME_BYTES {
            self.end_frame();
        }
    }

    fn end_frame(&mut self) {
        let body = lz4_flex::compress_prepend_size(&self.pending);
        self.pending.clear();
        self.file.extend(frame::write_body(self.file.len() as u64, FrameKind::Entries, &body));
    }

    /// Appends the trailer, and returns the whole file.
    pub fn finish(mut self, end: SegmentEnd) -> Bytes {
        if !self.pending.is_empty() {
            self.end_frame();
        }

        let SegmentEnd { revision, time_us, snapshot, has_leases, files, previous } = end;
        let leases = snapshot.leases().iter().map(|(id, lease)| lease_message(*id, lease));
        let leases = has_leases.then(|| pb::Leases { leases: leases.collect() });
        let header = pb::Header { revision, ..header(&snapshot, Origin::default()) };
        let lineage = lineage_ids(&snapshot);
        let trailer =
            Trailer { after: self.after, header, time_us, leases, files, previous, lineage };
        self.file.extend(frame::write(self.file.len() as u64, FrameKind::End, &trailer));
        self.file.into()
    }
}

/// A segment whose checksums are right.
pub struct Segment {
    /// The frames of records, still compressed: decoded, they can take a hundred times as much.
    frames: Vec<Vec<u8>>,
    pub(crate) trailer: Trailer,
}

impl Segment {
    /// Reads a whole segment.
    ///
    /// # Errors
    /// When the file is truncated, damaged, or of another version.
    pub fn read(mut file: &mut dyn Read) -> Result<Self, Error> {
        let mut magic = [0; MAGIC.len()];
        frame::fill(&mut file, &mut magic, 0)?;
        if magic != *MAGIC {
            return Err(Error::damaged(0, "it is not a segment of format version 1"));
        }

        let mut offset = MAGIC.len() as u64;
        let mut frames = Vec::new();
        loop {
            let (kind, bytes) = frame::read(&mut file, offset)?;
            if kind == FrameKind::End {
                return Ok(Self { frames, trailer: frame::message(offset, &bytes)? });
            }
            // Decoded only to verify it, so that `records` cannot fail.
            decompress(frame::body(&bytes))
                .ok_or_else(|| Error::damaged(offset, "invalid records"))?;
            offset += bytes.len() as u64;
            frames.push(bytes);
        }
    }

    /// Decodes one frame at a time.
    pub(crate) fn records(&self) -> impl Iterator<Item = Record> {
        self.frames.iter().flat_map(|bytes| {
            decompress(frame::body(bytes)).expect("it was decoded when it was read")
        })
    }

    /// The revision that the store had at a time within this segment, in microseconds since 1970.
    pub fn revision_at(&self, time_us: i64) -> Revision {
        let later = self.records().find(|record| record.time_us > time_us);
        later.map_or(self.trailer.header.revision, |record| {
            record.entry.mod_revision.saturating_sub(1)
        })
    }

    /// The counters and revocations at its end.
    pub fn header(&self) -> &pb::Header {
        &self.trailer.header
    }

    /// The master's encrypted files; empty when they are those of the segment before it.
    pub fn files(&self) -> &Bytes {
        &self.trailer.files
    }

    /// The name of the segment before it; empty when its writer did not know one.
    pub fn previous(&self) -> &str {
        &self.trailer.previous
    }
}

fn decompress(body: &[u8]) -> Option<Vec<Record>> {
    if u32::from_le_bytes(*body.first_chunk()?) > BODY_BYTES_MAX {
        return None;
    }
    let plain = lz4_flex::decompress_size_prepended(body).ok()?;
    Some(Records::decode(&plain[..]).ok()?.records)
}
