//! How long a position, such as the applied index, has not moved although it should.

use std::time::Duration;

/// Adds up the time between samples at which the position was waited for and the same.
#[derive(Default)]
pub(super) struct StallTimer<P> {
    /// The position at the last sample, if it was waited for.
    waiting_at: Option<P>,
    stalled: Duration,
}

impl<P: Copy + PartialEq> StallTimer<P> {
    /// `awake` is the time for which this process has run since the last sample.
    pub(super) fn update(&mut self, position: P, is_waited_for: bool, awake: Duration) -> Duration {
        let is_same = is_waited_for && self.waiting_at == Some(position);
        self.stalled = if is_same { self.stalled + awake } else { Duration::ZERO };
        self.waiting_at = is_waited_for.then_some(position);
        self.stalled
    }
}
