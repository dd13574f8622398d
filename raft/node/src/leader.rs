//! The leader as this member knows it, and when it was heard last.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// How much sooner [`LeaderContact::sleep`] may end: the interval of heartbeats at rest, and the 64 ms by which tokio may
/// wake a thread ahead of a timer.
const SLEEP_SLACK: Duration = Duration::from_millis(200);

/// The leader as far as this member knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LeaderView {
    pub(crate) term: u64,
    pub(crate) leader: Option<u64>,
    /// The address of the leader's peer port.
    pub(crate) address: String,
}

/// When this member last heard a leader.
#[derive(Debug, Default)]
pub(crate) struct LeaderContact {
    last: Mutex<Option<(u64, Instant)>>,
    /// Until when silence between the leader and its followers means nothing: see `election/heartbeats.rs`.
    rest_until: Mutex<Option<Instant>>,
    /// Notified at each message of a leader, and at each heartbeat that this member sends.
    pub(crate) pulse: Notify,
    /// Notified at each heartbeat that announces a rest.
    rest_pulse: Notify,
}

impl LeaderContact {
    /// A message of this leader has arrived.
    pub(crate) fn record(&self, leader: u64) {
        *self.last.lock() = Some((leader, Instant::now()));
        self.pulse.notify_waiters();
    }

    /// A heartbeat was sent or has arrived that announces a rest.
    pub(crate) fn rest(&self, rest: Duration) {
        *self.rest_until.lock() = Some(Instant::now() + rest);
        self.rest_pulse.notify_waiters();
    }

    /// The pause between two rounds of upkeep. At rest it ends with a heartbeat shortly before its time, and so costs no
    /// wake-up of its own.
    pub(crate) async fn sleep(&self, duration: Duration) {
        let until = Instant::now() + duration;
        let last_heartbeat = async {
            self.rest_pulse.notified().await;
            while Instant::now() + SLEEP_SLACK < until {
                self.rest_pulse.notified().await;
            }
        };
        let _ = timeout_at(until, last_heartbeat).await;
    }

    /// What is left of the last rest that was announced.
    pub(crate) fn rest_left(&self) -> Duration {
        self.rest_until.lock().map(|until| until.saturating_duration_since(Instant::now())).unwrap_or_default()
    }

    /// When `leader` was heard last; `None` when another leader was heard since.
    pub(crate) fn last(&self, leader: u64) -> Option<Instant> {
        self.last.lock().filter(|(id, _)| *id == leader).map(|(_, at)| at)
    }

    /// Whether `leader` was heard within this time.
    pub(crate) fn is_fresh(&self, leader: u64, within: Duration) -> bool {
        self.last.lock().is_some_and(|(id, at)| id == leader && at.elapsed() < within)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_sleep_ends_with_a_heartbeat_only_at_rest() {
        // Of heartbeats: their interval and whether they announce a rest; and the length of a sleep of a second.
        for (every_ms, rests, expected_ms) in [(120, true, 840), (30, false, 1000), (700, true, 1000)] {
            let (contact, begun) = (LeaderContact::default(), Instant::now());
            let heartbeats = async {
                loop {
                    tokio::time::sleep(Duration::from_millis(every_ms)).await;
                    contact.record(1);
                    if rests {
                        contact.rest(Duration::from_millis(180));
                    }
                }
            };
            tokio::select! {
                () = contact.sleep(Duration::from_secs(1)) => {}
                () = heartbeats => {}
            }
            assert_eq!(begun.elapsed().as_millis(), expected_ms, "heartbeats every {every_ms} ms");
        }
    }
}
