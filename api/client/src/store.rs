//! Reads, lists, watches and transactions.

use api_proto::v1;
use bytes::Bytes;

use crate::masters::RetryPolicy;
use crate::store_service::{self, single_key, store_client};
use crate::{Client, Error, Freshness, List, Watch};

/// Masters cut a range without a limit to gRPC's default message size. This client takes larger
/// messages, so it sets the largest limit.
fn ask_for_whole_ranges(txn: &mut v1::TxnRequest) {
    for op in txn.then.iter_mut().chain(&mut txn.otherwise) {
        match &mut op.op {
            Some(v1::op::Op::Range(range)) if range.limit == 0 => range.limit = u64::MAX,
            Some(v1::op::Op::Txn(nested)) => ask_for_whole_ranges(nested),
            _ => {}
        }
    }
}

impl Client {
    /// The entry of a key, and the revision of the state that was read.
    ///
    /// # Errors
    /// When no master answers, or the revision is compacted.
    pub async fn get(
        &self,
        key: impl Into<Bytes>,
        freshness: Freshness,
    ) -> Result<(Option<v1::Entry>, u64), Error> {
        let request = v1::GetRequest { key: key.into(), freshness: Some(freshness.into()) };
        let send = |channel, request| async move { store_client(channel).get(request).await };
        let response = self.masters.call(RetryPolicy::Read, request, send).await?;
        Ok((response.entry, response.revision))
    }

    /// The entries with a prefix, as a stream; all as of one revision.
    pub fn list(&self, prefix: impl Into<Bytes>, freshness: Freshness) -> List {
        List::new(self.masters.clone(), prefix.into(), freshness)
    }

    /// The changes of a prefix with revisions above `after`; from now on without one.
    pub fn watch(&self, prefix: impl Into<Bytes>, after: Option<u64>) -> Watch {
        Watch::new(self.masters.clone(), store_service::prefix(prefix), after, false)
    }

    /// As [`Client::watch`], for any range of keys. With `with_previous`, each event also has the
    /// entry before the change.
    pub fn watch_keys(&self, keys: v1::KeyRange, after: Option<u64>, with_previous: bool) -> Watch {
        Watch::new(self.masters.clone(), keys, after, with_previous)
    }

    /// Runs a transaction. A range without a limit returns all of its entries.
    ///
    /// # Errors
    /// [`Error::OutcomeUnknown`] when it may have been applied; with any other error it was not.
    pub async fn txn(&self, mut txn: v1::TxnRequest) -> Result<v1::TxnResponse, Error> {
        ask_for_whole_ranges(&mut txn);
        let send = |channel, request| async move { store_client(channel).txn(request).await };
        self.masters.call(RetryPolicy::WithId, txn, send).await
    }

    /// Writes a key, and returns the revision of the write.
    ///
    /// # Errors
    /// As [`Client::txn`].
    pub async fn put(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<u64, Error> {
        self.send_put(v1::PutOp { key: key.into(), value: value.into(), lease: 0 }).await
    }

    /// As [`Client::put`], for a key that is deleted after this time unless it is written again.
    /// Each call creates a lease.
    ///
    /// # Errors
    /// As [`Client::txn`].
    pub async fn put_with_ttl(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        ttl_seconds: i64,
    ) -> Result<u64, Error> {
        let deadline = self.masters.deadline();
        // A resend must get the same lease, or its put would be another request.
        let grant_id = self.masters.request_id().map(|id| format!("{id}/lease"));
        let granting = self.with_request_id(grant_id.as_deref().unwrap_or_default())?;
        let lease = match granting.grant_lease(ttl_seconds).await {
            Err(Error::OutcomeUnknown(cause)) if grant_id.is_none() => {
                return Err(self.masters.timeout_error(cause));
            }
            granted => granted?.id,
        };
        let put = v1::PutOp { key: key.into(), value: value.into(), lease };
        self.until(deadline).send_put(put).await
    }

    async fn send_put(&self, put: v1::PutOp) -> Result<u64, Error> {
        let then = vec![v1::Op { op: Some(v1::op::Op::Put(put)) }];
        Ok(self.txn(v1::TxnRequest { then, ..Default::default() }).await?.revision)
    }

    /// Writes a key if its last change has this revision, or with 0 if it does not exist. Returns
    /// the revision of the write, or `None` if the condition failed.
    ///
    /// # Errors
    /// As [`Client::txn`].
    pub async fn put_at(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        mod_revision: u64,
    ) -> Result<Option<u64>, Error> {
        let key = key.into();
        let wanted = i64::try_from(mod_revision)
            .map_err(|_| Error::Setup("no revision is so high".to_owned()))?;
        let compare = v1::Compare {
            keys: Some(single_key(key.clone())),
            relation: v1::compare::Relation::Equal.into(),
            operand: Some(v1::compare::Operand::ModRevision(wanted)),
        };

        let put = v1::op::Op::Put(v1::PutOp { key, value: value.into(), lease: 0 });
        let txn = v1::TxnRequest {
            compares: vec![compare],
            then: vec![v1::Op { op: Some(put) }],
            ..Default::default()
        };
        let response = self.txn(txn).await?;
        Ok(response.succeeded.then_some(response.revision))
    }

    /// Deletes a key, and returns whether it existed.
    ///
    /// # Errors
    /// As [`Client::txn`].
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<bool, Error> {
        let keys = Some(single_key(key.into()));
        let exists = v1::Compare {
            keys: keys.clone(),
            relation: v1::compare::Relation::Greater.into(),
            operand: Some(v1::compare::Operand::Version(0)),
        };
        let then = vec![v1::Op { op: Some(v1::op::Op::Delete(v1::DeleteOp { keys })) }];
        let txn = v1::TxnRequest { compares: vec![exists], then, ..Default::default() };
        Ok(self.txn(txn).await?.succeeded)
    }

    /// Creates a lease.
    ///
    /// # Errors
    /// As [`Client::txn`].
    pub async fn grant_lease(&self, ttl_seconds: i64) -> Result<v1::Lease, Error> {
        let send =
            |channel, request| async move { store_client(channel).grant_lease(request).await };
        self.masters.call(RetryPolicy::WithId, v1::GrantLeaseRequest { ttl_seconds }, send).await
    }

    /// Gives a lease its full time again.
    ///
    /// # Errors
    /// `NOT_FOUND` when the lease has ended.
    pub async fn renew_lease(&self, id: i64) -> Result<v1::Lease, Error> {
        let send =
            |channel, request| async move { store_client(channel).renew_lease(request).await };
        self.masters.call(RetryPolicy::Renewal, v1::LeaseRef { id }, send).await
    }

    /// The time that a lease has left.
    ///
    /// # Errors
    /// `NOT_FOUND` when the lease has ended.
    pub async fn get_lease(&self, id: i64) -> Result<v1::Lease, Error> {
        let send = |channel, request| async move { store_client(channel).get_lease(request).await };
        self.masters.call(RetryPolicy::Read, v1::LeaseRef { id }, send).await
    }

    /// Ends a lease and deletes its keys.
    ///
    /// # Errors
    /// `NOT_FOUND` when the lease has ended.
    pub async fn revoke_lease(&self, id: i64) -> Result<v1::RevokeLeaseResponse, Error> {
        let send =
            |channel, request| async move { store_client(channel).revoke_lease(request).await };
        self.masters.call(RetryPolicy::WithId, v1::LeaseRef { id }, send).await
    }
}
