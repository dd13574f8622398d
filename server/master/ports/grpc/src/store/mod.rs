//! `trireme.v1.Store`: reads, watches, transactions and leases.

mod listing;
mod watch;

use std::sync::Arc;
use std::time::Instant;

use api_memory::{Account, MemoryStage, PastError, Reservation, UNCOUNTED_BYTES_MAX};
use api_proto::v1;
use api_rest::Api;
use api_rest::access::{KeyVerb, WatchToken};
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use raft_node::Node;
use raft_state::store::{LEASE_MARGIN, LeaseTime, PastRead, ReadError, ReadLevel, Store};
use raft_state::txn::OpResponses;
use raft_state::{
    Command, KeyRange, Keyring, Outcome, RangeEnd, Refusal, Revision, Snapshot, State, Txn,
};
use tonic::{Request, Response, Status};

use self::listing::{Level, Listing};
use self::watch::Watch;
use crate::deadline::deadline;
use crate::grant_budget::{self, GrantBudget};
use crate::grants::{Caller, REGISTRY};
use crate::messages::{LOWEST_KEY, entry, range};
use crate::options::Options;
use crate::request_body::account;
use crate::response_body::{self, paced};
use crate::rest_call::no_room;
use crate::status::mark_not_applied;
use crate::store_write::StoreWrite;
use crate::{audit, lineage, status, txn};

/// The shortest and the longest time of a lease, as in etcd's API.
const TTL_MIN_S: i64 = 2;
const TTL_MAX_S: i64 = 9_000_000_000;

pub(super) struct Service {
    keyring: Arc<dyn Keyring>,
    node: Arc<Node>,
    store: Arc<dyn Store>,
    registry_is_free: bool,
    budget: Arc<GrantBudget>,
}

impl Service {
    pub(super) fn new(options: &Options) -> Self {
        Self {
            node: options.node.clone(),
            store: api_rest::quorum::fail_fast(options.node.clone()),
            keyring: options.source.keyring.clone(),
            registry_is_free: options.registry_is_free,
            budget: options.grant_budget.clone(),
        }
    }

    /// The id of a call's lease, if the caller may use it.
    fn check_lease(&self, verb: KeyVerb, request: &Request<v1::LeaseRef>) -> Result<i64, Status> {
        let id = request.get_ref().id;
        Caller::of(request.extensions())?.check_lease(verb, id, || self.store.snapshot())?;
        Ok(id)
    }

    /// The responses of a transaction that was applied after this revision; none if that is
    /// compacted or too large.
    async fn replay(
        &self,
        account: &Account,
        txn: &Txn,
        revision: Revision,
        until: Instant,
    ) -> Result<OpResponses, Status> {
        let mut footprint = txn::Footprint::default();
        footprint.add(txn);
        let keys = footprint.keys.unwrap_or(KeyRange::one(LOWEST_KEY.into()));

        match account
            .empty(MemoryStage::Data)
            .read_past(&*self.store, PastRead::of(keys, revision), until)
            .await
        {
            Ok((past, _room)) => {
                let keyring = self.keyring.clone();
                match State::evaluate_txn(past.snapshot, keyring, txn, &footprint.leases) {
                    Outcome::Txn { responses, .. } => Ok(responses),
                    _ => Ok(OpResponses::default()),
                }
            }
            Err(PastError::Read(ReadError::Compacted { .. }) | PastError::NoRoom(_)) => {
                Ok(OpResponses::default())
            }
            Err(PastError::Read(error)) => Err(status::from_read_error(&error)),
        }
    }

