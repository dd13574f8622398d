//! `Objects.Transact`: converts the call, and checks its keys as `Store` does. The API runs it.

use std::sync::Arc;

use api_proto::v1;
use api_proto::v1::object_condition::Expect;
use api_proto::v1::write::Write as Wire;
use api_rest::Api;
use api_rest::access::FAILED_WRITE;
use api_rest::transaction::{
    BYTES_MAX, CONDITIONS_MAX, Call, Condition, Done, Expectation, Failure, Transaction,
    WRITES_MAX, Write,
};
use axum::Router;
use http::Method;
use prost::Message;
use raft_node::Node;
use raft_state::store::Store;
use raft_state::txn::Op;
use raft_state::{Command, Feature, Txn};
use tonic::{Request, Status};

use crate::deadline::deadline;
use crate::grant_budget::GrantBudget;
use crate::grants::{Caller, Grants};
use crate::object_call::{ObjectCall, object_of};
use crate::options::Options;
use crate::rest_call::{RestCall, failure, invalid, refusal};
use crate::status::mark_not_applied;
use crate::target::{self, Namespace};
use crate::{audit, txn};

pub(super) const PATH: &str = "/trireme.v1.Objects/Transact";

pub(super) struct Service {
    api: Arc<Api>,
    node: Arc<Node>,
    budget: Arc<GrantBudget>,
}

pub(super) fn too_large() -> Status {
    refusal(api_rest::Status::too_large(BYTES_MAX))
}

/// Refuses an encoded request that is too large, or that would be once it is decoded.
pub(super) fn check_size(message: &[u8]) -> Result<(), Status> {
    if message.len() > BYTES_MAX {
        return Err(too_large());
    }
    // One more field may ask for a dry run.
    if api_memory::count_fields(message) > WRITES_MAX + CONDITIONS_MAX + 1 {
        return Err(refusal(api_rest::transaction::too_many_parts()));
    }
    Ok(())
}

impl Service {
    pub(super) fn new(api: Arc<Api>, options: &Options) -> Self {
        Self { api, node: options.node.clone(), budget: options.grant_budget.clone() }
    }

    /// `routes` are those of the Kubernetes API.
    pub(super) async fn run(
        &self,
        routes: &Router,
        request: Request<v1::TransactRequest>,
    ) -> Result<v1::TransactResponse, Status> {
        let until = deadline(request.metadata());
        let content = request.get_ref().encode_to_vec();
        let headers = request.metadata().as_ref();
        let call = Call::begin(self.api.clone(), headers, request.extensions(), &content, until);
        let call = call.await.map_err(refusal)?;
        drop(content);
        if !self.node.levels().allow(Feature::TRANSACTIONS) && !call.is_retry() {
            let level = Feature::TRANSACTIONS as u32;
            return Err(mark_not_applied(Status::failed_precondition(format!(
                "transactions need feature level {level}: upgrade all masters, and unset --level"
            ))));
        }

        let (rest, request) = RestCall::of(request);
        let rest = rest.with_same_credentials();
        let targets: Vec<_> = request.writes.iter().map(target_of).collect();
        let condition_targets =
            Vec::from_iter(request.conditions.iter().map(|it| it.target.clone()));
        let transaction = read(&rest, request)?;
        let keys = key_operations(&transaction);
        if !keys.then.is_empty() {
            audit::annotate_keys(&keys);
        }
        let caller = self.authorize_keys(&call, &transaction)?;
        // A store that has become full would refuse a retry.
        let mut _in_flight = None;
        if !transaction.dry_run && !call.is_retry() {
            let command = Command::EtcdTxn(keys);
            _in_flight = self.budget.admit(&*self.node, &caller, &command, until).await?;
        }

        match call.run(transaction).await {
            Ok(done) => Ok(response(done, &targets).await),
            Err(Failure { write, condition, status }) => {
                let mut refusal = failure(status["code"].as_u64().unwrap_or_default(), &status);
                let of_condition = condition.and_then(|index| condition_targets.get(index));
                if let Some(Some(target)) =
                    write.and_then(|index| targets.get(index)).or(of_condition)
                {
                    let explained =
                        target::explain(routes, rest, target, Namespace::Required, refusal);
                    refusal = Box::pin(explained).await;
                }
                Err(match (write, condition) {
                    (Some(index), _) => of_write(index, refusal),
                    (None, Some(index)) => of_part("condition", index, refusal),
                    (None, None) => refusal,
                })
            }
        }
    }

    /// Refuses keys for which the user has no grant.
    fn authorize_keys(&self, call: &Call, transaction: &Transaction) -> Result<Caller, Status> {
        if call.identity().is_in("system:masters") {
            return Ok(Caller::Administrator);
        }
        let caller = Caller::Grantee(Arc::new(Grants::of(call.grantee().clone())));
        let check = |txn: Txn| caller.check_txn(&txn, || self.node.snapshot());
        check(Txn { compares: transaction.compares.clone(), ..Txn::default() })?;
        for (index, write) in transaction.writes.iter().enumerate() {
            let then = Vec::from_iter(key_operation(write));
            check(Txn { then, ..Txn::default() }).map_err(|refusal| of_write(index, refusal))?;
        }
        Ok(caller)
    }
}

