//! Batch pacing: a log entry waits a moment for the proposals that are on their way to it.
//!
//! An entry costs every member about as much for one proposal as for a hundred. Busy clients write
//! again as soon as they have their answer. So an entry begins when nearly as many proposals wait
//! as were here at one time since the last entry, or when no more come.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use super::window::LONG_ROUND_TRIP;

/// Entries are at most this far apart for each expected proposal: about its processor time, with
/// the client's.
const INTERVAL_FOR_EACH: Duration = Duration::from_micros(500);

/// The longest interval between entries, and so the most that pacing adds to a write.
const INTERVAL_MAX: Duration = Duration::from_millis(20);

/// No more proposals are coming after a pause of this length: about two time slices of a busy
/// processor. With one, entries of creates are a third smaller. With three, puts wait while
/// processors are idle.
const PAUSE_MAX: Duration = Duration::from_millis(6);

/// One in this many proposals is not waited for: the last ones keep only one processor busy.
const LATE_ONE_IN: usize = 8;

/// On a long link, pacing adds at most this fraction of a round trip.
const ENTRIES_PER_ROUND_TRIP: u32 = 16;

/// The longest interval between entries, given the number of clients' recent proposals. Proposals
/// on a long link do not return soon, and a few clients must not wait for a full batch of the
/// manager.
pub(crate) fn longest_interval(round_trip: Duration, recent_clients: u32) -> Duration {
    let interval = if round_trip >= LONG_ROUND_TRIP {
        round_trip / ENTRIES_PER_ROUND_TRIP
    } else if recent_clients == 0 {
        INTERVAL_MAX
    } else {
        INTERVAL_FOR_EACH * recent_clients
    };
    interval.min(INTERVAL_MAX)
}

/// Decides when the next entry may begin.
#[derive(Default)]
pub(crate) struct BatchPacing {
    /// When the last entry began, if it had several proposals. Those that come alone probably
    /// depend on each other.
    last: Option<Instant>,
    /// The proposals of all entries that are not committed.
    under_way: Arc<AtomicUsize>,
    /// The most proposals at one time since the last entry began.
    expected: usize,
}

/// An entry that is under way until this is dropped.
pub(crate) struct Round {
    proposals: usize,
    under_way: Arc<AtomicUsize>,
}

impl Drop for Round {
    fn drop(&mut self) {
        self.under_way.fetch_sub(self.proposals, Ordering::Relaxed);
    }
}

impl BatchPacing {
    /// One more proposal for an entry that has `waiting` of them; `None` when the entry is to
    /// begin.
    pub(crate) async fn next<T>(
        &mut self,
        queue: &mut mpsc::UnboundedReceiver<T>,
        waiting: usize,
        longest_interval: impl Fn() -> Duration,
    ) -> Option<T> {
        if let Ok(item) = queue.try_recv() {
            return Some(item);
        }

        self.expected = self.expected.max(self.under_way.load(Ordering::Relaxed) + waiting);
        let interval =
            INTERVAL_FOR_EACH.saturating_mul(self.expected.try_into().unwrap_or(u32::MAX));
        let due = self.last? + interval.min(longest_interval());
        if waiting >= self.expected - self.expected / LATE_ONE_IN || due <= Instant::now() {
            return None;
        }
        timeout_at(due.min(Instant::now() + PAUSE_MAX), queue.recv()).await.ok()?
    }

    /// Records that an entry with this many proposals begins.
    pub(crate) fn begin_round(&mut self, proposals: usize) -> Round {
        self.last = (proposals > 1).then(Instant::now);
        self.expected = self.under_way.fetch_add(proposals, Ordering::Relaxed) + proposals;
        Round { proposals, under_way: self.under_way.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_links_and_few_clients_shorten_the_interval() {
        for (round_trip_ms, clients, expected_ms) in
            [(1, 0, 20), (1, 2, 1), (1, 64, 20), (32, 64, 2), (1000, 0, 20)]
        {
            assert_eq!(
                longest_interval(Duration::from_millis(round_trip_ms), clients).as_millis(),
                expected_ms
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_entry_waits_only_for_proposals_that_are_expected() {
        // Proposals of the last entry, the time since then, those that wait, and how long they do.
        for (last, since_ms, waiting, expected_ms) in [
            (1, 0, 1, 0),
            (4, 0, 1, 2),
            (64, 0, 10, 6),
            (64, 0, 56, 0),
            (64, 19, 10, 1),
            (64, 20, 10, 0),
        ] {
            let (_sender, mut queue) = mpsc::unbounded_channel::<()>();
            let mut pacing = BatchPacing::default();
            drop(pacing.begin_round(last));
            tokio::time::advance(Duration::from_millis(since_ms)).await;
            let begun = Instant::now();
            assert_eq!(pacing.next(&mut queue, waiting, || INTERVAL_MAX).await, None);
            assert_eq!(begun.elapsed().as_millis(), expected_ms, "{last}, {since_ms}, {waiting}");
        }
    }
}
