//! Hash history: the hashes of the state at recent log indexes, so that members can compare theirs
//! at the same index.

use std::collections::VecDeque;

use parking_lot::Mutex;

/// Far more entries than are applied between two consistency checks.
const HASHES_MAX: usize = 16_384;

/// Hashes by log index, ascending.
#[derive(Debug, Default)]
pub(crate) struct HashHistory {
    hashes: Mutex<VecDeque<(u64, u128)>>,
}

impl HashHistory {
    /// Adds the hash of the state after the entry at `index`.
    pub(crate) fn push(&self, index: u64, hash: u128) {
        let mut hashes = self.hashes.lock();
        if hashes.len() >= HASHES_MAX {
            hashes.pop_front();
        }
        hashes.push_back((index, hash));
    }

    /// Starts over with the hash of a state that replaced the earlier one.
    pub(crate) fn reset(&self, index: u64, hash: u128) {
        let mut hashes = self.hashes.lock();
        hashes.clear();
        hashes.push_back((index, hash));
    }

    /// The newest index and its hash.
    pub(crate) fn latest(&self) -> Option<(u64, u128)> {
        self.hashes.lock().back().copied()
    }

    /// The hash at an index; `None` when that is not applied yet, or no longer kept.
    pub(crate) fn at(&self, index: u64) -> Option<u128> {
        let hashes = self.hashes.lock();
        let found = hashes.binary_search_by_key(&index, |(index, _)| *index).ok()?;
        hashes.get(found).map(|(_, hash)| *hash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_found_by_index_until_a_reset() {
        let history = HashHistory::default();
        assert_eq!((history.latest(), history.at(3)), (None, None));
        for index in [3, 4, 7] {
            history.push(index, u128::from(index) * 10);
        }
        assert_eq!(
            (history.latest(), history.at(4), history.at(5)),
            (Some((7, 70)), Some(40), None)
        );
        history.reset(9, 1);
        assert_eq!((history.at(7), history.at(9)), (None, Some(1)));
    }
}
