//! A limit on the proposals that controllers and scheduler have in flight, because a client's write
//! waits behind all of them.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft_state::Command;
use raft_state::store::{ProposeError, Rejection};
use tokio::sync::{Semaphore, SemaphorePermit};

/// The window while no client writes.
const PROPOSALS_ALONE: u32 = 256;
/// The window while clients write: enough to share the cost of a log entry, and applied within a
/// few milliseconds.
const PROPOSALS_BESIDE_CLIENTS: u32 = 32;
/// The window grows by one proposal for each such time that a commit spends on links and disks,
/// where proposals delay nobody.
const APPLY_TIME: Duration = Duration::from_micros(50);
/// The window's size changes, so it is divided into this many places. In a narrower window each
/// proposal takes more of them.
const PLACES: u32 = 1 << 20;
/// Clients' recent proposals are counted up to this number.
const CLIENTS_COUNTED: usize = 64;
/// Clients count as gone after this long without a proposal.
const ALONE_AFTER: Duration = Duration::from_millis(50);

/// The manager's proposals that are on their way.
pub(crate) struct ManagerWindow {
    places: Semaphore,
    /// The arrivals of clients' latest proposals, newest first.
    clients: Mutex<VecDeque<tokio::time::Instant>>,
}

impl ManagerWindow {
    pub(crate) fn new() -> Self {
        Self { places: Semaphore::new(PLACES as usize), clients: Mutex::default() }
    }

    /// Records that a client's proposal has arrived, here or from a follower.
    pub(crate) fn record_client(&self) {
        let mut clients = self.clients.lock();
        clients.truncate(CLIENTS_COUNTED - 1);
        clients.push_front(tokio::time::Instant::now());
    }

    /// The number of clients' proposals within [`ALONE_AFTER`].
    pub(crate) fn recent_clients(&self) -> u32 {
        let now = tokio::time::Instant::now();
        self.clients.lock().partition_point(|at| now - *at < ALONE_AFTER) as u32
    }

    /// Waits for a place, if the commands are the manager's: those carry its epoch. `commit_time`
    /// is a round trip and a sync.
    pub(crate) async fn enter(
        &self,
        commands: &[Command],
        commit_time: impl FnOnce() -> Duration,
        deadline: Instant,
    ) -> Result<Option<SemaphorePermit<'_>>, ProposeError> {
        let epoch = commands.first().and_then(|command| command.object_writes().first()?.epoch);
        if epoch.is_none() {
            self.record_client();
            return Ok(None);
        }

        let window = if self.recent_clients() == 0 {
            PROPOSALS_ALONE
        } else {
            let extra = commit_time().as_micros() / APPLY_TIME.as_micros();
            PROPOSALS_BESIDE_CLIENTS + extra as u32
        };
        let size = PLACES / window.min(PROPOSALS_ALONE);
        let place = tokio::time::timeout_at(deadline.into(), self.places.acquire_many(size)).await;
        place.map(Result::ok).map_err(|_| ProposeError::NotApplied(Rejection::DeadlineExceeded))
    }
}

#[cfg(test)]
mod tests {
    use raft_state::{Action, Expect, ObjectCommand};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_full_window_holds_up_the_manager_alone() {
        let window = ManagerWindow::new();
        let commit_time = std::cell::Cell::new(Duration::ZERO);
        let enter = async |epoch| {
            let command = ObjectCommand {
                key: "k".into(),
                epoch,
                expect: Expect::Any,
                action: Action::Delete,
            };
            window
                .enter(
                    &[Command::Object(command)],
                    || commit_time.get(),
                    tokio::time::Instant::now().into_std(),
                )
                .await
        };
        let fill = async || {
            let mut places = Vec::new();
            while let Ok(place) = enter(Some(1)).await {
                places.push(place);
            }
            places
        };
        let places = fill().await;
        assert_eq!(places.len(), 256, "no client has written");
        assert!(matches!(
            enter(Some(1)).await,
            Err(ProposeError::NotApplied(Rejection::DeadlineExceeded))
        ));
        assert!(enter(None).await.is_ok());
        drop(places);
        assert_eq!(fill().await.len(), 32, "beside a client");
        commit_time.set(Duration::from_millis(33));
        assert_eq!(fill().await.len(), 256, "across regions");
        commit_time.set(Duration::from_millis(5));
        assert_eq!(fill().await.len(), 132, "across zones");
        tokio::time::advance(ALONE_AFTER).await;
        assert_eq!(fill().await.len(), 256, "it has gone");
    }
}
