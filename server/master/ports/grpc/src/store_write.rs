//! A write of `trireme.v1.Store`. With a request id it is applied once, however often it is sent.

use std::sync::Arc;
use std::time::Instant;

use api_rest::request_id::{self, IdForms};
use raft_state::store::Store;
use raft_state::{Command, Keyring, Outcome, Refusal, RequestRecord};
use tonic::{Request, Status};

use crate::deadline::deadline;
use crate::grant_budget::GrantBudget;
use crate::grants::Caller;
use crate::rest_call::refusal;
use crate::status::{self, mark_not_applied};

/// A call that writes.
pub(super) struct StoreWrite {
    pub(super) id: Option<IdForms>,
    pub(super) until: Instant,
    pub(super) caller: Caller,
}

impl StoreWrite {
    pub(super) fn of(
        method: &str,
        request: &Request<impl prost::Message>,
        keyring: &dyn Keyring,
    ) -> Result<Self, Status> {
        let headers: &http::HeaderMap = request.metadata().as_ref();
        let caller = Caller::of(request.extensions())?;
        let mut write = Self { id: None, until: deadline(request.metadata()), caller };
        if headers.contains_key(&request_id::HEADER) {
            let user = request
                .extensions()
                .get()
                .ok_or_else(|| Status::unauthenticated("a request id needs a user"))?;
            let content = request.get_ref().encode_to_vec();
            let id = request_id::parse(headers, user, &[method.as_bytes(), &content], keyring);
            write.id = Some(id.map_err(refusal)?.of_attempt(request.extensions().get().copied()));
        }
        Ok(write)
    }

    /// Proposes a command. Returns the outcome of the attempt that counts, and the record of its
    /// id, which has that attempt's note.
    pub(super) async fn propose(
        &self,
        store: &dyn Store,
        budget: &GrantBudget,
        command: Command,
        note: String,
    ) -> Result<(Outcome, Option<Arc<RequestRecord>>), Status> {
        let mut record = None;
        if let Some(id) = &self.id {
            // A store that has become full would refuse the proposal of a retry.
            record = request_id::find(store, id).map_err(refusal)?;
        }

        // A failed precondition means that the id has a record, which holds the outcome.
        let mut outcome = Outcome::Refused(Refusal::PRECONDITION_FAILED);
        if record.is_none() {
            let _in_flight = budget.admit(store, &self.caller, &command, self.until).await?;
            let command = match &self.id {
                Some(id) => id.wrap(note, command),
                None => command,
            };
            let proposed = store.propose(vec![command], self.until).await;
            let mut outcomes = proposed.map_err(|error| status::from_propose_error(&error))?;
            outcome = outcomes.pop().ok_or_else(|| Status::internal("a command has no outcome"))?;
        }
        if let Some(id) = &self.id {
            if outcome == Outcome::Refused(Refusal::PRECONDITION_FAILED) {
                outcome = request_id::recorded(store, id).map_err(refusal)?.outcome.clone();
            }
            record = request_id::find(store, id).map_err(refusal)?;
        }

        match outcome {
            Outcome::Refused(unknown @ Refusal::OutcomeUnknown) => Err(status::refused(&unknown)),
            Outcome::Refused(refusal) => Err(mark_not_applied(status::refused(&refusal))),
            outcome => Ok((outcome, record)),
        }
    }
}
