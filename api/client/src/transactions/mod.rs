//! Transactions over objects and keys.

mod atomically;
pub mod condition;
mod transaction;
pub mod write;

use api_proto::v1;

use self::condition::Condition;
pub use self::transaction::Transaction;
use crate::error::{is_unknown_call, old_master};
use crate::masters::RetryPolicy;
use crate::objects::objects_client;
use crate::{Client, Error};

impl Client {
    /// Makes all of the writes if all conditions hold, and otherwise none. Check `succeeded`: a
    /// condition that does not hold is no error.
    ///
    /// ```no_run
    /// # use api_client::{Client, Error, Lock, v1, write};
    /// # async fn example(client: Client, lock: Lock, job: v1::ObjectRef) -> Result<(), Error> {
    /// let writes = [write::delete_object(job), write::put("/jobs/last", "done")];
    /// if !client.transact([lock.guard().into()], writes).await?.succeeded {
    ///     eprintln!("the lock was lost");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::OutcomeUnknown`] when it may have been applied; with any other error it was not.
    /// [`Error::WriteFailed`] names the write that the API has refused. `FAILED_PRECONDITION` or
    /// `UNIMPLEMENTED` while a master runs 0.6.0.
    pub async fn transact(
        &self,
        conditions: impl IntoIterator<Item = Condition>,
        writes: impl IntoIterator<Item = v1::Write>,
    ) -> Result<v1::TransactResponse, Error> {
        self.send_transaction(request(conditions, writes)).await
    }

    /// As [`Client::transact`], but only checks the conditions and the writes.
    ///
    /// # Errors
    /// As [`Client::transact`], but never an unknown outcome.
    pub async fn dry_run(
        &self,
        conditions: impl IntoIterator<Item = Condition>,
        writes: impl IntoIterator<Item = v1::Write>,
    ) -> Result<v1::TransactResponse, Error> {
        let request = v1::TransactRequest { dry_run: true, ..request(conditions, writes) };
        self.send_transaction(request).await
    }

    async fn send_transaction(
        &self,
        request: v1::TransactRequest,
    ) -> Result<v1::TransactResponse, Error> {
        let is_read = request.dry_run || request.writes.is_empty();
        let retry = if is_read { RetryPolicy::Read } else { RetryPolicy::ObjectWrite };
        let send = |channel, request| async move {
            match objects_client(channel).transact(request).await {
                Err(status) if is_unknown_call(&status) => Err(old_master("transactions")),
                response => response,
            }
        };
        self.masters.call(retry, request, send).await
    }
}

fn request(
    conditions: impl IntoIterator<Item = Condition>,
    writes: impl IntoIterator<Item = v1::Write>,
) -> v1::TransactRequest {
    let mut request =
        v1::TransactRequest { writes: writes.into_iter().collect(), ..Default::default() };
    for condition in conditions {
        match condition {
            Condition::Keys(compare) => request.compares.push(compare),
            Condition::Object(condition) => request.conditions.push(condition),
        }
    }
    request
}
