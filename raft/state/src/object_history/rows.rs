//! The format of the history: rows of one ordered table. Numbers in keys are big-endian.
//!
//! | key | value |
//! | --- | --- |
//! | `c` revision | the [`Change`], then what it [`Replaced`] |
//! | `k` key 0 revision | empty; for the changes at which a [chain](super::chain) can begin |
//! | `n` namespace 0 revision | earlier revisions of the namespace, since its row before |
//! | `t` 0 revision | a [step back in time](super::clock_steps); 0.3.0 neither writes nor reads these |
//! | `i` | the revision up to which the rows `n` are written; if absent, all of them are written |
//! | `p`, `s` | [`Progress`], [`Coverage`] |
//!
//! Rows of changes up to the floor may or may not exist.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::clock_steps::ClockStep;
use super::{Change, Coverage, HistoryDelta, Operation, Progress, Replaced, has_heartbeats};
use crate::Revision;
use crate::version_record::{RevisionKey, VersionRecord};

pub(super) const CHANGES: u8 = b'c';
pub(super) const BY_KEY: u8 = b'k';
pub(super) const BY_NAMESPACE: u8 = b'n';
const CLOCK_STEPS: u8 = b't';
const INDEXED: &[u8] = b"i";
/// The key of the [`Progress`].
pub const PROGRESS_KEY: &[u8] = b"p";
/// The key of the [`Coverage`].
pub const COVERAGE_KEY: &[u8] = b"s";

/// The first byte of encoded values.
const VERSION: u8 = 1;

/// The buffer in which the rows of a log entry are encoded, one after another: most objects fit.
const ROW_BYTES: usize = 4096;

/// The history cannot be read: the disk has failed, or a row is damaged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the history cannot be read: {0}")]
pub struct Unreadable(pub String);

/// Key and value.
pub type Row<'a> = (&'a [u8], &'a [u8]);

/// The rows as they were at one instant.
pub trait Rows {
    /// The first row whose key is not below `from`. One with another first byte may be missed. May
    /// block.
    ///
    /// # Errors
    /// When the disk fails.
    fn seek(&mut self, from: &[u8]) -> Result<Option<Row<'_>>, Unreadable>;
}

/// Rows of which none can be read.
impl Rows for Unreadable {
    fn seek(&mut self, _: &[u8]) -> Result<Option<Row<'_>>, Unreadable> {
        Err(self.clone())
    }
}

/// The table of a member.
pub trait HistoryTable: Send + Sync + 'static {
    /// Calls `read` once, with rows that are at least as new as every snapshot taken before.
    fn read(&self, read: &mut dyn FnMut(&mut dyn Rows));
}

/// The key of the row with a [`Change`].
pub fn change_key(revision: Revision) -> [u8; 9] {
    let mut key = [CHANGES; 9];
    key[1..].copy_from_slice(&revision.to_be_bytes());
    key
}

/// Whether a key is a [`change_key`].
pub fn is_change_key(key: &[u8]) -> bool {
    key.len() == 9 && key[0] == CHANGES
}

/// The revision of the change that a row belongs to; `None` for other keys.
pub fn revision_of_row(key: &[u8]) -> Option<Revision> {
    match key.split_last_chunk()? {
        ([CHANGES] | [BY_KEY | BY_NAMESPACE | CLOCK_STEPS, .., 0], revision) => {
            Some(Revision::from_be_bytes(*revision))
        }
        _ => None,
    }
}

/// The floor in the value of [`COVERAGE_KEY`].
///
/// # Errors
/// When it is damaged.
pub fn floor_in(value: &[u8]) -> Result<Revision, Unreadable> {
    Ok(decode::<Coverage>(value)?.floor)
}

/// The change in the value of a [`change_key`].
///
/// # Errors
/// When it is damaged.
pub fn change_in(value: &[u8]) -> Result<(Change, Replaced), Unreadable> {
    decode(value)
}

/// The values of [`COVERAGE_KEY`] and [`PROGRESS_KEY`], as a change of an empty history.
///
/// # Errors
/// When one is damaged.
pub fn marks_in(
    coverage: Option<&[u8]>,
    progress: Option<&[u8]>,
) -> Result<HistoryDelta, Unreadable> {
    let coverage = coverage.map(decode).transpose()?;
    let progress = progress.map(decode).transpose()?;
    Ok(HistoryDelta { coverage, progress, ..HistoryDelta::default() })
}

/// The key of an index row. Each byte of the name, which is UTF-8, is raised by one. So no byte
/// equals the terminating 0, and names keep their order.
pub(super) fn index_key(index: u8, name: &[u8], revision: Revision) -> Vec<u8> {
    let mut key = Vec::with_capacity(name.len() + 10);
    index_key_in(&mut key, index, name, revision);
    key
}

fn index_key_in<'a>(key: &'a mut Vec<u8>, index: u8, name: &[u8], revision: Revision) -> &'a [u8] {
    key.clear();
    key.push(index);
    key.extend(name.iter().map(|byte| byte.saturating_add(1)));
    key.push(0);
    key.extend_from_slice(&revision.to_be_bytes());
    key
}

/// The name in the key of a row of this index.
pub(super) fn indexed_name(index: u8, key: &[u8]) -> Option<Vec<u8>> {
    let (name, _) = key.strip_prefix(&[index])?.split_last_chunk::<9>()?;
    Some(name.iter().map(|byte| byte.wrapping_sub(1)).collect())
}

/// The first row from `from` on whose key differs from it in the revision alone: that revision, and
/// the value.
pub(super) fn seek_revision<'a>(
    rows: &'a mut dyn Rows,
    from: &[u8],
) -> Result<Option<(Revision, &'a [u8])>, Unreadable> {
    Ok(rows.seek(from)?.and_then(|(key, value)| {
        let (head, revision) = key.split_last_chunk()?;
        (key.len() == from.len() && from.starts_with(head))
            .then_some((Revision::from_be_bytes(*revision), value))
    }))
}