    /// A snapshot in which the first `limit` of the keys are as fresh as requested. The reservation
    /// covers old versions.
    async fn read(
        &self,
        account: &Account,
        freshness: Option<v1::Freshness>,
        keys: KeyRange,
        limit: usize,
        until: Instant,
    ) -> Result<(Snapshot, Reservation), Status> {
        use v1::freshness::Level;
        let room = account.empty(MemoryStage::Data);
        let level = match freshness.and_then(|freshness| freshness.level) {
            None | Some(Level::Local(false)) => ReadLevel::Linearizable,
            Some(Level::Local(true)) => return Ok((self.store.snapshot(), room)),
            Some(Level::AtLeast(revision)) => ReadLevel::AtLeast(revision),
            Some(Level::Exact(revision)) => {
                if revision > self.store.snapshot().revision() {
                    let latest = self.store.read(ReadLevel::Linearizable, until).await;
                    let current =
                        latest.map_err(|error| status::from_read_error(&error))?.revision();
                    if revision > current {
                        return Err(status::refused(&Refusal::FutureRevision {
                            requested: revision,
                            current,
                        }));
                    }
                }

                let read = PastRead { limit, ..PastRead::of(keys, revision) };
                return match room.read_past(&*self.store, read, until).await {
                    Ok((past, room)) => Ok((past.snapshot, room)),
                    Err(PastError::Read(error)) => Err(status::from_read_error(&error)),
                    Err(PastError::NoRoom(refusal)) => Err(no_room(refusal)),
                };
            }
        };

        let read = self.store.read(level, until).await;
        Ok((read.map_err(|error| status::from_read_error(&error))?, room))
    }
}

#[tonic::async_trait]
impl v1::store_server::Store for Service {
    type ListStream = BoxStream<'static, Result<v1::ListResponse, Status>>;
    type WatchStream = BoxStream<'static, Result<v1::WatchResponse, Status>>;

    async fn get(
        &self,
        request: Request<v1::GetRequest>,
    ) -> Result<Response<v1::GetResponse>, Status> {
        let until = deadline(request.metadata());
        let account = account(request.extensions());
        let caller = Caller::of(request.extensions())?;
        let request = request.into_inner();
        if request.key.is_empty() {
            return Err(Status::invalid_argument("key must not be empty"));
        }
        let keys = KeyRange::one(request.key.clone());
        caller.check(KeyVerb::Read, &keys)?;

        let (snapshot, room) = self.read(&account, request.freshness, keys, 1, until).await?;
        let found = snapshot.get(&request.key).map(entry);
        let is_long = found.as_ref().is_some_and(|entry| entry.value.len() > UNCOUNTED_BYTES_MAX);
        let response =
            Response::new(v1::GetResponse { revision: snapshot.revision(), entry: found });
        Ok(if is_long { paced(response, room) } else { response })
    }

    async fn list(
        &self,
        request: Request<v1::ListRequest>,
    ) -> Result<Response<Self::ListStream>, Status> {
        let until = deadline(request.metadata());
        let account = account(request.extensions());
        let caller = Caller::of(request.extensions())?;
        let request = request.into_inner();
        let level = Level::of(&request)?;
        let keys = range(request.keys)?;
        caller.check(KeyVerb::Read, &keys)?;

        let remaining = if request.limit == 0 { u64::MAX } else { request.limit };
        // One more key tells whether there are more.
        let limit = usize::try_from(remaining).unwrap_or(usize::MAX).saturating_add(1);
        // One prefix stands for any number of keys.
        let limit = if level.is_some() { usize::MAX } else { limit };
        let (snapshot, room) =
            self.read(&account, request.freshness, keys.clone(), limit, until).await?;
        let listing =
            Listing { snapshot, keys: Some(keys), remaining, keys_only: request.keys_only, level };
        Ok(paced(response_body::stream(stream::iter(listing).map(Ok)), room))
    }