/// Names the write that has failed.
fn of_write(index: usize, refusal: Status) -> Status {
    let mut refusal = of_part("write", index, refusal);
    refusal.metadata_mut().insert(FAILED_WRITE, index.into());
    refusal
}

fn of_part(part: &str, index: usize, refusal: Status) -> Status {
    let message = format!("{part} {index}: {}", refusal.message());
    Status::with_metadata(refusal.code(), message, refusal.metadata().clone())
}

/// `None` for a write of keys.
fn target_of(write: &v1::Write) -> Option<v1::ObjectRef> {
    let target = match write.write.as_ref()? {
        Wire::Create(write) | Wire::Update(write) => &write.target,
        Wire::Patch(patch) => &patch.target,
        Wire::Delete(delete) => &delete.target,
        Wire::Put(_) | Wire::DeleteKeys(_) => return None,
    };
    target.clone()
}

fn key_operation(write: &Write) -> Option<Op> {
    match write {
        Write::Object(_) => None,
        Write::Put(put) => Some(Op::Put(put.clone())),
        Write::Delete(delete) => Some(Op::Delete(delete.clone())),
    }
}

fn key_operations(transaction: &Transaction) -> Txn {
    Txn { then: transaction.writes.iter().filter_map(key_operation).collect(), ..Txn::default() }
}

fn read(rest: &RestCall, request: v1::TransactRequest) -> Result<Transaction, Status> {
    let v1::TransactRequest { compares, conditions, writes, dry_run } = request;
    let compares = compares.into_iter().map(txn::compare).collect::<Result<_, _>>();
    let conditions = conditions.into_iter().enumerate().map(|(index, condition)| {
        read_condition(rest, condition).map_err(|refusal| of_part("condition", index, refusal))
    });
    let writes = writes.into_iter().enumerate().map(|(index, write)| {
        read_write(rest, write, dry_run)
            .map_err(|refusal| of_write(index, mark_not_applied(refusal)))
    });
    Ok(Transaction {
        compares: compares.map_err(mark_not_applied)?,
        conditions: conditions.collect::<Result<_, _>>()?,
        writes: writes.collect::<Result<_, _>>()?,
        dry_run,
    })
}

fn read_condition(rest: &RestCall, condition: v1::ObjectCondition) -> Result<Condition, Status> {
    let expectation = match condition.expect {
        Some(Expect::ResourceVersion(version)) => Expectation::ResourceVersion(version),
        Some(Expect::Uid(uid)) => Expectation::Uid(uid),
        Some(Expect::Absent(true)) => Expectation::Absent,
        Some(Expect::Absent(false)) | None => {
            return Err(invalid("a condition needs a resource_version, a uid, or absent"));
        }
    };
    let request = ObjectCall::new(rest.clone(), Method::GET, condition.target)?.into_request()?;
    Ok(Condition { request, expectation })
}

fn read_write(rest: &RestCall, write: v1::Write, is_dry: bool) -> Result<Write, Status> {
    let set_dry_run = |dry_run: &mut bool| {
        if std::mem::replace(dry_run, is_dry) && !is_dry {
            return Err(invalid("only a whole transaction can be a dry run"));
        }
        Ok(())
    };
    let call = match write.write.ok_or_else(|| invalid("a write must not be empty"))? {
        Wire::Put(put) => return Ok(Write::Put(txn::put(put)?)),
        Wire::DeleteKeys(delete) => return Ok(Write::Delete(txn::delete(delete)?)),
        Wire::Create(mut write) => {
            set_dry_run(&mut write.options.get_or_insert_default().dry_run)?;
            ObjectCall::create(rest.clone(), write)
        }
        Wire::Update(mut write) => {
            set_dry_run(&mut write.options.get_or_insert_default().dry_run)?;
            ObjectCall::update(rest.clone(), write)
        }
        Wire::Patch(mut patch) => {
            set_dry_run(&mut patch.options.get_or_insert_default().dry_run)?;
            ObjectCall::patch(rest.clone(), patch)
        }
        Wire::Delete(mut delete) => {
            set_dry_run(&mut delete.dry_run)?;
            ObjectCall::delete(rest.clone(), delete)
        }
    };
    Ok(Write::Object(Box::new(call?.into_request()?)))
}

/// `targets` has an item for each write.
async fn response(done: Done, targets: &[Option<v1::ObjectRef>]) -> v1::TransactResponse {
    let Done { succeeded, revision, results } = done;
    let results = match results {
        _ if !succeeded => Some(Vec::new()),
        Some(responses) => read_results(responses, targets).await,
        None => None,
    };
    let results_lost = results.is_none();
    v1::TransactResponse { succeeded, revision, results: results.unwrap_or_default(), results_lost }
}

async fn read_results(
    responses: Vec<axum::response::Response>,
    targets: &[Option<v1::ObjectRef>],
) -> Option<Vec<v1::Object>> {
    let mut responses = responses.into_iter();
    let mut results = Vec::with_capacity(targets.len());
    for target in targets {
        results.push(match target {
            Some(_) => object_of(responses.next()?).await.ok()?,
            None => v1::Object::default(),
        });
    }
    Some(results)
}
