//! A limit on the batches in flight. Near peers get few, so that proposals gather meanwhile. On a
//! long link those few would make proposals wait for a round trip, so there only their bytes count.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// From this round trip on, waiting costs more than small batches do.
pub(crate) const LONG_ROUND_TRIP: Duration = Duration::from_millis(10);

/// This many small batches share one slot on a long link.
const SHARES: usize = 32;

#[derive(Clone)]
pub(crate) struct Window {
    shares: Arc<Semaphore>,
    slot_bytes: usize,
}

/// Room for one batch, until it is dropped.
pub(crate) type Slot = OwnedSemaphorePermit;

impl Window {
    pub(crate) fn new(slots: usize, slot_bytes: usize) -> Self {
        Self { shares: Arc::new(Semaphore::new(slots * SHARES)), slot_bytes }
    }

    /// Waits until a full batch fits. Returns `None` once the window is closed.
    pub(crate) async fn reserve(&self) -> Option<Slot> {
        self.shares.clone().acquire_many_owned(SHARES as u32).await.ok()
    }

    /// On a long link, frees the room that a batch of this size does not need.
    pub(crate) fn shrink(&self, slot: &mut Slot, bytes: usize, round_trip: Duration) {
        if round_trip >= LONG_ROUND_TRIP {
            let needed = (bytes * SHARES).div_ceil(self.slot_bytes).clamp(1, SHARES);
            drop(slot.split(SHARES - needed));
        }
    }

    pub(crate) fn close(&self) {
        self.shares.close();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_long_link_carries_more_batches_but_no_more_bytes() {
        for (round_trip_ms, bytes, expected) in
            [(1, 10, 3), (30, 10, 65), (30, 500, 5), (30, 1000, 3), (30, 5000, 3)]
        {
            let window = Window::new(3, 1000);
            let mut slots = Vec::new();
            while let Some(mut slot) = window.reserve().now_or_never().flatten() {
                window.shrink(&mut slot, bytes, Duration::from_millis(round_trip_ms));
                slots.push(slot);
            }
            assert_eq!(slots.len(), expected, "{round_trip_ms} ms, {bytes} bytes");
        }
    }
}
