//! Queues for writes that have lost a conflict, one for each key. If all of them tried again at
//! once, one would win, and the others would go through admission and the log for nothing.
//!
//! A queue only saves work: the store compares the object's revision in any case. So a turn may
//! lapse while its attempt goes on.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft_state::store::Store;
use tokio::sync::MutexGuard;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::write_error::WriteError;
use crate::Status;

/// A turn lasts this many times the mean of recent commits, so that most commits end within it.
const TURN_COMMITS: u32 = 2;

/// Timers have steps of a millisecond.
const TURN_MIN: Duration = Duration::from_millis(2);

/// After this many wins, a queue pauses for the other masters. The leader learns of each commit
/// first, and would win every race for as long as it has writes waiting.
const WINS_MAX: u32 = 16;

/// A pause ends when the key has not changed for this many turns. A more distant master must end
/// the attempt that it is losing, and commit the next, each in up to three of this one's commits.
const QUIET_TURNS: u32 = 3;

/// The conflict queues of one master. A key has one only while writes are in it.
#[derive(Default)]
pub(crate) struct ConflictQueues(Mutex<HashMap<String, Queue>>);

struct Queue {
    writes: usize,
    /// Held for a turn. It counts the wins since the last pause.
    turns: Arc<tokio::sync::Mutex<u32>>,
}

/// A write's place in the queue of its key, from its first conflict to its answer.
pub(crate) struct Place<'a> {
    queues: &'a ConflictQueues,
    store: &'a dyn Store,
    key: &'a str,
    deadline: Instant,
    turns: Arc<tokio::sync::Mutex<u32>>,
}

/// The right to make one attempt.
pub(crate) struct Turn<'a> {
    place: &'a Place<'a>,
    wins: MutexGuard<'a, u32>,
}

impl ConflictQueues {
    /// `None` for a store that does not time its commits: its writes are repeated at once.
    pub(crate) fn join<'a>(
        &'a self,
        store: &'a dyn Store,
        key: &'a str,
        deadline: std::time::Instant,
    ) -> Option<Place<'a>> {
        store.commit_time()?;
        let mut queues = self.0.lock();
        let queue = queues
            .entry(key.to_owned())
            .or_insert_with(|| Queue { writes: 0, turns: Arc::default() });
        queue.writes += 1;
        let turns = queue.turns.clone();
        Some(Place { queues: self, store, key, deadline: deadline.into(), turns })
    }
}

impl Place<'_> {
    /// Waits behind the writes that are already waiting. Fails at the deadline.
    pub(crate) async fn turn(&self) -> Result<Turn<'_>, WriteError> {
        match timeout_at(self.deadline, self.turns.lock()).await {
            Ok(wins) if Instant::now() < self.deadline => Ok(Turn { place: self, wins }),
            _ => Err(WriteError::OnSnapshot(Status::timeout(
                "request did not complete within the allotted timeout: other writes kept changing the object; nothing was changed",
            ))),
        }
    }

    fn turn_time(&self) -> Duration {
        (self.store.commit_time().unwrap_or_default() * TURN_COMMITS).max(TURN_MIN)
    }

    fn has_others(&self) -> bool {
        self.queues.0.lock().get(self.key).is_some_and(|queue| queue.writes > 1)
    }

    /// Waits until no other master writes the key, or each could have had its wins. It takes at
    /// most half of the time that the write has left.
    async fn pause(&self) {
        let masters = self.store.status().borrow().members.len() as u64;
        let mut writes_left = masters.saturating_sub(1) * u64::from(WINS_MAX);
        let version =
            || self.store.snapshot().get(self.key.as_bytes()).map_or(0, |entry| entry.version);
        let until_unchanged = async {
            while writes_left > 0 {
                let before = version();
                sleep(self.turn_time() * QUIET_TURNS).await;
                match version().abs_diff(before) {
                    0 => break,
                    writes => writes_left = writes_left.saturating_sub(writes),
                }
            }
        };

        let time_left = self.deadline.saturating_duration_since(Instant::now());
        let _ = timeout(time_left / 2, until_unchanged).await;
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut queues = self.queues.0.lock();
        let Some(queue) = queues.get_mut(self.key) else { return };
        queue.writes -= 1;
        if queue.writes == 0 {
            queues.remove(self.key);
        }
    }
}

impl Turn<'_> {
    /// Makes an attempt. The turn ends with it, or lapses first, so that a slow webhook does not
    /// delay the other writes.
    pub(crate) async fn attempt<T>(
        self,
        attempt: impl Future<Output = T>,
        has_won: impl FnOnce(&T) -> bool,
    ) -> T {
        let Self { place, mut wins } = self;
        let mut attempt = pin!(attempt);
        // The time counts from the attempt's first wait: decoding a large object can take longer
        // than a commit.
        let lapse = async { sleep(place.turn_time()).await };
        let tried = tokio::select! {
            biased;
            tried = &mut attempt => tried,
            () = lapse => {
                drop(wins);
                return attempt.await;
            }
        };

        if has_won(&tried) {
            *wins = (*wins + 1) % WINS_MAX;
            // The winner's answer waits too. A busy client's next write is a first attempt, which
            // does not queue, and would take the key from the other masters.
            if *wins == 0 && place.has_others() {
                place.pause().await;
            }
        }
        tried
    }
}
