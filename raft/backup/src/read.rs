//! Reading and verifying backups in Trireme's format.

use std::io::Read;
use std::path::PathBuf;

use aws_lc_rs::digest::{self, SHA256};
use bytes::Bytes;
use raft_proto::backup as pb;
use raft_state::{Lease, Lineage, Revocation, RevocationKind, Scalars, VersionRecord};

use crate::contents::push_version;
use crate::frame::{self, FrameKind, MAGIC};
use crate::history_spool::HistorySpool;
use crate::messages::{HeaderExtension, lease, version};
use crate::{Contents, Error, Keep, SpooledHistory, Version, history};

/// Whether a file begins like a backup in Trireme's format, of any version.
pub fn is_backup(first: &[u8]) -> bool {
    first.starts_with(&MAGIC[..MAGIC.len() - 1])
}

/// The counts of a verified backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackupSummary {
    /// Number of live entries.
    pub entries: u64,
    /// Number of leases.
    pub leases: u64,
    /// Size of the file.
    pub bytes: u64,
}

/// One item of a backup.
enum BackupItem {
    Lease(i64, Lease),
    Version(Version),
    History(SpooledHistory),
}

/// Reads a backup as a stream.
pub struct Reader<R> {
    file: R,
    offset: u64,
    digest: digest::Context,
    header: pb::Header,
    extension: HeaderExtension,
    spool: Option<HistorySpool>,
}

impl<R: Read> Reader<R> {
    /// Reads the header of a backup.
    ///
    /// # Errors
    /// When the file is no backup, has another version, or is damaged.
    pub fn new(mut file: R) -> Result<Self, Error> {
        let mut magic = [0; MAGIC.len()];
        frame::fill(&mut file, &mut magic, 0)?;
        if !is_backup(&magic) {
            return Err(Error::NotABackup);
        }
        if magic != *MAGIC {
            return Err(Error::UnknownVersion { found: char::from(magic[MAGIC.len() - 1]) });
        }

        let mut digest = digest::Context::new(&SHA256);
        digest.update(&magic);
        let mut reader = Self {
            file,
            offset: magic.len() as u64,
            digest,
            header: pb::Header::default(),
            extension: HeaderExtension::default(),
            spool: None,
        };

        // Both messages are in the header's frame, under different tags.
        let (at, kind, bytes) = reader.read_frame()?;
        if kind != FrameKind::Header {
            return Err(Error::damaged(at, "it does not begin with a header"));
        }
        reader.digest.update(&bytes);
        reader.header = frame::message(at, &bytes)?;
        reader.extension = frame::message(at, &bytes)?;
        Ok(reader)
    }

    /// Keeps the history of objects in a scratch file in this directory. Without one, the history
    /// is verified and dropped.
    #[must_use]
    pub fn with_history(self, scratch_dir: Option<PathBuf>) -> Self {
        Self { spool: scratch_dir.map(HistorySpool::new), ..self }
    }

    pub fn header(&self) -> &pb::Header {
        &self.header
    }

    /// The master's encrypted files; empty when the backup has none.
    pub fn files(&self) -> &Bytes {
        &self.extension.files
    }

    /// The lineage of the cluster that the backup was taken from, if that had one.
    pub fn lineage(&self) -> Option<Lineage> {
        Lineage::from_ids(&self.extension.lineage)
    }

    /// Reads the contents into memory, and verifies them.
    ///
    /// # Errors
    /// When the file is truncated or damaged, or has bytes after its end.
    pub fn contents(self) -> Result<Contents, Error> {
        self.scan(Keep::All, |_| {})
    }

    /// Verifies the file, and visits each live version.
    ///
    /// # Errors
    /// Those of [`Reader::contents`].
    pub fn scan(
        mut self,
        keep: Keep,
        mut visit: impl FnMut(&VersionRecord),
    ) -> Result<Contents, Error> {
        let pb::Header { revision, compacted, epoch, grants, lease_office, .. } = self.header;
        let scalars =
            Scalars { revision, epoch, compacted, hash: 0, grants, lease_epoch: lease_office };
        let mut contents = Contents {
            scalars,
            revocations: revocations(&self.header)?,
            lineage: self.lineage(),
            ..Contents::default()
        };

        self.walk(|item| match item {
            BackupItem::Lease(id, lease) => contents.leases.push((id, lease)),
            BackupItem::Version(version) => {
                visit(&version.1);
                if keep == Keep::All {
                    push_version(&mut contents.versions, version);
                }
            }
            BackupItem::History(history) => contents.history = Some(history),
        })?;
        contents.sort();
        Ok(contents)
    }