    async fn watch(
        &self,
        request: Request<v1::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let until = deadline(request.metadata());
        let account = account(request.extensions());
        let caller = Caller::of(request.extensions())?;
        let api = request.extensions().get::<Arc<Api>>();
        let token = api.and_then(|api| WatchToken::of(api, request.extensions()));
        let request = request.into_inner();
        let keys = range(request.keys)?;
        caller.check(KeyVerb::Read, &keys)?;
        lineage::check(&self.node, request.lineage)?;

        let prefix = match &keys {
            KeyRange { start, end: RangeEnd::Last } if start == LOWEST_KEY => Bytes::new(),
            keys if keys.is_single() || *keys == KeyRange::prefix(keys.start.clone()) => {
                keys.start.clone()
            }
            _ => return Err(Status::invalid_argument("a watch requires a key or a prefix")),
        };

        // The key is in the request's buffer, the range and the cursor.
        let room = account.open(3 * prefix.len()).map_err(no_room)?;
        let (after, begin) = match request.after {
            Some(_) if request.initial => {
                return Err(Status::invalid_argument("a watch takes after or initial, not both"));
            }
            Some(after) => (after, watch::begin_at(after)),
            None => {
                let latest = self.read(&account, None, keys.clone(), 0, until).await?.0;
                let after = latest.revision();
                if request.initial {
                    (after, watch::begin_with(latest, keys.clone(), lineage::id(&self.node)))
                } else {
                    (after, watch::begin_at(after))
                }
            }
        };
        let mut cursor = self
            .store
            .watch(&prefix, after)
            .and_then(|cursor| api_rest::quorum::until_lost(&*self.store, cursor))
            .map_err(|error| status::from_watch_error(&error))?;
        cursor.enable_progress();
        cursor.limit_disk_reads(Arc::new(account.clone()));

        let mut watch = Watch::new(cursor, caller, keys, after, request.with_previous);
        watch.report_at(self.store.clone(), request.report_at);
        let next = |mut watch: Watch| async move { Ok(Some((watch.next().await?, watch))) };
        let mut changes = stream::try_unfold(watch, next).boxed();
        if let Some(token) = token {
            changes =
                token.guard(changes).chain(stream::iter([Err(status::token_ended())])).boxed();
        }
        let response = response_body::stream(begin.map(Ok).chain(changes));
        Ok(paced(response, room))
    }

    async fn txn(
        &self,
        request: Request<v1::TxnRequest>,
    ) -> Result<Response<v1::TxnResponse>, Status> {
        let write = StoreWrite::of("Txn", &request, &*self.keyring)?;
        let account = account(request.extensions());
        // A program on the bare protocol sends no id, and would take a part of a range for all.
        let room = if write.id.is_some() { txn::ENTRY_BYTES_MAX } else { usize::MAX };
        let txn = txn::read(request.into_inner()).map_err(mark_not_applied)?;
        if !txn.is_read_only() {
            audit::annotate_keys(&txn);
        }
        write.caller.check_txn(&txn, || self.store.snapshot())?;
        if !self.registry_is_free && txn.writes_to(&KeyRange::prefix(REGISTRY.into())) {
            let message = "keys below /registry/ must be written through the Kubernetes API";
            return Err(mark_not_applied(Status::permission_denied(message)));
        }

        let (outcome, record) = if txn.is_read_only() {
            let latest = self.store.read(ReadLevel::Linearizable, write.until).await;
            let latest =
                latest.map_err(|error| mark_not_applied(status::from_read_error(&error)))?;
            (State::evaluate_txn(latest, self.keyring.clone(), &txn, &[]), None)
        } else {
            let command = Command::EtcdTxn(txn.clone());
            write.propose(&*self.store, &self.budget, command, String::new()).await?
        };
        let Outcome::Txn { revision, succeeded, mut responses } = outcome else {
            return Err(unexpected(&outcome));
        };
        if let (None, Some(record)) = (&responses.0, record) {
            responses = self.replay(&account, &txn, record.revision_before, write.until).await?;
        }

        let mut responses = responses.0.as_deref().map(Vec::as_slice);
        let mut responder = txn::Responder { revision, room };
        let bytes = responder.bytes(&txn, succeeded, responses.unwrap_or_default());
        if bytes > UNCOUNTED_BYTES_MAX {
            // The transaction is applied, so without room only its results are lost.
            if bytes <= account.request_bytes_max()
                && let Ok(room) = account.reserve(MemoryStage::Data, bytes, write.until).await
            {
                let response = responder.response(&txn, succeeded, responses);
                return Ok(paced(Response::new(response), room));
            }
            responses = None;
        }
        Ok(Response::new(responder.response(&txn, succeeded, responses)))
    }

