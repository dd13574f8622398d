//! A bound on the proposals of controllers and scheduler: a client's write waits behind all that are on their way.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft_state::Command;
use raft_state::store::{ProposeError, Rejection};
use tokio::sync::{Semaphore, SemaphorePermit};

/// The window while no client writes. The other window divides it.
const PROPOSALS_ALONE: u32 = 256;
/// Beside clients: enough to share the cost of a log entry, and applied within a few milliseconds.
const PROPOSALS_BESIDE_CLIENTS: u32 = 32;
/// Clients count as gone after so long without a proposal.
const ALONE_AFTER: Duration = Duration::from_millis(50);

/// The manager's proposals that are on their way.
pub(crate) struct ManagerWindow {
    places: Semaphore,
    last_client: Mutex<Option<tokio::time::Instant>>,
}

impl ManagerWindow {
    pub(crate) fn new() -> Self {
        Self { places: Semaphore::new(PROPOSALS_ALONE as usize), last_client: Mutex::default() }
    }

    /// A client's proposal has arrived, here or from a follower.
    pub(crate) fn record_client(&self) {
        *self.last_client.lock() = Some(tokio::time::Instant::now());
    }

    /// Waits for a place, if the commands are the manager's: those carry its epoch.
    pub(crate) async fn enter(
        &self,
        commands: &[Command],
        deadline: Instant,
    ) -> Result<Option<SemaphorePermit<'_>>, ProposeError> {
        let epoch = commands.first().and_then(|command| command.object_writes().first()?.epoch);
        if epoch.is_none() {
            self.record_client();
            return Ok(None);
        }
        let is_alone = self.last_client.lock().is_none_or(|at| at.elapsed() >= ALONE_AFTER);
        let window = if is_alone { PROPOSALS_ALONE } else { PROPOSALS_BESIDE_CLIENTS };
        let size = PROPOSALS_ALONE / window;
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
        let enter = async |epoch| {
            let command = ObjectCommand { key: "k".into(), epoch, expect: Expect::Any, action: Action::Delete };
            window.enter(&[Command::Object(command)], tokio::time::Instant::now().into_std()).await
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
        assert!(matches!(enter(Some(1)).await, Err(ProposeError::NotApplied(Rejection::DeadlineExceeded))));
        assert!(enter(None).await.is_ok());
        drop(places);
        assert_eq!(fill().await.len(), 32, "beside a client");
        tokio::time::advance(ALONE_AFTER).await;
        assert_eq!(fill().await.len(), 256, "it has gone");
    }
}
