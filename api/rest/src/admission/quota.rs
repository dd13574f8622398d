//! ResourceQuota: an object and the usage of its quotas are written by one command, over the revisions of the quotas that had
//! room for it. So no two writes take the same room, through whichever masters, and a write that fails takes none.

use std::hash::{DefaultHasher, Hash, Hasher};

use api_admission::Operation;
use api_admission::quota::{Write, charge};
use api_json::Value;
use api_kinds::core::resource_quota::RESOURCE_QUOTA;
use planted_bugs::planted;
use raft_state::{Action, Command, Expect, ObjectCommand, Outcome, Revision, Snapshot};

use super::chain::current_snapshot;
use super::request::Request;
use crate::storage::codec::{self, EncodedObject};
use crate::storage::write::{self, WriteError};
use crate::{Api, Status};

/// After so many writes that had to queue, a master lets the others in. The leader learns of each commit first, and would win
/// every race for a quota for as long as it has writes waiting.
const TURNS_MAX: u32 = 8;

/// Writes an object, and charges it to the quotas of its namespace.
pub(crate) async fn put(
    api: &Api,
    request: &Request<'_>,
    object: &Value,
    expect: Expect,
    encoded: &EncodedObject,
) -> Result<Revision, WriteError> {
    let context = request.context;
    if charges(api, request, object, &api.store.snapshot()).is_ok_and(|charges| charges.is_empty()) {
        return write::put(api, context, request.name, expect, encoded).await;
    }
    let key = context.key(request.name);
    let action = Action::Put(encoded.payload(context.kind, key.as_bytes(), &*api.config.keyring));
    let command = ObjectCommand { key: key.into(), epoch: context.epoch, expect, action };
    Box::pin(put_charged(api, request, object, command)).await
}

/// Refuses a dry run that would not fit.
pub(super) fn check(api: &Api, request: &Request<'_>, object: &Value) -> Result<(), Status> {
    match (request.operation, request.subresource) {
        (Operation::Create, "") | (Operation::Update, _) => {
            charges(api, request, object, &api.store.snapshot()).map(drop)
        }
        _ => Ok(()),
    }
}

/// The updates of the quotas that a write uses more of.
fn charges(api: &Api, request: &Request<'_>, new: &Value, snapshot: &Snapshot) -> Result<Vec<ObjectCommand>, Status> {
    let write = Write { kind: request.context.kind, subresource: request.subresource, new, old: request.old };
    let mut commands = Vec::new();
    if !write.may_consume() || !api.config.admission.is_enabled("ResourceQuota") {
        return Ok(commands);
    }
    for entry in snapshot.range(RESOURCE_QUOTA.key(&request.context.namespace, "").as_bytes(), None) {
        let mut quota = codec::decode(&RESOURCE_QUOTA, entry)?;
        let Some(used) = charge(&quota, &write, api.now_us()).map_err(|refusal| request.refused(refusal))? else {
            continue;
        };
        quota["status"]["used"] = used.to_json();
        let payload =
            codec::encode(&RESOURCE_QUOTA, &quota)?.payload(&RESOURCE_QUOTA, &entry.key, &*api.config.keyring);
        let epoch = request.context.epoch;
        let expect = if planted!(QuotaChargedBlindly) { Expect::Any } else { Expect::At(entry.mod_revision) };
        commands.push(ObjectCommand { key: entry.key.clone(), epoch, expect, action: Action::Put(payload) });
    }
    Ok(commands)
}

/// Tries until the quotas refuse the object or stand still for one commit. The deadline of the request bounds that.
async fn put_charged(
    api: &Api,
    request: &Request<'_>,
    object: &Value,
    put: ObjectCommand,
) -> Result<Revision, WriteError> {
    let _turn = take_turn(api, request).await.map_err(WriteError::OnSnapshot)?;
    loop {
        let charges = match charges(api, request, object, &api.store.snapshot()) {
            Ok(charges) => Ok(charges),
            Err(_) => current_snapshot(api, request).await.and_then(|current| charges(api, request, object, &current)),
        };
        let charges = charges.map_err(WriteError::OnSnapshot)?;
        if !(api.config.all_know_atomic_writes)() {
            match charge_apart(api, request, charges).await? {
                true => return propose(api, request, Command::Object(put)).await,
                false => continue,
            }
        }
        let commands = std::iter::once(&put).chain(&charges).cloned().collect();
        match propose(api, request, Command::Objects(commands)).await {
            Err(WriteError::Refused(_)) if charges.iter().any(|charge| is_outdated(api, charge)) => {}
            outcome => return outcome,
        }
    }
}

/// While a master of an earlier build is a member, quotas are charged before the object is written, as kube-apiserver does.
/// Returns false when one of them has changed.
async fn charge_apart(api: &Api, request: &Request<'_>, charges: Vec<ObjectCommand>) -> Result<bool, WriteError> {
    for charge in charges {
        match propose(api, request, Command::Object(charge.clone())).await {
            Err(WriteError::Refused(_)) if is_outdated(api, &charge) => return Ok(false),
            outcome => outcome?,
        };
    }
    Ok(true)
}

fn is_outdated(api: &Api, charge: &ObjectCommand) -> bool {
    api.store.snapshot().get(&charge.key).is_none_or(|quota| Expect::At(quota.mod_revision) != charge.expect)
}

/// Queues behind this master's other writes to the same quotas, with which a race would only waste commits.
async fn take_turn<'a>(api: &'a Api, request: &Request<'_>) -> Result<tokio::sync::MutexGuard<'a, u32>, Status> {
    let mut hasher = DefaultHasher::new();
    request.context.namespace.hash(&mut hasher);
    let queue = &api.quota_queues[hasher.finish() as usize % api.quota_queues.len()];
    if let Ok(turn) = queue.try_lock() {
        return Ok(turn);
    }
    let mut turns = queue.lock().await;
    *turns = (*turns + 1) % TURNS_MAX;
    if *turns == 0 {
        // One round trip for another master to learn of the last commit, and one for its proposal to arrive.
        current_snapshot(api, request).await?;
        current_snapshot(api, request).await?;
    }
    Ok(turns)
}

async fn propose(api: &Api, request: &Request<'_>, command: Command) -> Result<Revision, WriteError> {
    let outcomes = api.store.propose(vec![command], request.context.deadline).await;
    match outcomes.map_err(|error| WriteError::Final(Status::proposing(&error)))?.pop() {
        Some(Outcome::Done { revision }) => Ok(revision),
        Some(Outcome::Refused(refusal)) => Err(WriteError::Refused(refusal)),
        other => Err(WriteError::Final(Status::internal(format!("an object command came to {other:?}")))),
    }
}
