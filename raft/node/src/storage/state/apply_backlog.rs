//! Backpressure from apply: openraft reads all committed entries into memory at once, so the log
//! must not run far ahead of the state.

use std::sync::Arc;

use tokio::sync::watch;

use crate::storage::log::size::LogSize;
use crate::storage::state::applied::AppliedState;

/// As much as the log's cache holds: enough to keep the thread that applies busy.
const BYTES_MAX: u64 = 4 << 20;

/// The entries that are committed, but not applied on this member.
#[derive(Clone)]
pub(crate) struct ApplyBacklog {
    pub(crate) size: Arc<LogSize>,
    pub(crate) committed: watch::Receiver<Option<u64>>,
    pub(crate) applied: watch::Receiver<AppliedState>,
}

impl ApplyBacklog {
    /// Waits until the log may take more entries. That needs no further entry or message, because
    /// only committed entries count.
    pub(crate) async fn wait_for_room(&mut self) {
        let committed = *self.committed.borrow();
        let has_room = |applied: &AppliedState| {
            self.size.bytes_between(Some(applied.index), committed) <= BYTES_MAX
        };
        // Waiting fails only while this member stops.
        drop(self.applied.wait_for(has_room).await);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn only_committed_entries_hold_the_log_back() {
        let size = Arc::new(LogSize::default());
        (1..=20).for_each(|index| size.add(index, BYTES_MAX / 4));
        for (index, committed, has_room) in
            [(0, None, true), (1, Some(5), true), (1, Some(6), false), (9, Some(6), true)]
        {
            let (_applier, applied) =
                watch::channel(AppliedState { index, ..AppliedState::default() });
            let mut backlog = ApplyBacklog {
                size: size.clone(),
                committed: watch::channel(committed).1,
                applied,
            };
            assert_eq!(
                backlog.wait_for_room().now_or_never().is_some(),
                has_room,
                "{index} {committed:?}"
            );
        }
    }
}
