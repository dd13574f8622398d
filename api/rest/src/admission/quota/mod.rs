//! ResourceQuota: objects and the usage of their quotas are written by one command, if the quotas
//! have room for them when it is applied. So no two writes take the same room, even through
//! different masters, and a write that fails takes none.

mod atomic;
mod ledger;

use api_admission::Operation;
use api_admission::quota::Demand;
use api_json::Value;
use raft_state::{Action, Expect, ObjectCommand, Revision};

pub(crate) use self::ledger::demand;
use super::request::Request;
use crate::storage::codec::EncodedObject;
use crate::storage::write::{self, WriteError};
use crate::{Api, Status};

/// Writes an object, and charges its [`demand`] to the quotas of its namespace.
pub(crate) async fn charge_and_commit(
    api: &Api,
    request: &Request<'_>,
    demand: Option<Box<Demand>>,
    expect: Expect,
    encoded: &EncodedObject,
) -> Result<Revision, WriteError> {
    let context = request.context;
    let Some(demand) = demand else {
        return write::put(api, context, request.name, expect, encoded).await;
    };

    let key = context.key(request.name);
    let action = Action::Put(encoded.payload(context.kind, key.as_bytes(), &*api.config.keyring));
    let command = ObjectCommand { key: key.into(), epoch: context.epoch, expect, action };
    Box::pin(atomic::put(api, request, &demand, &command)).await
}

/// Refuses a dry run that would not fit.
pub(super) fn check(api: &Api, request: &Request<'_>, object: &Value) -> Result<(), Status> {
    let is_charged = matches!(
        (request.operation, request.subresource),
        (Operation::Create, "") | (Operation::Update, _)
    );
    if is_charged && let Some(demand) = demand(api, request, object) {
        ledger::at(request, &demand, &api.store.snapshot())?;
    }
    Ok(())
}
