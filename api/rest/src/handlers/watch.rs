//! GET with `watch`: a stream of the stored bytes, each wrapped in an event.
//!
//! A watch sends the objects of one snapshot, and then the events after that snapshot's revision.
//! So it misses no change, and repeats none. A watch from a `resourceVersion` sends only the events
//! after that.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use api_json::{Value, json};
use api_kinds::Kind;
use api_memory::MemoryStage;
use api_schema::{cbor, protobuf};
use axum::body::Body;
use axum::response::Response;
use bytes::{BufMut, Bytes, BytesMut};
use futures::{FutureExt, stream};
use http::StatusCode;
use raft_state::store::{Cursor, EventBatch, WatchError};
use raft_state::{Entry, Event};
use tokio::time::Instant;

use super::selection::select;
use super::watch_batches::{Batches, PROGRESS_EVERY};
use crate::metrics::watches::OpenWatch;
use crate::request::{Context, Query, list_options};
use crate::response::items::Items;
use crate::response::negotiation::{Encoding, ResponseFormat};
use crate::response::stall::EndsWhenUnread;
use crate::response::table::{ResponseForm, TablePrinter, partial};
use crate::response::typed;
use crate::storage::cached_forms::{enveloped, json as json_of};
use crate::storage::codec::decode;
use crate::storage::read::{revision, snapshot_for};
use crate::storage::selection_predicate::SelectionPredicate;
use crate::{Api, Status, custom, quorum};

/// Interval of bookmarks, as in kube-apiserver.
const BOOKMARK_EVERY: Duration = Duration::from_secs(60);
/// A watch without `timeoutSeconds` ends after this time, or up to twice as long, as in
/// kube-apiserver.
const LIFETIME_MIN: Duration = Duration::from_secs(1800);
/// Events read from the cursor at a time.
const BATCH: usize = 256;
/// Small events that are ready together are sent in chunks of about this size.
const CHUNK_BYTES: usize = 64 << 10;
/// A longer `timeoutSeconds` is cut to ten years, which every clock can add.
const LIFETIME_MAX_S: u64 = 10 * 365 * 86_400;

/// An open watch: its cursor, and the events that its client has not read yet.
pub(super) struct Watcher {
    kind: &'static Kind,
    cursor: Box<dyn Cursor>,
    filter: SelectionPredicate,
    format: ResponseFormat,
    /// The objects that the watch begins with, and then the events that are not sent yet. Each is
    /// encoded when the client reads it, so a watch that is not read holds no copies.
    initial: Items,
    pending: VecDeque<Pending>,
    bookmarks: bool,
    /// Set for a batched watch.
    batches: Option<Box<Batches>>,
    next_bookmark: Instant,
    end: Instant,
    /// Every event up to this revision was queued.
    progress: u64,
    printer: TablePrinter,
    columns_sent: bool,
    now_us: fn() -> i64,
    open_watch: OpenWatch,
    done: bool,
}

/// The `type` of a watch event.
#[derive(Clone, Copy)]
enum EventType {
    Added,
    Modified,
    Deleted,
    Bookmark,
    Error,
}

impl EventType {
    fn name(self) -> &'static str {
        match self {
            Self::Added => "ADDED",
            Self::Modified => "MODIFIED",
            Self::Deleted => "DELETED",
            Self::Bookmark => "BOOKMARK",
            Self::Error => "ERROR",
        }
    }
}

/// An event that waits for the client.
enum Pending {
    Stored(EventType, Arc<Entry>),
    Bookmark { revision: u64, ends_initial_events: bool },
    Error(Box<Status>),
}

impl Pending {
    fn bookmark(revision: u64) -> Self {
        Self::Bookmark { revision, ends_initial_events: false }
    }
}

/// A watch that has started, or its refusal.
pub(super) enum WatchStart {
    Watcher(Box<Watcher>),
    /// An ERROR event in the stream, as Kubernetes' watch cache sends it.
    Refused(Bytes),
}

pub(crate) async fn serve(
    api: &Arc<Api>,
    context: &Context,
    name: &str,
    query: &Query,
    format: ResponseFormat,
) -> Result<Response, Status> {
    let watcher = match begin(api, context, name, query, format).await? {
        WatchStart::Refused(event) => {
            return Ok(typed(StatusCode::OK, media_type(format.encoding), event, &[]));
        }
        WatchStart::Watcher(watcher) => watcher,
    };
    let chunks = stream::unfold(watcher, |mut watcher| async move {
        Some((Ok::<_, Infallible>(watcher.next().await?), watcher))
    });
    let mut response =
        typed(StatusCode::OK, media_type(format.encoding), Body::from_stream(chunks), &[]);
    response.extensions_mut().insert(EndsWhenUnread);
    Ok(response)
}

