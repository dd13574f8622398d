//! The numbers of keys that recent reads of old revisions had after their limit. Each page of a
//! range says how many keys are left, and would otherwise visit all of them.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use crate::{KeyRange, RangeEnd, Revision};

/// The number of clients that can page at once, each with the count of its last page.
const COUNTS_MAX: usize = 64;
/// Ranges with longer keys are not kept, so that all take less than a megabyte.
const KEY_BYTES_MAX: usize = 4 << 10;

struct PastCount {
    revision: Revision,
    keys: KeyRange,
    count: usize,
}

#[derive(Default)]
pub(super) struct PastCounts(Mutex<VecDeque<PastCount>>);

impl PastCounts {
    fn lock(&self) -> MutexGuard<'_, VecDeque<PastCount>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A key from the start of `keys` up to `last`, and the number of keys that the range had from
    /// there on.
    pub(super) fn find(
        &self,
        revision: Revision,
        keys: &KeyRange,
        last: &Bytes,
    ) -> Option<(Bytes, usize)> {
        let is_rest = |known: &&PastCount| {
            known.revision == revision
                && known.keys.end == keys.end
                && (&keys.start..=last).contains(&&known.keys.start)
        };
        self.lock().iter().rfind(is_rest).map(|known| (known.keys.start.clone(), known.count))
    }

    /// Records the number of keys that a range had from `start` on.
    pub(super) fn insert(&self, revision: Revision, start: Bytes, end: &RangeEnd, count: usize) {
        let end = match end {
            RangeEnd::Before(key) if key.len() > KEY_BYTES_MAX => return,
            // The original may hold on to its whole request.
            RangeEnd::Before(key) => RangeEnd::Before(Bytes::copy_from_slice(key)),
            other => other.clone(),
        };
        if start.len() > KEY_BYTES_MAX {
            return;
        }

        let mut counts = self.lock();
        if counts.len() == COUNTS_MAX {
            counts.pop_front();
        }
        counts.push_back(PastCount { revision, keys: KeyRange { start, end }, count });
    }

    pub(super) fn clear(&self) {
        self.lock().clear();
    }
}
