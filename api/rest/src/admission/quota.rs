//! ResourceQuota: an object and the usage of its quotas are written by one command, over the revisions of the quotas that had
//! room for it. So no two writes take the same room, through whichever masters, and a write that fails takes none.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use api_admission::Operation;
use api_admission::quota::{PENDING_CHARGES, Write, charge};
use api_json::Value;
use api_kinds::core::resource_quota::RESOURCE_QUOTA;
use planted_bugs::planted;
use raft_state::{Action, Command, Entry, Expect, ObjectCommand, Outcome, Revision, Snapshot};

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

/// A changed quota, to be written over the version that it was made from.
struct Charge {
    over: Arc<Entry>,
    quota: Value,
}

impl Charge {
    fn command(&self, api: &Api, request: &Request<'_>) -> Result<ObjectCommand, WriteError> {
        let key = self.over.key.clone();
        let encoded = codec::encode(&RESOURCE_QUOTA, &self.quota).map_err(WriteError::OnSnapshot)?;
        let action = Action::Put(encoded.payload(&RESOURCE_QUOTA, &key, &*api.config.keyring));
        let expect = if planted!(QuotaChargedBlindly) { Expect::Any } else { Expect::At(self.over.mod_revision) };
        Ok(ObjectCommand { key, epoch: request.context.epoch, expect, action })
    }

    fn is_outdated(&self, api: &Api) -> bool {
        api.store.snapshot().get(&self.over.key).is_none_or(|quota| quota.mod_revision != self.over.mod_revision)
    }

    /// Writes the quota alone, with a change to its number of pending charges. Returns false when it has changed.
    async fn write_apart(mut self, api: &Api, request: &Request<'_>, change: i64) -> Result<bool, WriteError> {
        let metadata = write::metadata(&mut self.quota);
        let mut annotations =
            metadata.remove("annotations").and_then(|all| all.as_object().cloned()).unwrap_or_default();
        let before = annotations.remove(PENDING_CHARGES).and_then(|count| count.as_str()?.parse::<i64>().ok());
        if let pending @ 1.. = before.unwrap_or(0).saturating_add(change) {
            annotations.insert(PENDING_CHARGES, pending.to_string().into());
        }
        if !annotations.is_empty() {
            metadata.insert("annotations", annotations.into());
        }
        match propose(api, request, Command::Object(self.command(api, request)?)).await {
            Err(WriteError::Refused(_)) if self.is_outdated(api) => Ok(false),
            outcome => outcome.map(|_| true),
        }
    }
}

/// The updates of the quotas that a write uses more of.
fn charges(api: &Api, request: &Request<'_>, new: &Value, snapshot: &Snapshot) -> Result<Vec<Charge>, Status> {
    let write = Write { kind: request.context.kind, subresource: request.subresource, new, old: request.old };
    let mut charges = Vec::new();
    if !write.may_consume() || !api.config.admission.is_enabled("ResourceQuota") {
        return Ok(charges);
    }
    for entry in snapshot.range(RESOURCE_QUOTA.key(&request.context.namespace, "").as_bytes(), None) {
        let mut quota = codec::decode(&RESOURCE_QUOTA, entry)?;
        let Some(used) = charge(&quota, &write, api.now_us()).map_err(|refusal| request.refused(refusal))? else {
            continue;
        };
        quota["status"]["used"] = used.to_json();
        charges.push(Charge { over: entry.clone(), quota });
    }
    Ok(charges)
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
            match put_apart(api, request, charges, &put).await? {
                Some(revision) => return Ok(revision),
                None => continue,
            }
        }
        let quotas = charges.iter().map(|charge| charge.command(api, request));
        let commands = std::iter::once(Ok(put.clone())).chain(quotas).collect::<Result<Vec<_>, _>>()?;
        match propose(api, request, Command::Objects(commands)).await {
            Err(WriteError::Refused(_)) if charges.iter().any(|charge| charge.is_outdated(api)) => {}
            outcome => return outcome,
        }
    }
}

/// While a master of an earlier build may be a member, quotas are charged before the object is written, and their charges are
/// pending in between. Returns `None` when one of them has changed.
async fn put_apart(
    api: &Api,
    request: &Request<'_>,
    charges: Vec<Charge>,
    put: &ObjectCommand,
) -> Result<Option<Revision>, WriteError> {
    let (wanted, mut charged) = (charges.len(), Vec::new());
    for charge in charges {
        let key = charge.over.key.clone();
        if !charge.write_apart(api, request, 1).await? {
            break;
        }
        charged.push(key);
    }
    let outcome = match charged.len() == wanted {
        true => propose(api, request, Command::Object(put.clone())).await.map(Some),
        false => Ok(None),
    };
    // A write without an outcome may still be applied.
    if !matches!(outcome, Err(WriteError::Final(_))) {
        for key in charged {
            settle(api, request, &key).await;
        }
    }
    outcome
}

/// Ends a pending charge. If that fails, the quota controller ends it later.
async fn settle(api: &Api, request: &Request<'_>, key: &[u8]) {
    loop {
        let Some(over) = api.store.snapshot().get(key).cloned() else { return };
        let Ok(quota) = codec::decode(&RESOURCE_QUOTA, &over) else { return };
        let written = Charge { over, quota }.write_apart(api, request, -1).await;
        if !matches!(written, Ok(false)) {
            return;
        }
    }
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
