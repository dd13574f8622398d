//! `trireme.v1.Store`: reads, watches, transactions and leases.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api_memory::{Account, MemoryStage, PastError, Reservation, UNCOUNTED_BYTES_MAX};
use api_proto::v1;
use api_rest::Api;
use api_rest::access::{KeyVerb, WatchToken};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use raft_node::Node;
use raft_state::store::{
    Cursor, EventBatch, LEASE_MARGIN, LeaseTime, PastRead, ReadError, ReadLevel, Store,
};
use raft_state::txn::OpResponses;
use raft_state::{
    Command, Event, KeyRange, Keyring, Outcome, RangeEnd, Refusal, Revision, Snapshot, State, Txn,
};
use tonic::{Request, Response, Status};

use crate::deadline::deadline;
use crate::grant_budget::{self, GrantBudget};
use crate::grants::{Caller, REGISTRY};
use crate::messages::{LOWEST_KEY, entry, range};
use crate::response_body::{self, paced};
use crate::rest_call::no_room;
use crate::status::mark_not_applied;
use crate::store_write::StoreWrite;
use crate::{account, status, txn};

/// About how many bytes a message of a stream holds: gRPC clients take 4 MiB.
const MESSAGE_BYTES: usize = 1 << 20;
/// Events read from a cursor at a time.
const EVENTS_MAX: usize = 1000;
/// The least time before a message without events.
const PROGRESS_EVERY: Duration = Duration::from_secs(1);
/// The shortest and the longest time of a lease, as in etcd's API.
const TTL_MIN_S: i64 = 2;
const TTL_MAX_S: i64 = 9_000_000_000;

pub(super) struct Service {
    keyring: Arc<dyn Keyring>,
    store: Arc<dyn Store>,
    registry_is_free: bool,
    budget: GrantBudget,
}

