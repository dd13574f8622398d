//! Key ranges, with the meaning that etcd's requests give them.

use std::ops::Bound;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The key that no client can name, because etcd's API refuses the empty key. The users and roles
/// of etcd's API are stored under it.
pub const RESERVED_KEY: &[u8] = b"";

/// A range of keys: one key, or an interval.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyRange {
    /// The first key.
    pub start: Bytes,
    pub end: RangeEnd,
}

/// The end of a [`KeyRange`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RangeEnd {
    /// The range holds the start key only.
    Same,
    /// Up to this key, exclusive.
    Before(Bytes),
    /// Up to the last key there is.
    Last,
}

impl KeyRange {
    pub const ALL: Self = Self { start: Bytes::new(), end: RangeEnd::Last };

    pub fn one(key: Bytes) -> Self {
        Self { start: key, end: RangeEnd::Same }
    }

    /// All keys that start with a prefix.
    pub fn prefix(prefix: Bytes) -> Self {
        let end = match prefix.iter().rposition(|byte| *byte != u8::MAX) {
            None => RangeEnd::Last,
            Some(last) => {
                let mut end = prefix[..=last].to_vec();
                end[last] += 1;
                RangeEnd::Before(end.into())
            }
        };
        Self { start: prefix, end }
    }

    /// The range of an etcd request: without a `range_end` the key alone, with a zero byte all keys
    /// from this one on.
    pub fn etcd(key: Bytes, range_end: Bytes) -> Self {
        let end = match &range_end[..] {
            [] => RangeEnd::Same,
            [0] => RangeEnd::Last,
            _ => RangeEnd::Before(range_end),
        };
        // A single zero byte as the start means the lowest key; no key is empty.
        Self { start: key, end }
    }

    /// Whether the range is a single key.
    pub fn is_single(&self) -> bool {
        self.end == RangeEnd::Same
    }

    /// Whether no key can lie in the range.
    pub fn is_empty(&self) -> bool {
        matches!(&self.end, RangeEnd::Before(end) if *end <= self.start)
    }

    /// Whether a key lies in the range.
    pub fn contains(&self, key: &[u8]) -> bool {
        key >= &self.start[..] && self.begins_before_end(key)
    }

    /// Whether two ranges have a key in common.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.begins_before_end(&other.start) && other.begins_before_end(&self.start)
    }

    /// Whether some ranges, which are sorted by their start, together have all keys of this one.
    pub fn is_covered_by(&self, sorted: &[Self]) -> bool {
        let wanted = self.exclusive_end();
        let mut reached = self.start.clone();
        for range in sorted {
            if range.start > reached {
                return false;
            }
            match range.exclusive_end() {
                None => return true,
                Some(end) => reached = reached.max(end),
            }
            if wanted.as_ref().is_some_and(|wanted| reached >= *wanted) {
                return true;
            }
        }
        false
    }

    /// The first key after the range; `None` when it includes all later keys.
    pub fn exclusive_end(&self) -> Option<Bytes> {
        match &self.end {
            RangeEnd::Same => Some([&self.start[..], &[0]].concat().into()),
            RangeEnd::Before(end) => Some(end.clone()),
            RangeEnd::Last => None,
        }
    }

    fn begins_before_end(&self, key: &[u8]) -> bool {
        match &self.end {
            RangeEnd::Same => key <= &self.start[..],
            RangeEnd::Before(end) => key < &end[..],
            RangeEnd::Last => true,
        }
    }

    /// The end as an upper bound for ordered maps.
    pub(crate) fn upper(&self) -> Bound<&[u8]> {
        match &self.end {
            RangeEnd::Same => Bound::Included(&self.start),
            RangeEnd::Before(end) => Bound::Excluded(end),
            RangeEnd::Last => Bound::Unbounded,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(key: &'static str, end: &'static str) -> KeyRange {
        KeyRange::etcd(Bytes::from_static(key.as_bytes()), Bytes::from_static(end.as_bytes()))
    }

    #[test]
    fn ranges_hold_the_keys_that_etcd_gives_them() {
        let check = |range: &KeyRange, key: &str, expected: bool| {
            assert_eq!(range.contains(key.as_bytes()), expected, "{range:?} {key}");
        };
        check(&range("b", ""), "b", true);
        check(&range("b", ""), "ba", false);
        check(&range("b", "d"), "b", true);
        check(&range("b", "d"), "cz", true);
        check(&range("b", "d"), "d", false);
        check(&range("b", "\0"), "zzz", true);
        check(&range("b", "\0"), "a", false);
        check(&KeyRange::prefix(Bytes::from_static(b"ab")), "abz", true);
        check(&KeyRange::prefix(Bytes::from_static(b"ab")), "ac", false);
        check(&KeyRange::prefix(Bytes::new()), "anything", true);
        assert_eq!(
            KeyRange::prefix(Bytes::from_static(&[1, 255])).end,
            RangeEnd::Before(Bytes::from_static(&[2]))
        );
    }

    #[test]
    fn ranges_overlap_when_they_share_a_key() {
        let check = |a: &KeyRange, b: &KeyRange, expected: bool| {
            assert_eq!((a.overlaps(b), b.overlaps(a)), (expected, expected), "{a:?} {b:?}");
        };
        check(&range("a", "c"), &range("b", ""), true);
        check(&range("a", "c"), &range("c", ""), false);
        check(&range("a", "c"), &range("b", "d"), true);
        check(&range("a", "b"), &range("b", "d"), false);
        check(&range("a", "\0"), &range("b", "d"), true);
        check(&range("a", ""), &range("a", ""), true);
        check(&range("a", ""), &range("b", ""), false);
    }

    #[test]
    fn adjacent_ranges_cover_a_range() {
        let check = |ranges: &[(&'static str, &'static str)], key, end, expected: bool| {
            let ranges = Vec::from_iter(ranges.iter().map(|(key, end)| range(key, end)));
            assert_eq!(range(key, end).is_covered_by(&ranges), expected, "{key} {end}");
        };
        check(&[("a", "")], "a", "", true);
        check(&[("a", "")], "aa", "", false);
        check(&[("a", "")], "a", "b", false);
        check(&[("b", "d")], "b", "d", true);
        check(&[("b", "d")], "c", "", true);
        check(&[("b", "d")], "a", "c", false);
        check(&[("b", "d")], "d", "", false);
        check(&[("b", "d"), ("d", "f")], "c", "e", true);
        check(&[("b", "c"), ("d", "f")], "b", "e", false);
        check(&[("a", "z"), ("b", "c")], "c", "y", true);
        check(&[("b", "\0")], "c", "\0", true);
        check(&[("b", "z")], "c", "\0", false);
        check(&[], "a", "", false);
    }
}
