//! etcd snapshots, as `etcdctl snapshot save` writes them and `etcdutl snapshot restore` reads
//! them: a bbolt file followed by its SHA-256. Also the database and the log in the data directory
//! of a stopped etcd.

mod backend;
mod export;
mod import;
mod live_keys;
mod sealed;
mod users;
pub mod wal;

pub use crate::bbolt::read::ReadAt;
pub use backend::Backend;
pub use export::Export;
pub use import::{import, is_snapshot, scan};
pub use live_keys::LiveKeys;

/// Names of buckets, as in etcd 3.6.
mod bucket {
    pub(super) const KEY: &[u8] = b"key";
    pub(super) const LEASE: &[u8] = b"lease";
    pub(super) const META: &[u8] = b"meta";
}

/// Key in the bucket `meta` with the revision up to which compaction is complete.
const FINISHED_COMPACT: &[u8] = b"finishedCompactRev";
/// Key in the bucket `meta` with the revision of the last requested compaction.
const SCHEDULED_COMPACT: &[u8] = b"scheduledCompactRev";

/// etcd's storage key of a revision: main, `_`, sub.
fn revision_key(main: u64, sub: u64) -> [u8; 17] {
    let mut key = [b'_'; 17];
    key[..8].copy_from_slice(&main.to_be_bytes());
    key[9..].copy_from_slice(&sub.to_be_bytes());
    key
}

/// Parses a storage key: main, sub, and whether it is a tombstone.
fn parse_revision(key: &[u8]) -> Option<(u64, u64, bool)> {
    let number = |at: usize| key.get(at..at + 8)?.try_into().ok().map(u64::from_be_bytes);
    let deleted = match key {
        [.., b't'] if key.len() == 18 => true,
        _ if key.len() == 17 => false,
        _ => return None,
    };
    (key[8] == b'_').then_some((number(0)?, number(9)?, deleted))
}

/// A stored lease (`leasepb.Lease`).
#[derive(Clone, PartialEq, prost::Message)]
struct StoredLease {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    ttl_s: i64,
    #[prost(int64, tag = "3")]
    remaining_s: i64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revision_keys_are_those_of_etcd() {
        let key = revision_key(258, 3);
        assert_eq!(key, *b"\0\0\0\0\0\0\x01\x02_\0\0\0\0\0\0\0\x03");
        assert_eq!(parse_revision(&key), Some((258, 3, false)));
        assert_eq!(parse_revision(&[&key[..], b"t"].concat()), Some((258, 3, true)));
        for bad in [&b""[..], &key[..16], &[&key[..], b"x"].concat(), &[0; 17]] {
            assert_eq!(parse_revision(bad), None, "{bad:?}");
        }
    }
}
