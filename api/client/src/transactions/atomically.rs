//! Optimistic concurrency: read, decide and write, again until nothing has come in between.

use std::time::{Duration, Instant};

use api_proto::v1;

use super::{Condition, Transaction};
use crate::masters::Backoff;
use crate::{Client, Error};

impl Client {
    /// Runs `decide`, and commits its writes if the guards hold and all that it has read is
    /// unchanged. Otherwise it runs again, within the client's timeout. Returns its result, and the
    /// revision of the commit.
    ///
    /// `decide` must have no other effects. Its reads may be of different moments, but such an
    /// attempt is always repeated, also if it has failed.
    ///
    /// ```no_run
    /// # use api_client::{Client, Error, Lock, write};
    /// # async fn example(client: Client, lock: Lock) -> Result<(), Error> {
    /// let take_job = |transaction: api_client::Transaction| async move {
    ///     let Some(job) = transaction.get("/jobs/next").await? else { return Ok(false) };
    ///     transaction.write(write::delete("/jobs/next"));
    ///     transaction.write(write::put("/jobs/running", job.value));
    ///     Ok::<_, Error>(true)
    /// };
    /// let (has_job, revision) = client.atomically([lock.guard().into()], take_job).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The error of `decide`, [`Error::GuardFailed`], or as [`Client::transact`]. Only after
    /// [`Error::OutcomeUnknown`] may the writes have been applied.
    pub async fn atomically<T, E, F>(
        &self,
        guards: impl IntoIterator<Item = Condition>,
        mut decide: impl FnMut(Transaction) -> F,
    ) -> Result<(T, u64), E>
    where
        E: From<Error>,
        F: Future<Output = Result<T, E>>,
    {
        let guards: Vec<Condition> = guards.into_iter().collect();
        // Each attempt is another request, and needs its own id.
        let client = self.with_request_id("")?;
        let deadline = client.masters.deadline();
        let mut backoff = Backoff::new(1);
        loop {
            let transaction = Transaction::new(client.clone(), deadline);
            let decision = decide(transaction.clone()).await;
            let (reads, writes) = transaction.finish();
            let conditions = [&guards[..], &reads[..]].concat();

            let failure = match decision {
                Ok(result) => match commit(&client.until(deadline), &conditions, writes).await {
                    Ok(Some(revision)) => return Ok((result, revision)),
                    Ok(None) => None,
                    Err(error @ Error::OutcomeUnknown(_)) => return Err(error.into()),
                    Err(error) => Some(error.into()),
                },
                Err(error) => Some(error),
            };
            if let Some(failure) = failure
                && hold(&client.until(deadline), &conditions).await?
            {
                return Err(failure);
            }
            if !hold(&client.until(deadline), &guards).await? {
                return Err(Error::GuardFailed.into());
            }
            pause(&client, backoff.next(), deadline).await?;
        }
    }
}

/// Returns the revision, or `None` if a condition does not hold.
async fn commit(
    client: &Client,
    conditions: &[Condition],
    writes: Vec<v1::Write>,
) -> Result<Option<u64>, Error> {
    let response = Box::pin(client.transact(conditions.to_vec(), writes)).await?;
    Ok(response.succeeded.then_some(response.revision))
}

async fn hold(client: &Client, conditions: &[Condition]) -> Result<bool, Error> {
    Ok(conditions.is_empty() || commit(client, conditions, Vec::new()).await?.is_some())
}

/// Fails if no time would be left afterwards.
async fn pause(client: &Client, length: Duration, deadline: Instant) -> Result<(), Error> {
    if Instant::now() + length >= deadline {
        let cause = "other writes came first in each attempt".to_owned();
        return Err(client.masters.timeout_error(cause));
    }
    tokio::time::sleep(length).await;
    Ok(())
}
