//! Log retention: while a member is being sent a snapshot, and while it then catches up, the entries
//! that it needs are not purged.
//!
//! Where the log grows faster than a snapshot travels, those entries would otherwise be purged
//! before the snapshot arrives, and the member would need another snapshot, again and again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

/// How long a member that has its snapshot may go without storing an entry. The leader learns of
/// that at least once a second.
const GRACE: Duration = Duration::from_secs(2);

/// The indexes after which entries are kept. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct LogRetention {
    /// For each index, how many members need the entries after it.
    holders: Arc<Mutex<BTreeMap<u64, usize>>>,
}

/// Keeps entries until it is dropped.
pub(crate) struct RetentionGuard {
    retention: LogRetention,
    index: u64,
}

impl LogRetention {
    /// Keeps the entries after an index.
    pub(crate) fn keep_after(&self, index: u64) -> RetentionGuard {
        *self.holders.lock().entry(index).or_default() += 1;
        RetentionGuard { retention: self.clone(), index }
    }

    /// The index after which all entries must be kept.
    pub(crate) fn lowest(&self) -> Option<u64> {
        self.holders.lock().first_key_value().map(|(index, _)| *index)
    }
}

impl RetentionGuard {
    /// Keeps the entries after the last one that the member has stored, for as long as that rises.
    pub(crate) async fn follow(mut self, last_stored: impl Fn() -> u64) {
        loop {
            tokio::time::sleep(GRACE).await;
            let index = last_stored();
            if index <= self.index {
                return;
            }
            self = self.retention.keep_after(index);
        }
    }
}

impl Drop for RetentionGuard {
    fn drop(&mut self) {
        let mut holders = self.retention.holders.lock();
        if let Some(count) = holders.get_mut(&self.index) {
            *count -= 1;
            if *count == 0 {
                holders.remove(&self.index);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn entries_are_kept_while_the_member_catches_up() {
        let retention = LogRetention::default();
        let stored = Arc::new(AtomicU64::new(4));
        let seen = stored.clone();
        tokio::spawn(retention.keep_after(4).follow(move || seen.load(Ordering::Relaxed)));
        tokio::time::sleep(GRACE / 2).await;
        for (index, kept) in [(10, Some(10)), (11, Some(11)), (11, None)] {
            stored.store(index, Ordering::Relaxed);
            tokio::time::sleep(GRACE).await;
            assert_eq!(retention.lowest(), kept);
        }
    }

    #[test]
    fn the_lowest_index_counts_until_all_its_guards_are_dropped() {
        let retention = LogRetention::default();
        assert_eq!(retention.lowest(), None);
        let (a, b, c) = (retention.keep_after(9), retention.keep_after(4), retention.keep_after(4));
        assert_eq!(retention.lowest(), Some(4));
        drop(b);
        assert_eq!(retention.lowest(), Some(4), "another member needs it");
        drop(c);
        assert_eq!(retention.lowest(), Some(9));
        drop(a);
        assert_eq!(retention.lowest(), None);
    }
}
