//! The back-off of an object whose work has panicked.

use std::time::Duration;

/// The first pause. The same input mostly panics again, and each panic costs a log line and an
/// event.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The longest pause: an object that a user has corrected is picked up within it.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The pauses between attempts that panic.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backoff(Duration);

impl Backoff {
    /// The pause after one more panic: twice the last one.
    pub fn next_pause(&mut self) -> Duration {
        self.0 = (self.0 * 2).clamp(PAUSE_MIN, PAUSE_MAX);
        self.0
    }
}