impl Service {
    pub(super) fn new(node: Arc<Node>, keyring: Arc<dyn Keyring>, registry_is_free: bool) -> Self {
        let store = api_rest::quorum::fail_fast(node);
        Self { store, keyring, registry_is_free, budget: GrantBudget::default() }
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
        let keys = range(request.keys)?;
        caller.check(KeyVerb::Read, &keys)?;

        let remaining = if request.limit == 0 { u64::MAX } else { request.limit };
        // One more key tells whether there are more.
        let limit = usize::try_from(remaining).unwrap_or(usize::MAX).saturating_add(1);
        let (snapshot, room) =
            self.read(&account, request.freshness, keys.clone(), limit, until).await?;
        let listing =
            Listing { snapshot, keys: Some(keys), remaining, keys_only: request.keys_only };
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

        let prefix = match &keys {
            KeyRange { start, end: RangeEnd::Last } if start == LOWEST_KEY => Bytes::new(),
            keys if keys.is_single() || *keys == KeyRange::prefix(keys.start.clone()) => {
                keys.start.clone()
            }
            _ => return Err(Status::invalid_argument("a watch requires a key or a prefix")),
        };

        // The key is in the request's buffer, the range and the cursor.
        let room = account.open(3 * prefix.len()).map_err(no_room)?;
        let after = match request.after {
            Some(after) => after,
            None => self.read(&account, None, keys.clone(), 0, until).await?.0.revision(),
        };
        let mut cursor = self
            .store
            .watch(&prefix, after)
            .and_then(|cursor| api_rest::quorum::until_lost(&*self.store, cursor))
            .map_err(|error| status::from_watch_error(&error))?;
        cursor.enable_progress();
        cursor.limit_disk_reads(Arc::new(account.clone()));

        let begin = v1::WatchResponse { events: Vec::new(), progress: after };
        let watch = Watch {
            cursor,
            revoked: caller.revoked(keys.clone()).boxed(),
            keys,
            with_previous: request.with_previous,
            progress: after,
            unsent: VecDeque::new(),
            reached: after,
            sent_at: Instant::now(),
        };
        let next = |mut watch: Watch| async move { Ok(Some((watch.next().await?, watch))) };
        let mut changes = stream::try_unfold(watch, next).boxed();
        if let Some(token) = token {
            changes =
                token.guard(changes).chain(stream::iter([Err(status::token_ended())])).boxed();
        }
        let response = response_body::stream(stream::once(async { Ok(begin) }).chain(changes));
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

/// The messages of a list that are not sent yet. The snapshot does not change, however long the
/// client takes.
struct Listing {
    snapshot: Snapshot,
    /// Keys that are not sent yet; `None` after the last message.
    keys: Option<KeyRange>,
    /// How many more entries the request's limit allows.
    remaining: u64,
    keys_only: bool,
}

impl Iterator for Listing {
    type Item = v1::ListResponse;

    fn next(&mut self) -> Option<v1::ListResponse> {
        let keys = self.keys.take()?;
        let mut response =
            v1::ListResponse { revision: self.snapshot.revision(), ..Default::default() };
        let mut bytes = 0;
        for found in self.snapshot.between(&keys) {
            if self.remaining == 0 {
                response.more = true;
                return Some(response);
            }

            let value_bytes = if self.keys_only { 0 } else { found.value_len() };
            bytes += found.key.len() + value_bytes + 64;
            if bytes > MESSAGE_BYTES && !response.entries.is_empty() {
                self.keys = Some(KeyRange { start: found.key_bytes(), end: keys.end });
                return Some(response);
            }

            self.remaining -= 1;
            let mut sent = entry(found);
            if self.keys_only {
                sent.value.clear();
            }
            response.entries.push(sent);
        }
        Some(response)
    }
}

/// A watch with its position.
struct Watch {
    cursor: Box<dyn Cursor>,
    /// Ends with the refusal, when the caller loses its grant.
    revoked: BoxFuture<'static, Status>,
    keys: KeyRange,
    with_previous: bool,
    /// The revision up to which the client has all events.
    progress: u64,
    /// The events after `progress`, up to `reached`.
    unsent: VecDeque<Event>,
    reached: u64,
    /// When the last message was sent.
    sent_at: Instant,
}

impl Watch {
    /// Waits for events, or until a progress message is due.
    async fn next(&mut self) -> Result<v1::WatchResponse, Status> {
        while self.unsent.is_empty() {
            let EventBatch { mut events, progress } = tokio::select! {
                biased;
                refusal = &mut self.revoked => return Err(refusal),
                batch = self.cursor.next(EVENTS_MAX) => batch.map_err(|error| status::from_watch_error(&error))?,
                () = tokio::time::sleep_until((self.sent_at + PROGRESS_EVERY).into()), if self.reached > self.progress => break,
            };
            events.retain(|event| self.keys.contains(&event.entry.key));
            self.unsent = events.into();
            self.reached = progress;
            if self.sent_at.elapsed() >= PROGRESS_EVERY {
                break;
            }
        }
        self.sent_at = Instant::now();
        Ok(self.message())
    }

    /// Progress moves only with the last event of a revision.
    fn message(&mut self) -> v1::WatchResponse {
        let mut events = Vec::new();
        let mut bytes = 0;
        while let Some(event) = self.unsent.front() {
            let sent = self.event(event);
            bytes += prost::Message::encoded_len(&sent);
            if bytes > MESSAGE_BYTES && !events.is_empty() {
                return v1::WatchResponse {
                    events,
                    progress: self.progress.max(event.revision - 1),
                };
            }
            events.push(sent);
            self.unsent.pop_front();
        }

        self.unsent = VecDeque::new();
        self.progress = self.reached;
        v1::WatchResponse { events, progress: self.progress }
    }

    fn event(&self, event: &Event) -> v1::Event {
        let kind = if event.deleted { v1::event::Kind::Delete } else { v1::event::Kind::Put };
        let previous = if self.with_previous { event.previous.as_ref() } else { None };
        v1::Event {
            kind: kind.into(),
            entry: Some(entry(&event.entry)),
            previous: previous.map(entry),
        }
    }
}
