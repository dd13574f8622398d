//! Pages of stored changes, for watches and reads that are behind the watch cache.

use raft_state::RevisionKey;
use raft_state::event::CHANGE_OVERHEAD_BYTES;
use raft_state::history::{ChangePage, StoredChange};
use rocksdb::{DB, Direction, IteratorMode};

use crate::Error;
use crate::state_format::{
    VERSIONS, family, parse_version_key, read_applied_mark, read_record, version_key,
};

/// A page ends with the revision that reaches this size, because each watch that is behind reads
/// its own page. A revision that is larger by itself is split.
const PAGE_BYTES_MAX: usize = 1 << 20;

/// Reads about `max` changes from `first` on, each with the version that it superseded.
pub(crate) fn read_page(db: &DB, first: RevisionKey, max: usize) -> Result<ChangePage, Error> {
    let versions = family(db, VERSIONS);
    // Later revisions may be incomplete.
    let applied = read_applied_mark(db)?.scalars.revision;

    let mut page: Vec<StoredChange> = Vec::new();
    let mut bytes = 0;
    // The length and the size of the page before its last revision.
    let mut whole_len = 0;
    let mut whole_bytes = 0;
    // Its length at the last end of a transaction. A full page ends there, if there is one.
    let mut transactions_len = None;
    for item in
        db.iterator_cf(versions, IteratorMode::From(&version_key(first), Direction::Forward))
    {
        let (key, stored) = item?;
        let Some(at) = parse_version_key(&key) else { break };

        let begins_revision = page.last().is_some_and(|last| at.revision > last.at.revision);
        if begins_revision {
            if page.last().is_some_and(|last| last.at.ends_transaction()) {
                transactions_len = Some(page.len());
            }
            // The last part of a split revision has its page to itself.
            if page.len() >= max || bytes >= PAGE_BYTES_MAX || first.sub > 0 {
                page.truncate(transactions_len.unwrap_or(page.len()));
                break;
            }
            whole_len = page.len();
            whole_bytes = bytes;
        } else if bytes - whole_bytes >= PAGE_BYTES_MAX {
            // This revision is too large for a page. It is split only if the page has no other.
            if whole_len == 0 {
                return Ok(ChangePage { changes: page, rest: Some(at) });
            }
            page.truncate(whole_len);
            break;
        }

        let record = read_record(at, &stored)?;
        if at.revision > applied {
            break;
        }
        let previous = match record.previous {
            None => None,
            Some(previous_at) => {
                let stored = db.get_cf(versions, version_key(previous_at))?;
                bytes += stored.as_ref().map_or(0, Vec::len);
                stored.map(|stored| read_record(previous_at, &stored)).transpose()?
            }
        };
        bytes += stored.len() + CHANGE_OVERHEAD_BYTES;
        page.push(StoredChange { at, record, previous });
    }
    Ok(ChangePage { changes: page, rest: None })
}