/// Starts a watch, for a stream or a WebSocket.
pub(super) async fn begin(
    api: &Arc<Api>,
    context: &Context,
    name: &str,
    query: &Query,
    format: ResponseFormat,
) -> Result<WatchStart, Status> {
    let mut filter = SelectionPredicate::parse(
        context.kind,
        query.label_selector.as_deref(),
        query.field_selector.as_deref(),
    )?;
    if !name.is_empty() {
        filter = filter.named(name);
    }
    list_options::check(query, true)?;

    let (start, initial) = start_position(api, context, query, &filter).await?;
    let cursor = match open_cursor(api, context, query, &filter, start) {
        Ok(cursor) => cursor,
        Err(error) => {
            let status = Status::from_watch_error(&error).to_json();
            return Ok(WatchStart::Refused(framed(format.encoding, EventType::Error, &status)));
        }
    };
    // The watch ends if this master is cut off. Its client would miss the others' changes.
    let mut cursor = quorum::until_lost(&*api.store, cursor)
        .map_err(|error| Status::from_watch_error(&error))?;
    cursor.limit_disk_reads(Arc::new(api.tenants.current()));

    let now = Instant::now();
    let end = now + lifetime(query, (api.config.random)());
    let batches = query
        .batched
        .map(|batched| Box::new(Batches::new(api.store.clone(), batched, start, end.into_std())));
    let mut watcher = Watcher {
        kind: context.kind,
        cursor,
        filter,
        format,
        initial,
        pending: VecDeque::new(),
        bookmarks: query.allow_bookmarks,
        next_bookmark: now + if batches.is_some() { PROGRESS_EVERY } else { BOOKMARK_EVERY },
        batches,
        end,
        progress: start,
        printer: TablePrinter::of(context),
        columns_sent: false,
        now_us: api.config.now_us,
        open_watch: api.metrics.watches.open(context.kind.group, context.kind.plural, start),
        done: false,
    };
    let streams_list = query.send_initial_events == Some(true) && query.allow_bookmarks;
    if streams_list || query.is_resumable || query.batched.is_some() {
        watcher.pending.push_back(Pending::Bookmark { revision: start, ends_initial_events: true });
    }
    Ok(WatchStart::Watcher(Box::new(watcher)))
}

/// How long a watch lasts. Without the random part, the clients of a restarted master would all
/// return at once, every time.
fn lifetime(query: &Query, random: u128) -> Duration {
    match query.timeout_s {
        Some(seconds @ 1..) => Duration::from_secs(seconds.min(LIFETIME_MAX_S)),
        Some(0) | None => {
            LIFETIME_MIN + Duration::from_millis((random % LIFETIME_MIN.as_millis()) as u64)
        }
    }
}

/// Opens the narrowest cursor that covers the filter.
fn open_cursor(
    api: &Arc<Api>,
    context: &Context,
    query: &Query,
    filter: &SelectionPredicate,
    after: u64,
) -> Result<Box<dyn Cursor>, WatchError> {
    let kind = context.kind;
    let namespace = match &*context.namespace {
        "" if kind.namespaced() => filter.required("metadata.namespace").unwrap_or_default(),
        namespace => namespace,
    };
    let (prefix, term) = match filter.required("metadata.name") {
        Some(name) if !kind.namespaced() || !namespace.is_empty() => {
            (kind.key(namespace, name), None)
        }
        _ if namespace.is_empty() => (kind.key_prefix(), filter.indexed(kind)),
        _ => (kind.key(namespace, ""), filter.indexed(kind)),
    };

    let cursor = api.store.watch(prefix.as_bytes(), after)?;
    // The index does not know where transactions end.
    let term = if query.batched.is_some() { None } else { term };
    match (context.custom(), term) {
        // A dispatcher can outlive a definition, so custom kinds have none.
        (Some(version), _) => custom::cursor(api, version.clone(), cursor, after),
        (None, Some(term)) => api.watch_index.watch(&*api.store, kind, cursor, term, after),
        (None, None) => Ok(cursor),
    }
}

