//! One attempt at a transaction: from its conditions to its commit and its results.
//!
//! As in REST, an answer without a commit is recorded under the request id, so that a delayed
//! attempt cannot be applied after the client has that answer.

use std::collections::BTreeMap;
use std::time::Instant;

use api_kinds::Kind;
use api_memory::{MemoryStage, Reservation};
use axum::body::HttpBody;
use axum::response::Response;
use planted_bugs::planted;
use raft_state::store::memory_budget::Exemption;
use raft_state::store::{ProposeError, Rejection};
use raft_state::txn::{Compare, Op, OpResponse, Operand};
use raft_state::{Command, Outcome, Refusal, RequestRecord, Revision, Snapshot};

use super::call::Call;
use super::condition::Condition;
use super::failure::{Failure, Refused};
use super::keys::KeyWrites;
use super::note::{Effect, Note};
use super::object_request::ObjectRequest;
use super::object_write::{NotStaged, ObjectWrite};
use super::parts::{
    BYTES_MAX, CONDITIONS_MAX, Done, Transaction, WRITES_MAX, Write, too_many_parts,
};
use super::scope;
use crate::admission::QuotaSum;
use crate::request::request_id::{self, IdForms};
use crate::storage::attribution::{api_server, author};
use crate::{Status, StatusReason, idempotency};

/// The most JSON in the results. gRPC clients take 4 MiB, and each result may have warnings.
const RESULT_BYTES_MAX: usize = (4 << 20) - (512 << 10);

pub(super) struct Attempt<'a> {
    call: &'a Call,
    /// `None` also if the transaction stores nothing.
    id: Option<&'a IdForms>,
    is_dry: bool,
    compares: Vec<Compare>,
    /// These become compares.
    conditions: Vec<Condition>,
    objects: Vec<ObjectWrite>,
    keys: KeyWrites,
    /// Covers the request and what is staged.
    memory: Reservation,
}

/// The answer that an attempt has found.
enum Decision {
    /// The log has applied the transaction, or has found that a condition does not hold.
    Committed { outcome: Outcome, effects: Vec<Effect>, objects: u64 },
    /// The log has the outcome of another attempt.
    Known,
    /// It would succeed at this revision, and asks for no commit.
    Checked(Revision),
    /// A condition does not hold at this revision.
    Unmet(Revision),
    /// A write is refused, whose object has this kind.
    Refused(Option<&'static Kind>, Refused),
}

/// A transaction that is ready for the log.
struct Built {
    command: raft_state::Transaction,
    effects: Vec<Effect>,
}

impl<'a> Attempt<'a> {
    /// Refuses a transaction that no state would allow.
    pub(super) fn new(call: &'a Call, transaction: Transaction) -> Result<Self, Refused> {
        let Transaction { mut compares, conditions, writes, dry_run } = transaction;
        if writes.len() > WRITES_MAX || compares.len() + conditions.len() > CONDITIONS_MAX {
            return Err(too_many_parts().into());
        }
        if planted!(TransactionGuardIgnored) {
            compares.retain(|compare| !matches!(compare.operand, Operand::CreateRevision(1..)));
        }

        let stores = !dry_run && !writes.is_empty() && !planted!(TransactionAppliedTwice);
        let mut attempt = Self {
            call,
            id: if stores { call.id.as_ref() } else { None },
            is_dry: dry_run,
            compares,
            conditions,
            objects: Vec::new(),
            keys: KeyWrites::default(),
            memory: call.grantee.account().empty(MemoryStage::Data),
        };
        for (index, write) in writes.into_iter().enumerate() {
            attempt.add(index, write).map_err(|status| Refused::of_write(index, status))?;
        }
        Ok(attempt)
    }

    fn add(&mut self, index: usize, write: Write) -> Result<(), Status> {
        match write {
            Write::Put(put) => self.keys.push(index, Op::Put(put)),
            Write::Delete(delete) => self.keys.push(index, Op::Delete(delete)),
            Write::Object(request) => {
                let request = ObjectRequest::new(*request)?;
                scope::check_write(&self.call.api, &request.path)?;
                self.objects.push(ObjectWrite { index, request, prepared: None });
                Ok(())
            }
        }
    }

