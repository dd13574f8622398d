//! Writing backups in Trireme's format, one frame at a time.

use std::ops::Bound;
use std::sync::Arc;

use aws_lc_rs::digest::{self, SHA256};
use bytes::Bytes;
use prost::Message;
use raft_proto::backup as pb;
use raft_state::object_history::HistoryTable;
use raft_state::{Entry, KeyRange, Keyring, Payload, RangeEnd, Revision, Revocation, Snapshot};

use crate::frame::{self, FrameKind, MAGIC};
use crate::history::{self, HistoryFrame};
use crate::messages::{HeaderExtension, lease_message, lineage_ids, payload_message};

/// Approximate size of a frame of entries: large enough to make its header negligible. One entry
/// may be larger.
pub(crate) const FRAME_BYTES: usize = 256 << 10;
/// Number of leases in a frame.
const FRAME_LEASES: usize = 10_000;

/// The origin of a backup, for its header.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    pub cluster: String,
    /// Name of the master that wrote it.
    pub member: String,
    /// Time of the backup, seconds since 1970.
    pub taken_s: u64,
    /// The wrapped encryption keys of Secrets, when the backup is to hold them.
    pub keys: Option<pb::WrappedKeys>,
}

/// An iterator over the bytes of a backup, one frame at a time.
pub struct Backup {
    snapshot: Snapshot,
    keyring: Arc<dyn Keyring>,
    history: Option<Arc<dyn HistoryTable>>,
    files: Bytes,
    next_frame: NextFrame,
    offset: u64,
    digest: digest::Context,
    entries: u64,
    leases: u64,
}

enum NextFrame {
    Header(Origin),
    /// Leases from this id on.
    Leases(Bound<i64>),
    /// Entries of these keys.
    Entries(KeyRange),
    /// Changes above this revision.
    Changes(Revision),
    End,
    Done,
}

impl Backup {
    /// A backup of a snapshot. Encrypted values are encrypted again, with the newest of the
    /// cluster's keys.
    pub fn new(snapshot: Snapshot, keyring: Arc<dyn Keyring>, origin: Origin) -> Self {
        Self {
            snapshot,
            keyring,
            history: None,
            files: Bytes::new(),
            next_frame: NextFrame::Header(origin),
            offset: 0,
            digest: digest::Context::new(&SHA256),
            entries: 0,
            leases: 0,
        }
    }

    /// Adds the history of objects, if there is a table. When that cannot be read the file
    /// has no end, and so is refused by every reader.
    #[must_use]
    pub fn with_history(self, history: Option<Arc<dyn HistoryTable>>) -> Self {
        Self { history, ..self }
    }

    /// Adds the master's files, which the caller has encrypted.
    #[must_use]
    pub fn with_files(self, files: Bytes) -> Self {
        Self { files, ..self }
    }

    fn next_leases(&mut self, from: Bound<i64>) -> Option<pb::Leases> {
        let rest = self.snapshot.leases().range((from, Bound::Unbounded)).take(FRAME_LEASES);
        let leases: Vec<_> = rest.map(|(id, lease)| lease_message(*id, lease)).collect();
        self.leases += leases.len() as u64;
        (!leases.is_empty()).then_some(pb::Leases { leases })
    }

    /// One frame of entries, and the keys that are left after it.
    fn next_entries(&mut self, keys: &KeyRange) -> (pb::Entries, Option<KeyRange>) {
        let mut frame = pb::Entries::default();
        let mut bytes = 0;
        for entry in self.snapshot.between(keys) {
            if bytes >= FRAME_BYTES {
                let rest = KeyRange { start: entry.key_bytes(), end: RangeEnd::Last };
                self.entries += frame.entries.len() as u64;
                return (frame, Some(rest));
            }
            bytes += entry.key.len() + entry.value_len() + 64;
            frame.entries.push(entry_message(entry, &*self.keyring));
        }
        self.entries += frame.entries.len() as u64;
        (frame, None)
    }

    /// The magic and the header's frame.
    fn head(&self, origin: Origin) -> Vec<u8> {
        let mut body = header(&self.snapshot, origin).encode_to_vec();
        let lineage = lineage_ids(&self.snapshot);
        body.extend(HeaderExtension { files: self.files.clone(), lineage }.encode_to_vec());
        [&MAGIC[..], &frame::write_body(MAGIC.len() as u64, FrameKind::Header, &body)].concat()
    }

