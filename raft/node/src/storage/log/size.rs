//! The size of the log in bytes, by index.

use std::collections::VecDeque;

use parking_lot::Mutex;

/// The bytes of the log up to each append. The log updates it, and `maintenance/snapshot_policy.rs`
/// reads it.
#[derive(Debug, Default)]
pub(crate) struct LogSize {
    sizes: Mutex<AppendSizes>,
}

#[derive(Debug, Default)]
struct AppendSizes {
    /// For each append its last index, and the bytes of everything up to it. Ascending in both.
    appends: VecDeque<(u64, u64)>,
    /// Bytes up to what was purged.
    purged: u64,
}

impl AppendSizes {
    fn bytes_until(&self, index: Option<u64>) -> u64 {
        let Some(index) = index else { return self.purged };
        let end = self.appends.partition_point(|(last, _)| *last <= index);
        self.append_before(end).map_or(self.purged, |(_, bytes)| bytes)
    }

    fn append_before(&self, position: usize) -> Option<(u64, u64)> {
        self.appends.get(position.checked_sub(1)?).copied()
    }

    fn total(&self) -> u64 {
        self.appends.back().map_or(self.purged, |(_, bytes)| *bytes)
    }
}

impl LogSize {
    /// Counts an append that ends at `last`.
    pub(crate) fn add(&self, last: u64, bytes: u64) {
        let mut sizes = self.sizes.lock();
        let total = sizes.total() + bytes;
        sizes.appends.push_back((last, total));
    }

    /// Forgets the appends after `last`.
    pub(crate) fn truncate(&self, last: Option<u64>) {
        let mut sizes = self.sizes.lock();
        while sizes.appends.back().is_some_and(|(index, _)| Some(*index) > last) {
            sizes.appends.pop_back();
        }
    }

    /// Forgets the appends up to `upto`.
    pub(crate) fn purge(&self, upto: u64) {
        let mut sizes = self.sizes.lock();
        while let Some((last, bytes)) = sizes.appends.front().copied()
            && last <= upto
        {
            sizes.purged = bytes;
            sizes.appends.pop_front();
        }
    }

    /// The bytes after an index, or of the whole log.
    pub(crate) fn bytes_after(&self, index: Option<u64>) -> u64 {
        let sizes = self.sizes.lock();
        sizes.total() - sizes.bytes_until(index)
    }

    /// The bytes after one index, up to another.
    pub(crate) fn bytes_between(&self, after: Option<u64>, last: Option<u64>) -> u64 {
        let sizes = self.sizes.lock();
        sizes.bytes_until(last).saturating_sub(sizes.bytes_until(after))
    }

    /// The highest index up to which the log can be purged so that at least `bytes` remain between
    /// it and `below`.
    pub(crate) fn purgeable(&self, below: Option<u64>, bytes: u64) -> Option<u64> {
        let sizes = self.sizes.lock();
        let limit = sizes.bytes_until(below).checked_sub(bytes)?;
        let end = sizes.appends.partition_point(|(_, upto)| *upto <= limit);
        sizes.append_before(end).map(|(last, _)| last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_counted_between_appends() {
        let size = LogSize::default();
        for last in [10, 20, 30, 40] {
            size.add(last, 100);
        }
        assert_eq!(size.bytes_after(None), 400);
        assert_eq!(size.bytes_after(Some(20)), 200);
        assert_eq!(size.bytes_after(Some(25)), 200);
        assert_eq!(size.bytes_after(Some(99)), 0);
        assert_eq!(size.purgeable(Some(40), 150), Some(20));
        assert_eq!(size.purgeable(Some(30), 100), Some(20));
        assert_eq!(size.purgeable(Some(30), 400), None);
        assert_eq!(size.purgeable(None, 0), None);
        size.purge(20);
        assert_eq!(size.bytes_after(None), 200);
        assert_eq!(size.purgeable(Some(40), 150), None);
        size.truncate(Some(30));
        assert_eq!(size.bytes_after(None), 100);
        size.add(35, 50);
        assert_eq!(size.bytes_after(Some(30)), 50);
    }
}
