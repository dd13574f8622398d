//! Transactions over objects and keys: all writes or none, if conditions hold.
//!
//! Each write of an object is a request that passes the filters and the handler of REST. The handler
//! stages its command, and one command commits all of them. If an object has changed by then, its
//! write is staged again. Results are built from the stored versions, as for a retry in REST.
//!
//! The caller authenticates the call, and authorizes its keys.

mod attempt;
mod condition;
mod keys;
mod note;
mod object_request;
mod object_write;
mod scope;

use std::sync::Arc;
use std::time::Instant;

use api_json::Value;
use axum::response::Response;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Extensions, HeaderMap};
use panic_boundary::{Part, contain_future};
use raft_state::Revision;
use raft_state::txn::{Compare, Delete, Put};

use self::attempt::Attempt;
pub use self::condition::{Condition, Expectation};
use crate::access::Grantee;
use crate::audit::annotate;
use crate::authentication::Impersonator;
use crate::request::request_id::{self, IdForms};
use crate::{Api, Identity, Status};

/// The most writes. etcd allows 128 operations.
pub const WRITES_MAX: usize = 100;
/// The most conditions: enough for one on each key of a list that a program has read.
pub const CONDITIONS_MAX: usize = 1000;
/// The most that a transaction may send, and may store: the limit of one body in REST.
pub const BYTES_MAX: usize = 3 << 20;

/// The annotation that the audit events of one transaction share.
const AUDIT_KEY: &str = "trireme.io/transaction";

/// The refusal of a transaction above [`WRITES_MAX`] or [`CONDITIONS_MAX`].
pub fn too_many_parts() -> Status {
    Status::bad_request(format!(
        "a transaction has at most {WRITES_MAX} writes and {CONDITIONS_MAX} conditions"
    ))
}

/// What a client asks for.
#[derive(Default)]
pub struct Transaction {
    /// The conditions on keys.
    pub compares: Vec<Compare>,
    pub conditions: Vec<Condition>,
    pub writes: Vec<Write>,
    /// If set, each request of `writes` must ask for a dry run too.
    pub dry_run: bool,
}

pub enum Write {
    /// A POST, PUT, PATCH or DELETE of one object, as REST takes it.
    Object(Box<http::Request<Bytes>>),
    Put(Put),
    Delete(Delete),
}

/// The outcome of a transaction that was not refused.
pub struct Done {
    /// Whether its conditions held.
    pub succeeded: bool,
    /// The store's revision at its end.
    pub revision: Revision,
    /// REST's response to each write of an object, in order. `None` when they are lost.
    pub results: Option<Vec<Response>>,
}

/// The failure of a transaction.
#[derive(Debug)]
pub struct Failure {
    /// The index of the write that has failed.
    pub write: Option<usize>,
    /// The index of the condition on an object that is refused.
    pub condition: Option<usize>,
    /// A `metav1.Status`.
    pub status: Value,
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        Refused::from(status).into()
    }
}

/// One call that runs a transaction.
pub struct Call {
    api: Arc<Api>,
    identity: Identity,
    impersonator: Option<Identity>,
    grantee: Arc<Grantee>,
    id: Option<IdForms>,
    /// The value of [`AUDIT_KEY`].
    audit_id: String,
    deadline: Instant,
}

impl Call {
    /// Waits until this master has every write that was acknowledged before the call. `extensions`
    /// must have its [`Identity`]. `content` is the whole request, to which a request id is bound.
    ///
    /// # Errors
    /// Without an identity or a quorum, for an invalid id, and when the user has too many calls.
    pub fn begin<'a>(
        api: Arc<Api>,
        headers: &'a HeaderMap,
        extensions: &'a Extensions,
        content: &'a [u8],
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Self, Status>> {
        Box::pin(async move {
            let identity = extensions.get::<Identity>().ok_or_else(Status::unauthorized)?.clone();
            let mut id = None;
            if headers.contains_key(&request_id::HEADER) {
                let content = [b"Transact", content];
                let forms = request_id::parse(headers, &identity, &content, &*api.config.keyring)?;
                id = Some(forms.of_attempt(extensions.get().copied()));
            }
            let audit_id = api.config.uid();
            annotate(AUDIT_KEY, &audit_id);

            let grantee = Grantee::admit(api.clone(), identity.clone(), extensions, deadline);
            let grantee = Arc::new(grantee.await?);
            let impersonator = extensions.get().map(|Impersonator(sender)| sender.clone());
            Ok(Self { api, identity, impersonator, grantee, id, audit_id, deadline })
        })
    }

    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The user's grants of keys.
    pub fn grantee(&self) -> &Arc<Grantee> {
        &self.grantee
    }

    /// Whether an earlier attempt with the same id has an outcome, which [`Call::run`] repeats.
    pub fn is_retry(&self) -> bool {
        let is_known = |id| matches!(request_id::find(&*self.api.store, id), Ok(Some(_)));
        self.id.as_ref().is_some_and(is_known)
    }

    /// Runs the transaction. The cluster's feature level must allow transactions.
    ///
    /// # Errors
    /// As in REST, a failure with a code below 500 has changed nothing.
    pub fn run(&self, transaction: Transaction) -> BoxFuture<'_, Result<Done, Failure>> {
        let run = Box::pin(async move { Attempt::new(self, transaction)?.run().await });
        Box::pin(async move {
            let contained = contain_future(Part::Request, run).await;
            contained.unwrap_or_else(|panic| Err(Status::from(panic).into()))
        })
    }
}

/// The refusal of a transaction, while it is served.
struct Refused {
    write: Option<usize>,
    condition: Option<usize>,
    status: Status,
}

impl Refused {
    fn of_write(index: usize, status: Status) -> Self {
        Self { write: Some(index), ..status.into() }
    }

    fn of_condition(index: usize, status: Status) -> Self {
        Self { condition: Some(index), ..status.into() }
    }
}

impl From<Status> for Refused {
    fn from(status: Status) -> Self {
        Self { write: None, condition: None, status }
    }
}

impl From<Refused> for Failure {
    fn from(Refused { write, condition, status }: Refused) -> Self {
        Self { write, condition, status: status.to_json() }
    }
}
