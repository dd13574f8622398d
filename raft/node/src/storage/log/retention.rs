//! Log retention: while a member is being sent a snapshot, the entries after that snapshot are not
//! purged.
//!
//! Where the log grows faster than a snapshot travels, those entries would otherwise be purged
//! before the snapshot arrives, and the member would need another snapshot, again and again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

/// How long a member that has its snapshot may take to get the first entries after it.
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
    /// Keeps the entries a little longer.
    pub(crate) fn drop_later(self) {
        tokio::spawn(async move {
            tokio::time::sleep(GRACE).await;
            drop(self);
        });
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
    use super::*;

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
