//! Writing one object: a command to the store, and its result.

use std::time::Instant;

use api_json::{Map, Value};
use bytes::Bytes;
use raft_state::store::memory_budget::{Exemption, MemoryUsage};
use raft_state::store::{ProposeError, Store};
use raft_state::{Action, Author, Command, Expect, ObjectCommand, Outcome, Refusal, Revision};

use super::attribution::author;
use super::codec::EncodedObject;
pub(crate) use super::write_error::WriteError;
use crate::authorization::{Attributes, allowed};
use crate::request::Context;
use crate::{Api, Status};

/// The result of a write.
#[derive(Clone, Debug)]
pub(crate) struct Written {
    /// The object as clients get it.
    pub(crate) bytes: Bytes,
    /// Its revision, which is the old one when nothing changed.
    pub(crate) revision: Revision,
    pub(crate) created: bool,
    pub(crate) warnings: Vec<String>,
}

/// Proposes one command on an object.
pub(crate) async fn propose(
    api: &Api,
    context: &Context,
    key: String,
    expect: Expect,
    action: Action,
) -> Result<Revision, WriteError> {
    commit_for(api, context, command(context, key, expect, action), || vec![author(context)]).await
}

/// Proposes the command of a request, with its authors and its precondition.
pub(crate) async fn commit_for(
    api: &Api,
    context: &Context,
    command: Command,
    authors: impl FnOnce() -> Vec<Author>,
) -> Result<Revision, WriteError> {
    commit_exempt(api, context, command, exemption(api, context), authors).await
}

/// What the user of a request may write to a full store.
fn exemption(api: &Api, context: &Context) -> Option<Exemption> {
    // Built-in components act for tenants too. The store knows their writes by the epoch.
    if context.identity.is_built_in || context.epoch.is_some() {
        return None;
    }
    if context.identity.node().is_some() {
        return Some(Exemption::Node);
    }

    let everything = Attributes::everything();
    let is_full = api.store.memory_usage().is_some_and(MemoryUsage::is_full);
    (is_full && allowed(api, &context.identity, everything)).then_some(Exemption::Administrator)
}

async fn commit_exempt(
    api: &Api,
    context: &Context,
    command: Command,
    exemption: Option<Exemption>,
    authors: impl FnOnce() -> Vec<Author>,
) -> Result<Revision, WriteError> {
    if let Some(staging) = &context.staging {
        return staging.stage(&*api.store, command, exemption);
    }

    let commit = |command| {
        let commands = vec![api.attributed(command, authors)];
        let proposed = match exemption {
            Some(exemption) => api.store.propose_exempt(commands, exemption, context.deadline),
            None => api.store.propose(commands, context.deadline),
        };
        async { first_revision(proposed.await) }
    };

    if let Some(write) = context.identified.as_ref().filter(|write| write.awaits(context.kind)) {
        return match commit(write.wrap(command)).await {
            // Either another attempt was first, and the client gets its outcome, or the feature
            // level has dropped.
            Err(WriteError::Refused(Refusal::PRECONDITION_FAILED)) => Err(WriteError::OnSnapshot(
                Status::unavailable("the request id was not accepted; try again"),
            )),
            result => result.inspect(|_| write.set_committed()),
        };
    }
    match context.unconfirmed() {
        Some(attempt) => attempt.commit(&*api.store, command, commit).await,
        None => commit(command).await,
    }
}

/// The command of a request on one object.
pub(crate) fn command(context: &Context, key: String, expect: Expect, action: Action) -> Command {
    Command::Object(ObjectCommand { key: Bytes::from(key), epoch: context.epoch, expect, action })
}

/// Proposes a command on one object or several, and returns the revision of the first.
pub(crate) async fn commit(
    store: &dyn Store,
    command: Command,
    deadline: Instant,
) -> Result<Revision, WriteError> {
    first_revision(store.propose(vec![command], deadline).await)
}

fn first_revision(proposed: Result<Vec<Outcome>, ProposeError>) -> Result<Revision, WriteError> {
    let outcomes =
        proposed.map_err(|error| WriteError::Final(Status::from_propose_error(&error)))?;
    match outcomes.into_iter().next() {
        Some(Outcome::Done { revision }) => Ok(revision),
        Some(Outcome::Refused(refusal)) => Err(WriteError::Refused(refusal)),
        other => Err(WriteError::Final(Status::internal(format!(
            "unexpected outcome of a write: {other:?}"
        )))),
    }
}

/// Proposes to store an object under its name.
pub(crate) async fn put(
    api: &Api,
    context: &Context,
    name: &str,
    expect: Expect,
    encoded: &EncodedObject,
) -> Result<Revision, WriteError> {
    let key = context.key(name);
    let payload = encoded.payload(context.kind, key.as_bytes(), &*api.config.keyring);
    propose(api, context, key, expect, Action::Put(payload)).await
}

/// As [`put`], for an object that a deletion has marked as terminating. A full store accepts it.
pub(crate) async fn put_terminating(
    api: &Api,
    context: &Context,
    name: &str,
    expect: Expect,
    encoded: &EncodedObject,
) -> Result<Revision, WriteError> {
    let key = context.key(name);
    let payload = encoded.payload(context.kind, key.as_bytes(), &*api.config.keyring);
    let command = command(context, key, expect, Action::Put(payload));
    commit_exempt(api, context, command, Some(Exemption::Deletion), || vec![author(context)]).await
}

/// `metadata` of an object, created when it is missing.
pub(crate) fn metadata(object: &mut Value) -> &mut Map {
    if !object["metadata"].is_object() {
        object["metadata"] = Value::Object(Map::new());
    }
    match &mut object["metadata"] {
        Value::Object(map) => map,
        _ => unreachable!("made an object above"),
    }
}
