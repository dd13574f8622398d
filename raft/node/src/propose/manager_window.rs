//! A bound on the proposals of controllers and scheduler: a client's write waits behind all that are on their way.

use std::time::Instant;

use raft_state::Command;
use raft_state::store::{ProposeError, Rejection};
use tokio::sync::{Semaphore, SemaphorePermit};

/// Enough to share the cost of a log entry, and applied within a few milliseconds.
const PROPOSALS_MAX: usize = 32;

/// The manager's proposals that are on their way.
pub(crate) struct ManagerWindow(Semaphore);

impl ManagerWindow {
    pub(crate) fn new() -> Self {
        Self(Semaphore::new(PROPOSALS_MAX))
    }

    /// Waits for a place, if the commands are the manager's: those carry its epoch.
    pub(crate) async fn enter(
        &self,
        commands: &[Command],
        deadline: Instant,
    ) -> Result<Option<SemaphorePermit<'_>>, ProposeError> {
        let epoch = match commands.first().map(Command::unattributed) {
            Some(Command::Object(command)) => command.epoch,
            Some(Command::Objects(commands)) => commands.first().and_then(|command| command.epoch),
            _ => None,
        };
        if epoch.is_none() {
            return Ok(None);
        }
        let place = tokio::time::timeout_at(deadline.into(), self.0.acquire()).await;
        place.map(Result::ok).map_err(|_| ProposeError::NotApplied(Rejection::DeadlineExceeded))
    }
}

#[cfg(test)]
mod tests {
    use raft_state::{Action, Expect, ObjectCommand};

    use super::*;

    #[tokio::test]
    async fn a_full_window_holds_up_the_manager_alone() {
        let window = ManagerWindow::new();
        let enter = async |epoch| {
            let command = ObjectCommand { key: "k".into(), epoch, expect: Expect::Any, action: Action::Delete };
            window.enter(&[Command::Object(command)], Instant::now()).await
        };
        let mut places = Vec::new();
        for _ in 0..PROPOSALS_MAX {
            places.push(enter(Some(1)).await.expect("a place"));
        }
        assert!(matches!(enter(Some(1)).await, Err(ProposeError::NotApplied(Rejection::DeadlineExceeded))));
        assert!(enter(None).await.is_ok());
        places.pop();
        assert!(enter(Some(1)).await.is_ok());
    }
}
