//! ResourceQuota: objects and the usage of their quotas are written by one command, if the quotas
//! have room for them when it is applied. So no two writes take the same room, even through
//! different masters, and a write that fails takes none.

mod atomic;
mod ledger;
mod sum;

use api_admission::Operation;
use api_admission::quota::Demand;
use api_json::Value;
use raft_state::{Action, Expect, ObjectCommand, Revision};

pub(crate) use self::ledger::demand;
pub(crate) use self::sum::QuotaSum;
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
    if let Some(staging) = &context.staging {
        let staged = Box::pin(write::put(api, context, request.name, expect, encoded)).await;
        return staged.inspect(|_| staging.set_demand(Some(demand)));
    }

    let key = context.key(request.name);
    let action = Action::Put(encoded.payload(context.kind, key.as_bytes(), &*api.config.keyring));
    let command = ObjectCommand { key: key.into(), epoch: context.epoch, expect, action };
    Box::pin(atomic::put(api, request, &demand, &command)).await
}

/// Refuses a dry run that would not fit. A transaction checks the sum of its writes.
pub(super) fn check(api: &Api, request: &Request<'_>, object: &Value) -> Result<(), Status> {
    let is_charged = matches!(
        (request.operation, request.subresource),
        (Operation::Create, "") | (Operation::Update, _)
    );
    let demand = if is_charged { demand(api, request, object) } else { None };
    if let Some(staging) = &request.context.staging {
        staging.set_demand(demand);
    } else if let Some(demand) = demand {
        ledger::at(request, &demand, &api.store.snapshot())?;
    }
    Ok(())
}