    async fn grant_lease(
        &self,
        request: Request<v1::GrantLeaseRequest>,
    ) -> Result<Response<v1::Lease>, Status> {
        Caller::of(request.extensions())?.check_any_key(KeyVerb::Write)?;
        let write = StoreWrite::of("GrantLease", &request, &*self.keyring)?;
        let ttl_s = request.get_ref().ttl_seconds;
        if !(1..=TTL_MAX_S).contains(&ttl_s) {
            return Err(mark_not_applied(Status::invalid_argument(format!(
                "ttl_seconds must be 1 to {TTL_MAX_S}"
            ))));
        }

        let ttl_s = ttl_s.max(TTL_MIN_S);
        let id = grant_budget::new_lease_id(&write.caller, &self.store.snapshot());
        let command = Command::LeaseGrant { id, ttl_s };
        let proposed = Instant::now();
        let until = deadline(request.metadata());
        let (_, record) =
            write.propose(&*self.store, &self.budget, command, id.to_string()).await?;
        // The record of a request id has the lease of the first attempt.
        let granted = record.and_then(|first| first.note.parse().ok()).unwrap_or(id);

        let mut remaining_ms = ttl_s * 1000;
        // The leader counts from its own apply of the first attempt, which may have been long ago.
        if granted != id || proposed.elapsed() > LEASE_MARGIN {
            match self.store.lease_keep_alive(vec![granted], until).await {
                // A retry gets the first response. No key can be attached to a lease that has
                // ended.
                Ok(times) if granted != id && times == [None] => {}
                // The grant is applied, so a failed renewal is no error. It only promises no time.
                times => {
                    remaining_ms =
                        lease(granted, times).map_or(0, |lease| lease.get_ref().remaining_ms)
                }
            }
        }
        Ok(Response::new(v1::Lease { id: granted, ttl_seconds: ttl_s, remaining_ms }))
    }

    async fn renew_lease(
        &self,
        request: Request<v1::LeaseRef>,
    ) -> Result<Response<v1::Lease>, Status> {
        let id = self.check_lease(KeyVerb::Write, &request)?;
        lease(id, self.store.lease_keep_alive(vec![id], deadline(request.metadata())).await)
    }

    async fn get_lease(
        &self,
        request: Request<v1::LeaseRef>,
    ) -> Result<Response<v1::Lease>, Status> {
        let id = self.check_lease(KeyVerb::Read, &request)?;
        lease(id, self.store.lease_times(vec![id], deadline(request.metadata())).await)
    }

    async fn revoke_lease(
        &self,
        request: Request<v1::LeaseRef>,
    ) -> Result<Response<v1::RevokeLeaseResponse>, Status> {
        let write = StoreWrite::of("RevokeLease", &request, &*self.keyring)?;
        let command = Command::LeaseRevoke { id: self.check_lease(KeyVerb::Write, &request)? };
        match write.propose(&*self.store, &self.budget, command, String::new()).await?.0 {
            Outcome::LeaseEnded { revision, deleted } => {
                Ok(Response::new(v1::RevokeLeaseResponse { revision, deleted }))
            }
            other => Err(unexpected(&other)),
        }
    }
}

fn unexpected(outcome: &Outcome) -> Status {
    Status::internal(format!("unexpected outcome {outcome:?}"))
}

fn lease(
    id: i64,
    times: Result<Vec<Option<LeaseTime>>, ReadError>,
) -> Result<Response<v1::Lease>, Status> {
    let time = times.map_err(|error| status::from_read_error(&error))?.pop().flatten();
    let time = time.ok_or_else(|| status::refused(&Refusal::LeaseNotFound))?;
    let remaining_ms = i64::try_from(time.left.as_millis()).unwrap_or(i64::MAX);
    Ok(Response::new(v1::Lease { id, ttl_seconds: time.granted_s, remaining_ms }))
}