/// The value of the change at a revision that has one.
pub(super) fn row_of(rows: &mut dyn Rows, revision: Revision) -> Result<&[u8], Unreadable> {
    let row = seek_revision(rows, &change_key(revision))?.filter(|(found, _)| *found == revision);
    row.map(|(_, value)| value)
        .ok_or_else(|| Unreadable(format!("the change at revision {revision} is missing")))
}

/// The first change from a revision on.
pub(super) fn change_from(
    rows: &mut dyn Rows,
    first: Revision,
) -> Result<Option<Change>, Unreadable> {
    seek_revision(rows, &change_key(first))?.map(|(_, value)| decode(value)).transpose()
}

/// The first step above a revision that goes back across a time.
pub(super) fn next_step_across(
    rows: &mut dyn Rows,
    mut after: Revision,
    time_ms: i64,
) -> Result<Option<ClockStep>, Unreadable> {
    while let Some((revision, value)) =
        seek_revision(rows, &index_key(CLOCK_STEPS, b"", after + 1))?
    {
        let step: ClockStep = decode(value)?;
        if (step.to_ms..step.from_ms).contains(&time_ms) {
            return Ok(Some(step));
        }
        after = revision;
    }
    Ok(None)
}

/// The first revision that the index by namespace may lack.
pub(super) fn first_unindexed(rows: &mut dyn Rows) -> Result<Revision, Unreadable> {
    let indexed: Option<Revision> = read_or_default(rows, INDEXED)?;
    Ok(indexed.map_or(Revision::MAX, |indexed| indexed.saturating_add(1)))
}

fn encode<'a, T: Serialize>(bytes: &'a mut Vec<u8>, value: &T) -> &'a [u8] {
    bytes.clear();
    bytes.push(VERSION);
    bincode::serde::encode_into_std_write(value, bytes, bincode::config::standard())
        .expect("our types encode, and memory takes any write");
    bytes
}

/// Decodes a value, or its first part.
pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Unreadable> {
    let body = bytes
        .strip_prefix(&[VERSION])
        .ok_or_else(|| Unreadable("a row has another version".to_owned()))?;
    let decoded = bincode::serde::decode_from_slice(body, bincode::config::standard());
    decoded.map(|(value, _)| value).map_err(|error| Unreadable(error.to_string()))
}

fn read_or_default<T: DeserializeOwned + Default>(
    rows: &mut dyn Rows,
    key: &[u8],
) -> Result<T, Unreadable> {
    match rows.seek(key)? {
        Some((found, value)) if found == key => decode(value),
        _ => Ok(T::default()),
    }
}

pub(super) fn marks(rows: &mut dyn Rows) -> Result<(Coverage, Progress), Unreadable> {
    Ok((read_or_default(rows, COVERAGE_KEY)?, read_or_default(rows, PROGRESS_KEY)?))
}

impl HistoryDelta {
    /// Hands the rows to `write`, in order. `stored` finds the stored form of an encrypted version.
    ///
    /// # Errors
    /// Those of `stored`.
    pub fn write_rows<E>(
        &self,
        mut stored: impl FnMut(RevisionKey) -> Result<VersionRecord, E>,
        mut write: impl FnMut(&[u8], Option<&[u8]>),
    ) -> Result<(), E> {
        let buffer = &mut Vec::with_capacity(ROW_BYTES);
        for (change, replaced) in &self.changes {
            // A replaced version that is missing here is an encrypted one.
            let sealed = match change.previous {
                Some(at) if *replaced == Replaced::Nothing => Some(Replaced::Whole(stored(at)?)),
                _ => None,
            };
            write_change(change, sealed.as_ref().unwrap_or(replaced), buffer, &mut write);
        }

        for (key, revisions) in &self.purged {
            for revision in revisions {
                write(&change_key(*revision), None);
                write(index_key_in(buffer, BY_KEY, key, *revision), None);
            }
            let Some(&revision) = revisions.last() else { continue };
            let marker = Change {
                revision,
                time_ms: 0,
                bytes_before: 0,
                key: key.clone(),
                operation: Operation::Purged,
                user: String::new(),
                client: String::new(),
                previous: None,
            };
            write_change(&marker, &Replaced::Nothing, buffer, &mut write);
        }

        for (namespace, last, earlier) in self.by_namespace.rows() {
            write(index_key_in(buffer, BY_NAMESPACE, namespace, last), Some(earlier));
        }
        for step in &self.clock_steps {
            write(&index_key(CLOCK_STEPS, b"", step.revision), Some(encode(buffer, step)));
        }

        if self.indexed.is_some() {
            write(INDEXED, Some(encode(buffer, &self.indexed)));
        }
        if let Some(coverage) = &self.coverage {
            write(COVERAGE_KEY, Some(encode(buffer, coverage)));
        }
        if let Some(progress) = &self.progress {
            write(PROGRESS_KEY, Some(encode(buffer, progress)));
        }
        Ok(())
    }
}

fn write_change(
    change: &Change,
    replaced: &Replaced,
    buffer: &mut Vec<u8>,
    write: &mut impl FnMut(&[u8], Option<&[u8]>),
) {
    write(&change_key(change.revision), Some(encode(buffer, &(change, replaced))));
    if matches!(replaced, Replaced::Whole(_))
        || change.operation == Operation::Purged
        || has_heartbeats(&change.key)
    {
        write(index_key_in(buffer, BY_KEY, &change.key, change.revision), Some(&[]));
    }
}