    /// Answers the transaction, and ends the audit records of its writes.
    pub(super) async fn run(mut self) -> Result<Done, Failure> {
        let answer = self.answer().await;
        let not_applied = |why: &str| {
            Status::new(
                409,
                StatusReason::Conflict,
                format!("the transaction was not applied: {why}"),
            )
        };
        for write in &mut self.objects {
            match &answer {
                Ok(Ok(Done { succeeded: true, .. })) => {
                    drop(write.request.respond(Response::default()));
                }
                Ok(Ok(_)) => write.request.fail(&not_applied("a condition does not hold")),
                Ok(Err(_)) => write.request.fail(&not_applied("an earlier attempt was refused")),
                Err(Refused { write: Some(index), .. }) if *index != write.index => {
                    write.request.fail(&not_applied(&format!("write {index} has failed")));
                }
                Err(Refused { status, .. }) => write.request.fail(status),
            }
        }
        answer?
    }

    /// The inner failure is that of an earlier attempt.
    async fn answer(&mut self) -> Result<Result<Done, Failure>, Refused> {
        let api = &self.call.api;
        let find = |id: Option<_>| id.map_or(Ok(None), |id| request_id::find(&*api.store, id));
        if let Some(record) = find(self.id)? {
            return self.replay(&record).await;
        }

        let decision = self.decide().await;
        // Another attempt may be what has made this one fail.
        if decision.is_err()
            && let Some(record) = find(self.id)?
        {
            return self.replay(&record).await;
        }
        let (note, answer) = match decision? {
            Decision::Committed { outcome, effects, objects } => {
                let recorded = find(self.id).ok().flatten().map(|record| record.revision_before);
                let revision_before = recorded.or_else(|| revision_before(&outcome, objects));
                return Ok(Ok(self.done(&outcome, &effects, revision_before).await?));
            }
            Decision::Checked(revision) => {
                let results = self.results(None).await;
                return Ok(Ok(Done { succeeded: true, revision, results }));
            }
            Decision::Known => return self.replay_recorded().await,
            Decision::Unmet(revision) => (Note::Unmet, Ok(Ok(unmet(revision)))),
            Decision::Refused(kind, refused) => {
                let status = match kind {
                    Some(kind) => idempotency::recorded_refusal(api, kind, &refused.status),
                    None => refused.status.to_json().to_string(),
                };
                (Note::Refused(refused.write, status), Err(refused))
            }
        };
        match self.id {
            Some(id)
                if !idempotency::record(api, id, note.encode()?, self.call.deadline).await? =>
            {
                self.replay_recorded().await
            }
            _ => answer,
        }
    }

    /// An error is not recorded: it is worth a retry, or the user lacks a right.
    async fn decide(&mut self) -> Result<Decision, Refused> {
        let Call { api, deadline, .. } = self.call;
        for (index, condition) in std::mem::take(&mut self.conditions).into_iter().enumerate() {
            let resolved = condition.resolve(self.call).await;
            self.compares.push(resolved.map_err(|status| Refused::of_condition(index, status))?);
        }

        if let Some(decision) = self.try_once().await? {
            return Ok(decision);
        }

        // As in REST, the losers of a conflict take turns.
        let latest = api.store.snapshot();
        let key = self.objects.iter().find_map(|write| write.outdated_key(&latest));
        drop(latest);
        let place =
            key.as_ref().and_then(|key| api.conflict_queues.join(&*api.store, key, *deadline));
        while Instant::now() < *deadline {
            let tried = match &place {
                Some(place) => {
                    let Ok(turn) = place.turn().await else { break };
                    let has_won = |tried: &_| matches!(tried, Ok(Some(Decision::Committed { .. })));
                    turn.attempt(Box::pin(self.try_once()), has_won).await
                }
                None => Box::pin(self.try_once()).await,
            };
            if let Some(decision) = tried? {
                return Ok(decision);
            }
        }
        let late = ProposeError::NotApplied(Rejection::DeadlineExceeded);
        Err(Status::from_propose_error(&late).into())
    }

