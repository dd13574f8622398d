//! Staging: the handler of a write within a transaction hands over its command in place of
//! proposing it.

use api_admission::quota::Demand;
use parking_lot::Mutex;
use raft_state::store::Store;
use raft_state::store::memory_budget::Exemption;
use raft_state::{Action, Command, Expect, ObjectCommand, Revision};

use super::write_error::WriteError;
use crate::Status;

/// Collects what one handler would commit.
#[derive(Debug, Default)]
pub(crate) struct Staging(Mutex<Staged>);

/// What a handler would have committed.
#[derive(Debug, Default)]
pub(crate) struct Staged {
    /// All for one key. None if nothing changes, and two for a pod that is marked and removed.
    pub(crate) commands: Vec<ObjectCommand>,
    /// For each command that stores an object: what it may do in a full store.
    pub(crate) exemptions: Vec<Option<Exemption>>,
    pub(crate) demand: Option<Box<Demand>>,
}

impl Staging {
    /// Takes a command, or refuses it as the store would now. The revision that it returns is a
    /// guess, so the handler's response must not reach the client.
    pub(crate) fn stage(
        &self,
        store: &dyn Store,
        command: Command,
        exemption: Option<Exemption>,
    ) -> Result<Revision, WriteError> {
        let Command::Object(mut command) = command else {
            return Err(WriteError::Final(Status::internal("this write cannot be staged")));
        };
        let snapshot = store.snapshot();
        let mut staged = self.0.lock();
        if staged.commands.is_empty() {
            let live = snapshot.get(&command.key).map(|entry| &**entry);
            command.expect.check(live).map_err(WriteError::Refused)?;
        } else {
            // It expects the guessed revision of the command before it.
            command.expect = Expect::Any;
        }

        if command.action != Action::Delete {
            staged.exemptions.push(exemption);
        }
        staged.commands.push(command);
        Ok(snapshot.revision() + 1)
    }

    pub(crate) fn set_demand(&self, demand: Option<Box<Demand>>) {
        self.0.lock().demand = demand;
    }

    pub(crate) fn take(&self) -> Staged {
        std::mem::take(&mut self.0.lock())
    }
}
