//! The format of the log's database: its keys, and records with checksums and contiguous indexes.

use rocksdb::DB;

use crate::database::uncached_reads;
use crate::{Error, codec};

/// First byte of the keys of log entries.
const ENTRIES: u8 = b'e';
pub(crate) const VOTE: &[u8] = b"m/vote";
pub(crate) const COMMITTED: &[u8] = b"m/committed";
pub(crate) const PURGED: &[u8] = b"m/purged";
pub(crate) const FORMAT: &[u8] = b"m/format";
/// The number of the last write. The tail marker is compared with it to detect a lost write.
pub(crate) const WRITES: &[u8] = b"m/writes";
/// All keys except those of log entries.
pub(crate) const MARKS: [&[u8]; 5] = [VOTE, COMMITTED, PURGED, FORMAT, WRITES];

/// The key of the entry at an index.
pub(crate) fn key(index: u64) -> [u8; 9] {
    let mut key = [ENTRIES; 9];
    key[1..].copy_from_slice(&index.to_be_bytes());
    key
}

/// The index in the key of an entry; `None` for other keys.
pub(crate) fn index_of(key: &[u8]) -> Option<u64> {
    codec::number(key.strip_prefix(&[ENTRIES])?)
}

/// Index and opaque id of the last purged record.
pub(crate) fn purge_mark(db: &DB) -> Result<Option<(u64, Vec<u8>)>, Error> {
    let Some(stored) = db.get(PURGED)? else { return Ok(None) };
    codec::decode_with_checksum("the purge mark", 0, &stored).map(Some)
}

/// Index of the last purged record; 0 before the first purge.
pub(crate) fn purged_up_to(db: &DB) -> Result<u64, Error> {
    Ok(purge_mark(db)?.map_or(0, |(index, _)| index))
}

/// Checks the live records, and visits each with its index, as it is stored. It starts behind the
/// purged ones, whose remains are not read. Returns the first and last index.
pub(crate) fn check_records(
    db: &DB,
    purged: u64,
    mut visit: impl FnMut(u64, &[u8]) -> Result<(), Error>,
) -> Result<Option<(u64, u64)>, Error> {
    let mut range: Option<(u64, u64)> = None;
    let mut rows = db.raw_iterator_opt(uncached_reads());
    rows.seek(key(purged + 1));
    while let Some((index, stored)) =
        rows.item().and_then(|(found, stored)| Some((index_of(found)?, stored)))
    {
        check_record(index, stored, range.map(|(_, last)| last + 1))?;
        visit(index, stored)?;
        range = Some((range.map_or(index, |(first, _)| first), index));
        rows.next();
    }
    rows.status()?;
    Ok(range)
}

/// Checks a record, and its index if one is expected.
pub(crate) fn check_record(index: u64, stored: &[u8], expected: Option<u64>) -> Result<(), Error> {
    codec::verify_checksum("a record of the log", index, stored)?;
    match expected {
        Some(expected) if expected != index => {
            Err(Error::Damaged { what: "the log", detail: format!("record {expected} is missing") })
        }
        _ => Ok(()),
    }
}

/// The number of the last write.
pub(crate) fn last_write(db: &DB) -> Result<u64, Error> {
    let Some(stored) = db.get(WRITES)? else { return Ok(0) };
    let bytes = codec::verify_checksum("the count of writes", 0, &stored)?;
    let damaged =
        |_| Error::Damaged { what: "the count of writes", detail: "it is not a number".to_owned() };
    bytes.try_into().map(u64::from_le_bytes).map_err(damaged)
}