    /// Builds the transaction on the latest state, and commits it. `None` after a conflict: this
    /// master has then applied what has changed.
    async fn try_once(&mut self) -> Result<Option<Decision>, Refused> {
        let store = &self.call.api.store;
        let snapshot = store.snapshot();
        if !self.holds_in(&snapshot) {
            return Ok(Some(Decision::Unmet(snapshot.revision())));
        }
        let Built { command, effects } = match self.build(&snapshot).await? {
            Ok(built) => built,
            // A program that has lost its lock must learn that, and not what its successor did.
            Err(refused) => {
                let latest = store.snapshot();
                let holds = self.holds_in(&latest);
                return Ok(Some(if holds { refused } else { Decision::Unmet(latest.revision()) }));
            }
        };
        if self.is_dry || (self.objects.is_empty() && self.keys.is_empty()) {
            return Ok(Some(Decision::Checked(snapshot.revision())));
        }

        let objects = command.objects.len() as u64;
        match self.commit(command, &effects).await? {
            outcome @ Outcome::Txn { .. } => {
                Ok(Some(Decision::Committed { outcome, effects, objects }))
            }
            Outcome::Refused(Refusal::PRECONDITION_FAILED) => Ok(Some(Decision::Known)),
            Outcome::Refused(Refusal::Conflict { .. } | Refusal::LeaseNotFound) => Ok(None),
            Outcome::Refused(Refusal::NotFound) => {
                let message = "the feature level has fallen below that of transactions";
                Err(Status::unavailable(message).into())
            }
            Outcome::Refused(Refusal::OutcomeUnknown) => Err(Status::outcome_unknown().into()),
            other => Err(Status::internal(format!("unexpected {other:?}")).into()),
        }
    }

    fn holds_in(&self, snapshot: &Snapshot) -> bool {
        self.compares.iter().all(|compare| compare.holds(snapshot))
    }

    /// Stages each write that is not valid in this snapshot, and joins all of them. The inner error
    /// is a [`Decision::Refused`].
    async fn build(&mut self, snapshot: &Snapshot) -> Result<Result<Built, Decision>, Refused> {
        let mut command = raft_state::Transaction::default();
        command.keys.compares.clone_from(&self.compares);
        command.keys.then = match self.keys.operations(snapshot) {
            Ok(operations) => operations,
            Err(refused) => return Ok(Err(Decision::Refused(None, refused))),
        };

        let mut effects = Vec::new();
        let mut quotas = QuotaSum::at(snapshot.clone());
        let mut written = BTreeMap::new();
        let mut stored_bytes = self.keys.put_bytes();
        let sent_bytes: usize = self.objects.iter().map(|write| write.request.body_bytes()).sum();
        self.memory.try_grow_to(sent_bytes + stored_bytes).map_err(Status::from)?;
        for write in &mut self.objects {
            let index = write.index;
            let refuse = |kind, status: Status| {
                let is_transient = status.code >= 500 || status.code == 429;
                let refused = Refused::of_write(index, status);
                if is_transient { Err(refused) } else { Ok(Err(Decision::Refused(kind, refused))) }
            };
            let prepared = match write.prepare(self.call, snapshot, self.is_dry).await {
                Ok(prepared) => prepared,
                Err(NotStaged::Filtered(status)) => return Err(Refused::of_write(index, status)),
                Err(NotStaged::Refused(kind, status)) => return refuse(Some(kind), status),
            };

            let context = &prepared.target.context;
            if let Some(earlier) = written.insert(context.key(&prepared.name), index) {
                let message = format!("write {earlier} has the same object");
                return refuse(None, Status::bad_request(message));
            }
            stored_bytes += prepared.size_bytes();
            if stored_bytes > BYTES_MAX {
                return refuse(None, Status::too_large(BYTES_MAX));
            }
            self.memory.try_grow_to(sent_bytes + stored_bytes).map_err(Status::from)?;
            if let Some(demand) = &prepared.staged.demand
                && let Err(status) = quotas.add(context, &prepared.name, demand)
            {
                return refuse(None, status);
            }

            command.objects.extend(prepared.staged.commands.iter().cloned());
            command.reads.extend(prepared.reads.iter().cloned());
            effects.push(prepared.effect(command.objects.len()));
        }
        command.reads.sort();
        command.reads.dedup();
        quotas.write_to(&self.call.api, &mut command)?;
        Ok(Ok(Built { command, effects }))
    }

