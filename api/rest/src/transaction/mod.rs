//! Transactions over objects and keys: all writes or none, if conditions hold.
//!
//! Each write of an object is a request that passes the filters and the handler of REST. The handler
//! stages its command, and one command commits all of them. If an object has changed by then, its
//! write is staged again. Results are built from the stored versions, as for a retry in REST.
//!
//! The caller authenticates the call, and authorizes its keys.

mod attempt;
mod call;
mod condition;
mod failure;
mod keys;
mod note;
mod object_request;
mod object_write;
mod parts;
mod scope;

use futures::future::BoxFuture;
use panic_boundary::{Part, contain_future};

use self::attempt::Attempt;
pub use self::call::Call;
pub use self::condition::{Condition, Expectation};
pub use self::failure::Failure;
pub use self::parts::{
    BYTES_MAX, CONDITIONS_MAX, Done, Transaction, WRITES_MAX, Write, too_many_parts,
};
use crate::Status;

impl Call {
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