    fn frame(&self, kind: FrameKind, message: &impl Message) -> Vec<u8> {
        frame::write(self.offset, kind, message)
    }
}

pub(crate) fn header(snapshot: &Snapshot, origin: Origin) -> pb::Header {
    let scalars = snapshot.scalars();
    pb::Header {
        cluster: origin.cluster,
        member: origin.member,
        taken_s: origin.taken_s,
        revision: scalars.revision,
        compacted: scalars.compacted,
        epoch: scalars.epoch,
        grants: scalars.grants,
        lease_office: scalars.lease_epoch,
        keys: origin.keys,
        revocations: snapshot.cluster_metadata().revocations().map(revocation_message).collect(),
    }
}

/// The message of a revocation, without the member's id: a restored cluster has ids of its own.
fn revocation_message(revocation: Revocation) -> pb::Revocation {
    let Revocation { kind, name, at_us, kept_key, .. } = revocation;
    pb::Revocation {
        kind: kind.as_str().to_owned(),
        name,
        at_us,
        kept_key: kept_key.to_vec().into(),
    }
}

pub(crate) fn entry_message(entry: &Arc<Entry>, keyring: &dyn Keyring) -> pb::Entry {
    use pb::entry::Payload as Wire;
    let payload = match entry.spliced() {
        None => Wire::Opaque(entry.bytes()),
        Some(spliced) => {
            let json = Bytes::from(entry.proposed());
            if entry.is_sealed() {
                sealed(keyring.seal(&entry.key, &json, spliced.at))
            } else {
                Wire::Object(pb::Object { json, splice_at: spliced.at })
            }
        }
    };
    pb::Entry {
        key: entry.key_bytes(),
        create_revision: entry.create_revision,
        mod_revision: entry.mod_revision,
        sub: entry.sub,
        version: entry.version,
        lease: entry.lease,
        payload: Some(payload),
    }
}

/// The message of an encrypted value. A keyring that does not encrypt would let secrets out.
fn sealed(payload: Payload) -> pb::entry::Payload {
    match payload {
        Payload::Sealed { .. } => payload_message(payload),
        Payload::Object { .. } | Payload::Opaque(_) => panic!("a keyring that does not seal"),
    }
}

impl Iterator for Backup {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let chunk = match std::mem::replace(&mut self.next_frame, NextFrame::Done) {
            NextFrame::Header(origin) => {
                self.next_frame = NextFrame::Leases(Bound::Unbounded);
                self.head(origin)
            }
            NextFrame::Leases(from) => {
                let Some(leases) = self.next_leases(from) else {
                    self.next_frame = NextFrame::Entries(KeyRange::ALL);
                    return self.next();
                };
                let last = leases.leases.last().map_or(i64::MAX, |lease| lease.id);
                self.next_frame = NextFrame::Leases(Bound::Excluded(last));
                self.frame(FrameKind::Leases, &leases)
            }
            NextFrame::Entries(keys) => {
                let (entries, rest) = self.next_entries(&keys);
                self.next_frame = rest.map_or(NextFrame::Changes(0), NextFrame::Entries);
                self.frame(FrameKind::Entries, &entries)
            }
            NextFrame::Changes(after) => {
                self.next_frame = NextFrame::End;
                let Some(table) = &self.history else { return self.next() };
                match history::next_frame(&**table, &self.snapshot, after, FRAME_BYTES) {
                    Ok(Some(HistoryFrame::Changes(frame))) => {
                        let last = frame.changes.last().map_or(after, |change| change.revision);
                        self.next_frame = NextFrame::Changes(last);
                        self.frame(FrameKind::Changes, &frame)
                    }
                    Ok(Some(HistoryFrame::Coverage(frame))) => {
                        self.frame(FrameKind::Coverage, &frame)
                    }
                    Ok(None) => return self.next(),
                    // The file gets no end, so every reader refuses it.
                    Err(_) => {
                        self.next_frame = NextFrame::Done;
                        return None;
                    }
                }
            }
            NextFrame::End => {
                let sha256 = self.digest.clone().finish().as_ref().to_vec().into();
                let end = pb::End { entries: self.entries, leases: self.leases, sha256 };
                self.frame(FrameKind::End, &end)
            }
            NextFrame::Done => return None,
        };

        self.digest.update(&chunk);
        self.offset += chunk.len() as u64;
        Some(chunk.into())
    }
}
