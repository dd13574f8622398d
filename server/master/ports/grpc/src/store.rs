//! `trireme.v1.Store`: reads, watches, transactions and leases.

use std::sync::Arc;
use std::time::{Duration, Instant};

use api_proto::v1;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use raft_node::Node;
use raft_state::store::{Cursor, EventBatch, LEASE_MARGIN, LeaseTime, PastRead, ReadError, ReadLevel, Store};
use raft_state::txn::OpResponses;
use raft_state::{Command, Event, KeyRange, Keyring, Outcome, RangeEnd, Refusal, Revision, Snapshot, State, Txn};
use tonic::{Request, Response, Status};

use crate::deadline::deadline;
use crate::messages::{LOWEST_KEY, entry, range};
use crate::status::mark_not_applied;
use crate::store_write::StoreWrite;
use crate::{status, txn};

/// About how many bytes a message of a stream holds: gRPC clients take 4 MiB.
const MESSAGE_BYTES: usize = 1 << 20;
/// Events read from a cursor at a time.
const EVENTS_MAX: usize = 1000;
/// Between two progress messages of a watch without events.
const PROGRESS_EVERY: Duration = Duration::from_secs(1);
/// The prefix of Kubernetes objects.
const REGISTRY: &[u8] = b"/registry/";
/// The shortest and the longest time of a lease, as in etcd's API.
const TTL_MIN_S: i64 = 2;
const TTL_MAX_S: i64 = 9_000_000_000;

/// The service.
pub(super) struct Service {
    node: Arc<Node>,
    keyring: Arc<dyn Keyring>,
    store: Arc<dyn Store>,
    registry_is_free: bool,
}

impl Service {
    pub(super) fn new(node: Arc<Node>, keyring: Arc<dyn Keyring>, registry_is_free: bool) -> Self {
        Self { store: api_rest::quorum::fail_fast(node.clone()), node, keyring, registry_is_free }
    }

    /// The responses of a transaction that was applied after this revision; none if that is compacted.
    async fn replay(&self, txn: &Txn, revision: Revision, until: Instant) -> Result<OpResponses, Status> {
        let mut footprint = txn::Footprint::default();
        footprint.add(txn);
        let keys = footprint.keys.unwrap_or(KeyRange::one(LOWEST_KEY.into()));
        match self.store.read_past(PastRead::of(keys, revision), until).await {
            Ok(past) => Ok(State::replay_txn(past.snapshot, self.keyring.clone(), txn, &footprint.leases)),
            Err(ReadError::Compacted { .. }) => Ok(OpResponses::default()),
            Err(error) => Err(status::from_read_error(&error)),
        }
    }

    /// A snapshot in which the first `limit` of the keys are as fresh as requested.
    async fn read(
        &self,
        freshness: Option<v1::Freshness>,
        keys: KeyRange,
        limit: usize,
        until: Instant,
    ) -> Result<Snapshot, Status> {
        use v1::freshness::Level;
        let level = match freshness.and_then(|f| f.level) {
            None | Some(Level::Local(false)) => ReadLevel::Linearizable,
            Some(Level::Local(true)) => return Ok(self.store.snapshot()),
            Some(Level::AtLeast(revision)) => ReadLevel::AtLeast(revision),
            Some(Level::Exact(revision)) => {
                if revision > self.store.snapshot().revision() {
                    let latest = self.store.read(ReadLevel::Linearizable, until).await;
                    let current = latest.map_err(|error| status::from_read_error(&error))?.revision();
                    if revision > current {
                        return Err(status::refused(&Refusal::FutureRevision { requested: revision, current }));
                    }
                }
                let past = self.store.read_past(PastRead { revision, keys, limit }, until).await;
                return past.map(|past| past.snapshot).map_err(|error| status::from_read_error(&error));
            }
        };
        self.store.read(level, until).await.map_err(|error| status::from_read_error(&error))
    }
}

#[tonic::async_trait]
impl v1::store_server::Store for Service {
    type ListStream = BoxStream<'static, Result<v1::ListResponse, Status>>;
    type WatchStream = BoxStream<'static, Result<v1::WatchResponse, Status>>;

    async fn get(&self, request: Request<v1::GetRequest>) -> Result<Response<v1::GetResponse>, Status> {
        let until = deadline(request.metadata());
        let request = request.into_inner();
        if request.key.is_empty() {
            return Err(Status::invalid_argument("key must not be empty"));
        }
        let snapshot = self.read(request.freshness, KeyRange::one(request.key.clone()), 1, until).await?;
        let found = snapshot.get(&request.key).map(entry);
        Ok(Response::new(v1::GetResponse { revision: snapshot.revision(), entry: found }))
    }