    async fn commit(
        &self,
        transaction: raft_state::Transaction,
        effects: &[Effect],
    ) -> Result<Outcome, Status> {
        let Call { api, deadline, .. } = self.call;
        api.quota_queues.yield_to_update(&*api.store, &transaction.charges).await;
        let mut command = Command::Transaction(Box::new(transaction));
        if let Some(id) = self.id {
            command = id.wrap(Note::Proposed(effects.to_vec()).encode()?, command);
        }

        let prepared = || self.objects.iter().filter_map(|write| write.prepared.as_ref());
        let authors = || {
            let own = prepared().flat_map(|write| {
                write.staged.commands.iter().map(|_| author(&write.target.context))
            });
            own.chain([api_server()]).collect()
        };
        let commands = vec![api.attributed(command, authors)];
        let exemptions = prepared().flat_map(|write| write.staged.exemptions.iter().copied());
        let proposed = match common_exemption(exemptions) {
            Some(exemption) => api.store.propose_exempt(commands, exemption, *deadline),
            None => api.store.propose(commands, *deadline),
        };
        let mut outcomes = proposed.await.map_err(|error| Status::from_propose_error(&error))?;
        outcomes.pop().ok_or_else(|| Status::internal("a command has no outcome"))
    }

    async fn replay_recorded(&mut self) -> Result<Result<Done, Failure>, Refused> {
        let id = self.id.ok_or_else(|| Status::internal("a request without an id has a record"))?;
        self.replay(&*request_id::recorded(&*self.call.api.store, id)?).await
    }

    /// The answer of the attempt that counts.
    async fn replay(&mut self, record: &RequestRecord) -> Result<Result<Done, Failure>, Refused> {
        Ok(match Note::decode(&record.note)? {
            Note::Proposed(effects) => {
                Ok(self.done(&record.outcome, &effects, Some(record.revision_before)).await?)
            }
            Note::Unmet => Ok(unmet(record.revision_before)),
            Note::Refused(write, status) => {
                let status = api_json::from_slice(status.as_bytes()).map_err(Status::internal)?;
                Err(Failure { write, condition: None, status })
            }
        })
    }

    async fn done(
        &mut self,
        outcome: &Outcome,
        effects: &[Effect],
        revision_before: Option<Revision>,
    ) -> Result<Done, Status> {
        let &Outcome::Txn { revision, succeeded, .. } = outcome else {
            return Err(Status::internal(format!("unexpected {outcome:?}")));
        };
        if !succeeded {
            return Ok(unmet(revision));
        }
        let results = match revision_before {
            Some(before) => self.results(Some((effects, before))).await,
            None => None,
        };
        Ok(Done { succeeded, revision, results })
    }

    /// The responses to committed writes with these effects, or else to a dry run. The transaction
    /// is done, so any failure only loses them.
    async fn results(&mut self, committed: Option<(&[Effect], Revision)>) -> Option<Vec<Response>> {
        let mut responses = Vec::new();
        let mut bytes = 0;
        for (position, write) in self.objects.iter_mut().enumerate() {
            let response = match committed {
                Some((effects, before)) => {
                    write.response(self.call, effects.get(position)?, before).await
                }
                None => write.dry_response(),
            };
            let response = response.ok()?;
            bytes += response.body().size_hint().lower() as usize;
            if bytes > RESULT_BYTES_MAX {
                return None;
            }
            responses.push(write.request.respond(response));
        }
        Some(responses)
    }
}

fn unmet(revision: Revision) -> Done {
    Done { succeeded: false, revision, results: Some(Vec::new()) }
}

/// The store's revision before a transaction that has written this many objects. `None` if the
/// outcome lacks the responses, which tell whether its keys took a revision.
fn revision_before(outcome: &Outcome, objects: u64) -> Option<Revision> {
    let Outcome::Txn { revision, responses, .. } = outcome else { return None };
    let is_change = |response: &OpResponse| !matches!(response, OpResponse::Delete(0, _));
    let has_keys = responses.0.as_ref()?.iter().any(is_change);
    revision.checked_sub(objects + u64::from(has_keys))
}

/// The exemption that covers every stored object.
fn common_exemption(mut all: impl Iterator<Item = Option<Exemption>> + Clone) -> Option<Exemption> {
    // The user's own exemption is the same for all writes that are not deletions.
    let first = all.clone().next()?;
    all.find(|exemption| *exemption != Some(Exemption::Deletion)).unwrap_or(first)
}
