//! `trireme.v1.Store`: reads, watches, transactions.

use std::sync::Arc;
use std::time::{Duration, Instant};

use api_proto::v1;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use raft_node::Node;
use raft_state::store::{Cursor, EventBatch, PastRead, ReadLevel, Store};
use raft_state::{Command, Event, KeyRange, Outcome, RangeEnd, Snapshot};
use tonic::{Request, Response, Status};

use crate::deadline::deadline;
use crate::messages::{LOWEST_KEY, entry, range};
use crate::{status, txn};

/// About how many bytes a message of a stream holds: gRPC clients take 4 MiB.
const MESSAGE_BYTES: usize = 1 << 20;
/// Events read from a cursor at a time.
const EVENTS_MAX: usize = 1000;
/// Between two progress messages of a watch without events.
const PROGRESS_EVERY: Duration = Duration::from_secs(1);
/// The prefix of Kubernetes objects.
const REGISTRY: &[u8] = b"/registry/";
/// The service.
pub(super) struct Service {
    store: Arc<dyn Store>,
    registry_is_free: bool,
}

impl Service {
    pub(super) fn new(node: Arc<Node>, registry_is_free: bool) -> Self {
        Self { store: api_rest::quorum::fail_fast(node), registry_is_free }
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
            return Err(Status::invalid_argument("no key is empty"));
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
            _ => return Err(Status::invalid_argument("a watch is of a key or a prefix")),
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
        let until = deadline(request.metadata());
        let txn = txn::read(request.into_inner())?;
        if !self.registry_is_free && txn.writes_to(&KeyRange::prefix(REGISTRY.into())) {
            return Err(Status::permission_denied("keys below /registry/ are written through the Kubernetes API"));
        }
        let proposed = self.store.propose(vec![Command::EtcdTxn(txn)], until).await;
        match proposed.map_err(|error| status::from_propose_error(&error))?.into_iter().next() {
            Some(Outcome::Txn { revision, succeeded, responses }) => {
                Ok(Response::new(txn::written(revision, succeeded, &responses)))
            }
            Some(Outcome::Refused(refusal)) => Err(status::refused(&refusal)),
            other => Err(Status::internal(format!("a transaction came to {other:?}"))),
        }
    }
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
            if bytes >= MESSAGE_BYTES {
                self.keys = Some(KeyRange { start: found.key_bytes(), end: keys.end });
                return Some(response);
            }
            self.left -= 1;
            let mut sent = entry(found);
            if self.keys_only {
                sent.value.clear();
            }
            bytes += sent.key.len() + sent.value.len() + 64;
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
        loop {
            let mut batch = self.cursor.next(EVENTS_MAX).await.map_err(|error| status::from_watch_error(&error))?;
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
            if bytes >= MESSAGE_BYTES {
                message.progress = self.progress.max(event.revision - 1);
                messages.push(std::mem::take(&mut message));
                bytes = 0;
            }
            let sent = self.event(&event);
            bytes += event.entry.key.len() + event.entry.value_len() + 64;
            bytes += sent.previous.as_ref().map_or(0, |previous| previous.key.len() + previous.value.len());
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