    /// Verifies the file like [`Reader::contents`], without keeping the contents.
    ///
    /// # Errors
    /// Those of [`Reader::contents`].
    pub fn check(mut self) -> Result<BackupSummary, Error> {
        let mut checked = BackupSummary::default();
        self.walk(|item| match item {
            BackupItem::Lease(..) => checked.leases += 1,
            BackupItem::Version(_) => checked.entries += 1,
            BackupItem::History(_) => {}
        })?;
        checked.bytes = self.offset;
        Ok(checked)
    }

    /// Reads all items, and verifies the end.
    fn walk(&mut self, mut take: impl FnMut(BackupItem)) -> Result<(), Error> {
        let mut entries = 0;
        let mut leases = 0;
        loop {
            let (at, kind, bytes) = self.read_frame()?;
            match kind {
                FrameKind::Header => return Err(Error::damaged(at, "a second header")),
                FrameKind::Leases => {
                    let frame: pb::Leases = frame::message(at, &bytes)?;
                    leases += frame.leases.len() as u64;
                    for (id, lease) in frame.leases.iter().map(lease) {
                        take(BackupItem::Lease(id, lease));
                    }
                }
                FrameKind::Entries => {
                    let frame: pb::Entries = frame::message(at, &bytes)?;
                    entries += frame.entries.len() as u64;
                    for entry in frame.entries {
                        take(BackupItem::Version(version(at, self.header.revision, entry)?));
                    }
                }
                FrameKind::Changes => {
                    // The changes are decoded only to verify them.
                    history::changes(at, self.header.revision, &bytes)?;
                    if let Some(spool) = &mut self.spool {
                        spool.push(frame::body(&bytes))?;
                    }
                }
                FrameKind::Coverage => {
                    let coverage = frame::message(at, &bytes)?;
                    if let Some(spool) = self.spool.take() {
                        take(BackupItem::History(spool.finish(coverage, self.header.revision)));
                    }
                }
                FrameKind::End => {
                    return self.check_end(at, &frame::message(at, &bytes)?, entries, leases);
                }
            }
            self.digest.update(&bytes);
        }
    }

    /// Reads the next frame: its offset, its kind, and all of its bytes.
    fn read_frame(&mut self) -> Result<(u64, FrameKind, Vec<u8>), Error> {
        let at = self.offset;
        let (kind, bytes) = frame::read(&mut self.file, at)?;
        self.offset += bytes.len() as u64;
        Ok((at, kind, bytes))
    }

    fn check_end(
        &mut self,
        at: u64,
        end: &pb::End,
        entries: u64,
        leases: u64,
    ) -> Result<(), Error> {
        if (end.entries, end.leases) != (entries, leases) {
            return Err(Error::damaged(at, "its contents do not match its recorded counts"));
        }
        if end.sha256 != self.digest.clone().finish().as_ref() {
            return Err(Error::damaged(at, "the checksum of the file is wrong"));
        }
        match self.file.read(&mut [0]) {
            Ok(0) => Ok(()),
            Ok(_) => Err(Error::damaged(self.offset, "something follows its end")),
            Err(error) => Err(error.into()),
        }
    }
}

/// The revocations in the header of a backup or a segment.
///
/// # Errors
/// When one of them is invalid.
pub fn revocations(header: &pb::Header) -> Result<Vec<Revocation>, Error> {
    let all: Option<_> = header.revocations.iter().map(revocation).collect();
    all.ok_or_else(|| {
        Error::damaged(MAGIC.len() as u64, "a revocation in its header cannot be read")
    })
}

fn revocation(message: &pb::Revocation) -> Option<Revocation> {
    let revocation =
        Revocation::new(RevocationKind::parse(&message.kind)?, &message.name, message.at_us);
    Some(Revocation { kept_key: message.kept_key[..].try_into().ok()?, ..revocation })
}
