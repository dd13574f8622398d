//! Atomic quota charging: one command writes an object and charges its quotas.

use api_admission::quota::Demand;
use raft_state::{Command, Expect, ObjectCommand, Refusal, Revision};

use super::ledger::{self, Charge};
use crate::Api;
use crate::admission::request::Request;
use crate::storage::attribution::{api_server, author};
use crate::storage::write::{WriteError, commit_for};

/// Retries until the quotas accept or refuse the object, or the request's deadline passes.
pub(super) async fn put(
    api: &Api,
    request: &Request<'_>,
    demand: &Demand,
    write: &ObjectCommand,
) -> Result<Revision, WriteError> {
    let context = request.context;
    let mut turn = None;
    let mut charges = ledger::current(api, request, demand).await?;
    loop {
        let command = match ordered(demand, &charges) {
            Some(ordered) => {
                api.quota_queues.yield_to_update(&*api.store, &ordered).await;
                Command::Charged(write.clone(), ordered)
            }
            None if turn.is_none() => {
                let next_turn =
                    api.quota_queues.turn(&*api.store, &context.namespace, context.deadline);
                turn = Some(Box::pin(next_turn).await?);
                charges = ledger::current(api, request, demand).await?;
                continue;
            }
            None => {
                let quotas = charges
                    .iter()
                    .map(|charge| charge.command(api, context.epoch, &charge.quota()));
                Command::Objects(
                    [Ok(write.clone())].into_iter().chain(quotas).collect::<Result<_, _>>()?,
                )
            }
        };

        match commit_for(api, context, command, || vec![author(context), api_server()]).await {
            Err(WriteError::Refused(Refusal::Conflict { .. } | Refusal::NotFound))
                if !is_outdated(api, write) => {}
            outcome => return outcome,
        }

        // The refused command has confirmed this snapshot, so it may refuse the object. During
        // another quorum read, room could appear again, and the write could lose another race.
        charges =
            ledger::at(request, demand, &api.store.snapshot()).map_err(WriteError::OnSnapshot)?;
    }
}

/// The charges in the form that the state machine adds in log order. With `None`, the caller writes
/// whole quotas over the revisions that it read.
fn ordered(demand: &Demand, charges: &[Charge]) -> Option<Vec<raft_state::Charge>> {
    charges.iter().map(|charge| charge.ordered(demand)).collect()
}

/// Whether the object of an update has changed. Any other conflict is with a quota.
fn is_outdated(api: &Api, write: &ObjectCommand) -> bool {
    let Expect::At(expected) = write.expect else { return false };
    api.store.snapshot().get(&write.key).is_none_or(|object| object.mod_revision != expected)
}