    async fn list(&self, request: Request<v1::ListRequest>) -> Result<Response<Self::ListStream>, Status> {
        let until = deadline(request.metadata());
        let request = request.into_inner();
        let keys = range(request.keys)?;
        let left = if request.limit == 0 { u64::MAX } else { request.limit };
        // One more key tells whether there are more.
        let limit = usize::try_from(left).unwrap_or(usize::MAX).saturating_add(1);
        let snapshot = self.read(request.freshness, keys.clone(), limit, until).await?;
        let listing = Listing { snapshot, keys: Some(keys), left, keys_only: request.keys_only };
        Ok(Response::new(stream::iter(listing).map(Ok).boxed()))
    }

    async fn watch(&self, request: Request<v1::WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let until = deadline(request.metadata());
        let request = request.into_inner();
        let keys = range(request.keys)?;
        let prefix = match &keys {
            KeyRange { start, end: RangeEnd::Last } if start == LOWEST_KEY => Bytes::new(),
            keys if keys.is_single() || *keys == KeyRange::prefix(keys.start.clone()) => keys.start.clone(),
            _ => return Err(Status::invalid_argument("a watch requires a key or a prefix")),
        };
        let after = match request.after {
            Some(after) => after,
            None => self.read(None, keys.clone(), 0, until).await?.revision(),
        };
        let cursor = self
            .store
            .watch(&prefix, after)
            .and_then(|cursor| api_rest::quorum::until_lost(&*self.store, cursor))
            .map_err(|error| status::from_watch_error(&error))?;
        let begin = v1::WatchResponse { events: Vec::new(), progress: after };
        let watch = Watch { cursor, keys, with_previous: request.with_previous, progress: after, sent: Instant::now() };
        let changes = stream::try_unfold(watch, |mut watch| async move {
            let messages = watch.next().await?;
            Ok::<_, Status>(Some((stream::iter(messages.into_iter().map(Ok)), watch)))
        });
        let changes = changes.flat_map(|messages| match messages {
            Ok(messages) => messages.boxed(),
            Err(status) => stream::once(async { Err(status) }).boxed(),
        });
        Ok(Response::new(stream::once(async { Ok(begin) }).chain(changes).boxed()))
    }

    async fn txn(&self, request: Request<v1::TxnRequest>) -> Result<Response<v1::TxnResponse>, Status> {
        let write = StoreWrite::of("Txn", &request)?;
        // Clients of release 0.2 send no id, and would take a part of a range for the whole.
        let room = if write.id.is_some() { txn::ENTRY_BYTES_MAX } else { usize::MAX };
        let txn = txn::read(request.into_inner()).map_err(mark_not_applied)?;
        if !self.registry_is_free && txn.writes_to(&KeyRange::prefix(REGISTRY.into())) {
            let message = "keys below /registry/ must be written through the Kubernetes API";
            return Err(mark_not_applied(Status::permission_denied(message)));
        }
        let command = Command::EtcdTxn(txn.clone());
        let (outcome, record) = write.propose(&self.node, &*self.store, command, String::new()).await?;
        let Outcome::Txn { revision, succeeded, mut responses } = outcome else { return Err(unexpected(&outcome)) };
        if let (None, Some(record)) = (&responses.0, record) {
            responses = self.replay(&txn, record.revision_before, write.until).await?;
        }
        let responses = responses.0.as_deref().map(Vec::as_slice);
        Ok(Response::new(txn::Responder { revision, room }.response(&txn, succeeded, responses)))
    }

    async fn grant_lease(&self, request: Request<v1::GrantLeaseRequest>) -> Result<Response<v1::Lease>, Status> {
        let write = StoreWrite::of("GrantLease", &request)?;
        let ttl_s = request.get_ref().ttl_seconds;
        if !(1..=TTL_MAX_S).contains(&ttl_s) {
            return Err(mark_not_applied(Status::invalid_argument(format!("ttl_seconds must be 1 to {TTL_MAX_S}"))));
        }
        let ttl_s = ttl_s.max(TTL_MIN_S);
        let id = rand::random_range(1..=i64::MAX);
        let command = Command::LeaseGrant { id, ttl_s };
        let proposed = Instant::now();
        let until = deadline(request.metadata());
        let (_, record) = write.propose(&self.node, &*self.store, command, id.to_string()).await?;
        let granted = record.and_then(|first| first.note.parse().ok()).unwrap_or(id);

        let mut remaining_ms = ttl_s * 1000;
        // The leader counts from its own apply of the first attempt, which may have been long ago.
        if granted != id || proposed.elapsed() > LEASE_MARGIN {
            match self.store.lease_keep_alive(vec![granted], until).await {
                // A retry gets the first response. No key can be attached to a lease that has ended.
                Ok(times) if granted != id && times == [None] => {}
                // The grant is applied, so a failed renewal is no error. It only promises no time.
                times => remaining_ms = lease(granted, times).map_or(0, |lease| lease.get_ref().remaining_ms),
            }
        }
        Ok(Response::new(v1::Lease { id: granted, ttl_seconds: ttl_s, remaining_ms }))
    }