/// The revision after which a watch starts, and its initial objects: all that exist when the client
/// names no revision or 0, unless `sendInitialEvents` says otherwise.
async fn start_position(
    api: &Arc<Api>,
    context: &Context,
    query: &Query,
    filter: &SelectionPredicate,
) -> Result<(u64, Items), Status> {
    let from = revision(query)?.filter(|revision| *revision > 0);
    let with_state = query.send_initial_events.unwrap_or(from.is_none());
    if let Some(from) = from
        && !with_state
    {
        return Ok((from, Items::default()));
    }

    let snapshot = snapshot_for(api, context, query).await?;
    let mut initial = Items::default();
    if with_state {
        let prefix = context.prefix();
        let candidates = || {
            api.pods_by_node.candidates(&snapshot, context.kind, filter, prefix.as_bytes(), None)
        };
        let room = api.tenants.current().empty(MemoryStage::Data);
        initial = select(api, context, candidates, filter, usize::MAX, room).await?;
        if query.is_resumable {
            initial.sort_by_revision();
        }
    }
    Ok((snapshot.revision(), initial))
}

fn media_type(encoding: Encoding) -> &'static str {
    match encoding {
        Encoding::Protobuf => "application/vnd.kubernetes.protobuf;stream=watch",
        Encoding::Cbor => "application/cbor-seq",
        _ => "application/json",
    }
}

/// An event about an object that is not stored.
fn framed(encoding: Encoding, event: EventType, object: &Value) -> Bytes {
    match encoding {
        Encoding::Protobuf => {
            protobuf::watch_frame(event.name(), &protobuf::encode(object).unwrap_or_default())
                .into()
        }
        Encoding::Cbor => cbor::encode(&json!({"type": event.name(), "object": object})).into(),
        _ => line(event, object.to_string().as_bytes()),
    }
}

/// An event as a line of JSON.
fn line(event: EventType, object: &[u8]) -> Bytes {
    let mut line = BytesMut::with_capacity(object.len() + 40);
    line.put_slice(b"{\"type\":\"");
    line.put_slice(event.name().as_bytes());
    line.put_slice(b"\",\"object\":");
    line.put_slice(object);
    line.put_slice(b"}\n");
    line.freeze()
}

impl Watcher {
    /// The next chunk of the stream; `None` at its end.
    async fn next(&mut self) -> Option<Bytes> {
        let first = self.next_event().await?;
        Some(self.joined(first))
    }

    /// The next event; `None` at the end. Cancel-safe.
    pub(super) async fn next_event(&mut self) -> Option<Bytes> {
        loop {
            if let Err(status) = self.initial.prepare().await {
                self.initial = Items::default();
                self.pending = [Pending::Error(Box::new(status))].into();
                self.done = true;
            }
            if let Some(event) = self.encode_next() {
                return Some(event);
            }
            if self.done {
                return None;
            }

            // This frees the memory that the initial objects had reserved.
            self.initial = Items::default();
            let bookmark_at =
                if self.bookmarks { self.next_bookmark.min(self.end) } else { self.end };
            // A watch that waits for events does not lag, however long it waits.
            self.open_watch.reached(u64::MAX);
            tokio::select! {
                biased;
                batch = self.cursor.next(BATCH) => self.queue_batch(batch),
                () = tokio::time::sleep_until(bookmark_at) => self.handle_timer(),
                () = Batches::wake(&mut self.batches) => {}
            }
        }
    }

    /// Joins small events that are ready into one chunk.
    fn joined(&mut self, first: Bytes) -> Bytes {
        if first.len() >= CHUNK_BYTES || (self.initial.len() == 0 && self.pending.is_empty()) {
            return first;
        }
        let mut piece = BytesMut::from(&first[..]);
        while piece.len() < CHUNK_BYTES
            && let Some(next) = self.encode_next()
        {
            piece.put_slice(&next);
        }
        piece.freeze()
    }

    fn queue_batch(&mut self, batch: Result<EventBatch, WatchError>) {
        match batch {
            Ok(batch) => {
                let queued_before = self.pending.len();
                for event in &batch.events {
                    self.pending.extend(self.selected(event));
                }
                if let Some(batches) = &mut self.batches {
                    let revision = batches.after(&batch, self.pending.len() > queued_before);
                    self.pending.extend(revision.map(Pending::bookmark));
                }
                self.progress = batch.progress;
                self.open_watch.reached(batch.progress);
            }
            Err(error @ WatchError::Compacted { .. }) => {
                self.pending.push_back(Pending::Error(Box::new(Status::from_watch_error(&error))));
                self.done = true;
            }
            // A member that stops, or has no quorum, ends its watches without an error: clients
            // resume on another member.
            Err(WatchError::Stopping(_)) => self.done = true,
        }
    }

