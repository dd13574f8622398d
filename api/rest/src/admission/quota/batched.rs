//! Batched quota charging. The request that holds the namespace's lock also commits the writes queued behind it, in one command.

use std::sync::Arc;
use std::time::Duration;

use api_admission::quota::Demand;
use futures::FutureExt;
use raft_state::{Command, Expect, ObjectCommand, Revision, Snapshot};
use tokio::time::Instant;

use super::ledger::Ledger;
use crate::Api;
use crate::admission::request::Request;
use crate::storage::attribution::{api_server, author};
use crate::storage::quota_queue::{Commit, QueuedWrite};
use crate::storage::write::{WriteError, commit};

/// The objects of one command, at most: half a log entry.
const BYTES_MAX: usize = 512 << 10;
/// A command has the latest deadline of its writes, so only those share it whose deadlines are this close.
const DEADLINES_APART_MAX: Duration = Duration::from_secs(1);

/// Tries until the quotas refuse the object or stand still for one commit. The deadline of the request bounds that.
pub(super) async fn put(
    api: &Api,
    request: &Request<'_>,
    demand: Box<Demand>,
    command: ObjectCommand,
    bytes: usize,
) -> Result<Revision, WriteError> {
    let (context, queue) = (request.context, api.quota_queues.of(&request.context.namespace));
    let offered = queue.join(QueuedWrite {
        namespace: context.namespace.clone(),
        demand,
        command,
        author: author(context),
        bytes,
        deadline: context.deadline,
        place: Default::default(),
    });
    let mut turn = queue.turn().await;
    // Bound after the turn, to be dropped before it: the next turn must not take along a write that was refused.
    let own = offered;
    if let Some(outcome) = own.outcome().await {
        return outcome;
    }
    turn.yield_to_other_masters(&*api.store, context.deadline).await?;
    let (mut ledger, mut takes_others) = (Ledger::current(api, request, &own.demand).await?, true);
    loop {
        let others = if takes_others { queue.waiting() } else { Vec::new() };
        let writes = gather(api, &mut ledger, &own, others);
        let charges = ledger.charges();
        let quotas = charges.iter().map(|charge| charge.command(api, request)).collect::<Result<_, _>>()?;
        let begun = Instant::now();
        match propose(api, &writes, quotas).await {
            Err(WriteError::Refused(_)) if charges.iter().any(|charge| charge.is_outdated(api)) => {}
            // The refusal may be another write's.
            Err(WriteError::Refused(_)) if writes.len() > 1 => takes_others = false,
            outcome => {
                if let Some(charge) = charges.first().filter(|_| outcome.is_ok()) {
                    turn.record_charge(&charge.over, writes.len(), begun.elapsed());
                }
                return outcome;
            }
        }
        // The refused command has confirmed this snapshot. During another round there could be room again, for another lost race.
        ledger = Ledger::at(request, &own.demand, &api.store.snapshot()).map_err(WriteError::OnSnapshot)?;
    }
}

/// The first write, and those of the others that can succeed with it. The rest get their answers in turns of their own.
fn gather(
    api: &Api,
    ledger: &mut Ledger,
    first: &Arc<QueuedWrite>,
    others: Vec<Arc<QueuedWrite>>,
) -> Vec<Arc<QueuedWrite>> {
    let snapshot = api.store.snapshot();
    let (mut writes, mut bytes) = (vec![first.clone()], first.bytes);
    for other in others {
        if bytes + other.bytes <= BYTES_MAX
            && are_alike(first, &other)
            && writes.iter().all(|taken| taken.command.key != other.command.key)
            && is_expected(&other.command, &snapshot)
            && ledger.add(&other.demand).is_ok()
        {
            bytes += other.bytes;
            writes.push(other);
        }
    }
    writes
}

fn are_alike(a: &QueuedWrite, b: &QueuedWrite) -> bool {
    (&a.namespace, a.command.epoch) == (&b.namespace, b.command.epoch)
        && a.deadline.max(b.deadline) - a.deadline.min(b.deadline) <= DEADLINES_APART_MAX
}

fn is_expected(command: &ObjectCommand, snapshot: &Snapshot) -> bool {
    command.expect == snapshot.get(&command.key).map_or(Expect::Absent, |entry| Expect::At(entry.mod_revision))
}

/// Proposes the writes and then their quotas, and gives each write its place.
fn propose(api: &Api, writes: &[Arc<QueuedWrite>], quotas: Vec<ObjectCommand>) -> Commit {
    let command = Command::Objects(writes.iter().map(|write| write.command.clone()).chain(quotas).collect());
    let authors = || writes.iter().map(|write| write.author.clone()).chain([api_server()]).collect();
    let command = api.attributed(command, authors);
    let deadline = writes.iter().fold(writes[0].deadline, |latest, write| latest.max(write.deadline));
    let store = api.store.clone();
    let commit = async move { commit(&*store, command, deadline).await }.boxed().shared();
    for (write, position) in writes.iter().zip(0..) {
        *write.place.lock() = Some((commit.clone(), position));
    }
    commit
}