    async fn renew_lease(&self, request: Request<v1::LeaseRef>) -> Result<Response<v1::Lease>, Status> {
        let id = request.get_ref().id;
        lease(id, self.store.lease_keep_alive(vec![id], deadline(request.metadata())).await)
    }

    async fn get_lease(&self, request: Request<v1::LeaseRef>) -> Result<Response<v1::Lease>, Status> {
        let id = request.get_ref().id;
        lease(id, self.store.lease_times(vec![id], deadline(request.metadata())).await)
    }

    async fn revoke_lease(&self, request: Request<v1::LeaseRef>) -> Result<Response<v1::RevokeLeaseResponse>, Status> {
        let write = StoreWrite::of("RevokeLease", &request)?;
        let command = Command::LeaseRevoke { id: request.get_ref().id };
        match write.propose(&self.node, &*self.store, command, String::new()).await?.0 {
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

fn lease(id: i64, times: Result<Vec<Option<LeaseTime>>, ReadError>) -> Result<Response<v1::Lease>, Status> {
    let time = times.map_err(|error| status::from_read_error(&error))?.pop().flatten();
    let time = time.ok_or_else(|| status::refused(&Refusal::LeaseNotFound))?;
    let remaining_ms = i64::try_from(time.left.as_millis()).unwrap_or(i64::MAX);
    Ok(Response::new(v1::Lease { id, ttl_seconds: time.granted_s, remaining_ms }))
}

/// The messages of a list that are not sent yet. The snapshot does not change, however long the client takes.
struct Listing {
    snapshot: Snapshot,
    /// Keys that are not sent yet; `None` after the last message.
    keys: Option<KeyRange>,
    left: u64,
    keys_only: bool,
}

impl Iterator for Listing {
    type Item = v1::ListResponse;

    fn next(&mut self) -> Option<v1::ListResponse> {
        let keys = self.keys.take()?;
        let mut response = v1::ListResponse { revision: self.snapshot.revision(), ..Default::default() };
        let mut bytes = 0;
        for found in self.snapshot.between(&keys) {
            if self.left == 0 {
                response.more = true;
                return Some(response);
            }
            bytes += found.key.len() + if self.keys_only { 0 } else { found.value_len() } + 64;
            if bytes > MESSAGE_BYTES && !response.entries.is_empty() {
                self.keys = Some(KeyRange { start: found.key_bytes(), end: keys.end });
                return Some(response);
            }
            self.left -= 1;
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
    keys: KeyRange,
    with_previous: bool,
    /// The revision up to which the client has all events.
    progress: u64,
    sent: Instant,
}

impl Watch {
    /// Waits for events, or until a progress message is due.
    async fn next(&mut self) -> Result<Vec<v1::WatchResponse>, Status> {
        let mut reached = self.progress;
        loop {
            let mut batch = tokio::select! {
                batch = self.cursor.next(EVENTS_MAX) => batch.map_err(|error| status::from_watch_error(&error))?,
                () = tokio::time::sleep_until((self.sent + PROGRESS_EVERY).into()), if reached > self.progress => {
                    EventBatch { events: Vec::new(), progress: reached }
                }
            };
            reached = batch.progress;
            batch.events.retain(|event| self.keys.contains(&event.entry.key));
            if !batch.events.is_empty() || self.sent.elapsed() >= PROGRESS_EVERY {
                self.sent = Instant::now();
                return Ok(self.messages(batch));
            }
        }
    }

    /// Progress moves only with the last event of a revision.
    fn messages(&mut self, batch: EventBatch) -> Vec<v1::WatchResponse> {
        let mut messages = Vec::new();
        let mut message = v1::WatchResponse::default();
        let mut bytes = 0;
        for event in batch.events {
            let sent = self.event(&event);
            let size = prost::Message::encoded_len(&sent);
            if bytes + size > MESSAGE_BYTES && !message.events.is_empty() {
                message.progress = self.progress.max(event.revision - 1);
                messages.push(std::mem::take(&mut message));
                bytes = 0;
            }
            bytes += size;
            message.events.push(sent);
        }
        self.progress = batch.progress;
        message.progress = batch.progress;
        messages.push(message);
        messages
    }

    fn event(&self, event: &Event) -> v1::Event {
        let kind = if event.deleted { v1::event::Kind::Delete } else { v1::event::Kind::Put };
        v1::Event {
            kind: kind.into(),
            entry: Some(entry(&event.entry)),
            previous: event.previous.as_ref().filter(|_| self.with_previous).map(entry),
        }
    }
}