    /// Queues the bookmark that is due, and ends the watch if its time is over.
    fn handle_timer(&mut self) {
        let now = Instant::now();
        // Revisions without an event for this watch count as seen, so that bookmarks advance.
        if let Some(batch) = self.cursor.next(BATCH).now_or_never() {
            self.queue_batch(batch);
        }

        if let Some(batches) = &mut self.batches {
            self.pending.extend(batches.report().map(Pending::bookmark));
            self.next_bookmark = now + PROGRESS_EVERY;
        } else if self.bookmarks {
            self.pending.push_back(Pending::bookmark(self.progress));
            self.next_bookmark = now + BOOKMARK_EVERY;
        }
        self.done |= now >= self.end;
    }

    /// An event as this watch sees it: an object that begins to match is ADDED, one that no longer
    /// matches DELETED.
    fn selected(&self, event: &Event) -> Option<Pending> {
        let selects = |entry: &Arc<Entry>| self.filter.selects(self.kind, entry);
        let before = event.previous.as_ref().filter(|previous| selects(previous));
        let matches_now = !event.deleted && selects(&event.entry);
        let (event_type, entry) = match (before, matches_now) {
            (None, false) => return None,
            (None, true) => (EventType::Added, event.entry.clone()),
            (Some(_), true) => (EventType::Modified, event.entry.clone()),
            (Some(_), false) if event.deleted => (EventType::Deleted, event.entry.clone()),
            // The old object is sent, with the revision at which it stopped matching.
            (Some(old), false) => {
                (EventType::Deleted, Arc::new(old.deleted_at(event.entry.revision_key())))
            }
        };
        Some(Pending::Stored(event_type, entry))
    }

    fn encode_next(&mut self) -> Option<Bytes> {
        let next = match self.initial.len() {
            0 => self.pending.pop_front()?,
            _ => Pending::Stored(EventType::Added, self.initial.next_ready()?),
        };
        Some(match next {
            Pending::Stored(event, entry) => self.encode(event, &entry),
            Pending::Bookmark { revision, ends_initial_events } => {
                self.encode_bookmark(revision, ends_initial_events)
            }
            Pending::Error(status) => {
                framed(self.format.encoding, EventType::Error, &status.to_json())
            }
        })
    }

    fn encode(&mut self, event: EventType, entry: &Arc<Entry>) -> Bytes {
        self.open_watch.count_event();
        match (self.format.form, self.format.encoding) {
            (ResponseForm::Plain, Encoding::Protobuf) => {
                protobuf::watch_frame(event.name(), &enveloped(self.kind, entry)).into()
            }
            (ResponseForm::Plain, Encoding::Cbor) => {
                framed(Encoding::Cbor, event, &decode(self.kind, entry).unwrap_or_default())
            }
            (ResponseForm::Plain, _) => line(event, &json_of(self.kind, entry)),
            (form, encoding) => {
                let value = decode(self.kind, entry).unwrap_or_default();
                framed(encoding, event, &self.shape(value, form))
            }
        }
    }

    fn shape(&mut self, object: Value, form: ResponseForm) -> Value {
        match form {
            ResponseForm::Table(options) => {
                let metadata = json!({"resourceVersion": object["metadata"]["resourceVersion"]});
                let row = self.printer.row(options, object, (self.now_us)());
                let columns = !std::mem::replace(&mut self.columns_sent, true);
                self.printer.table(options, vec![row], metadata, columns)
            }
            _ => partial(object),
        }
    }

    fn encode_bookmark(&mut self, revision: u64, ends_initial_events: bool) -> Bytes {
        let mut metadata =
            json!({"resourceVersion": revision.to_string(), "creationTimestamp": null});
        if ends_initial_events {
            metadata["annotations"] = json!({"k8s.io/initial-events-end": "true"});
        }
        let mut object = json!({
            "kind": self.kind.kind,
            "apiVersion": self.kind.api_version(),
            "metadata": metadata,
        });
        if self.format.form != ResponseForm::Plain {
            object = self.shape(object, self.format.form);
        }
        framed(self.format.encoding, EventType::Bookmark, &object)
    }
}
