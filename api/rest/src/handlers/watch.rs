//! GET with `watch`: a stream of the stored bytes, each wrapped in an event.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use api_json::{Value, json};
use api_kinds::Kind;
use api_schema::protobuf;
use axum::body::Body;
use axum::response::Response;
use bytes::{BufMut, Bytes, BytesMut};
use futures::{FutureExt, stream};
use http::StatusCode;
use raft_state::store::Cursor;
use raft_state::{Entry, Event};
use tokio::time::Instant;

use crate::metrics::watches::OpenWatch;
use crate::request::{Context, Query, list_options};
use crate::response::negotiation::{Encoding, ResponseFormat};
use crate::response::table::{Form, TablePrinter, partial};
use crate::response::typed;
use crate::storage::cached_forms::{enveloped, json as json_of};
use crate::storage::codec::decode;
use crate::storage::read::{fresh, revision};
use crate::storage::selection_predicate::SelectionPredicate;
use crate::{Api, Status, custom};

/// Interval of bookmarks, as in kube-apiserver.
const BOOKMARK_EVERY: Duration = Duration::from_secs(60);
/// A watch without `timeoutSeconds` ends after this time, or up to twice as long, as in kube-apiserver.
const LIFETIME_MIN: Duration = Duration::from_secs(1800);
/// Events read from the cursor at a time.
const BATCH: usize = 256;

/// The state of a watch.
pub(super) struct Watcher {
    kind: &'static Kind,
    cursor: Box<dyn Cursor>,
    filter: SelectionPredicate,
    format: ResponseFormat,
    /// Encoded events that are not sent yet.
    ready: VecDeque<Bytes>,
    bookmarks: bool,
    next_bookmark: Instant,
    end: Instant,
    /// Every event up to this revision was encoded.
    progress: u64,
    printer: TablePrinter,
    columns_sent: bool,
    now_us: fn() -> i64,
    open_watch: OpenWatch,
    done: bool,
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
    let body = match begin(api, context, name, query, format).await? {
        WatchStart::Refused(event) => Body::from(event),
        WatchStart::Watcher(watcher) => Body::from_stream(stream::unfold(watcher, |mut watcher| async move {
            let piece = watcher.next().await?;
            Some((Ok::<Bytes, std::convert::Infallible>(piece), watcher))
        })),
    };
    Ok(typed(StatusCode::OK, media_type(format.encoding), body, &[]))
}

/// Starts a watch.
pub(super) async fn begin(
    api: &Arc<Api>,
    context: &Context,
    name: &str,
    query: &Query,
    format: ResponseFormat,
) -> Result<WatchStart, Status> {
    let mut filter =
        SelectionPredicate::parse(context.kind, query.label_selector.as_deref(), query.field_selector.as_deref())?;
    if !name.is_empty() {
        filter = filter.named(name);
    }
    list_options::check(query, true)?;
    let (start, initial) = beginning(api, context, query, &filter).await?;
    let cursor = match (context.custom(), filter.indexed(context.kind)) {
        (Some(version), _) => custom::cursor(api, version.clone(), &context.prefix(), start),
        (None, Some(term)) => api.watch_index.watch(&api.store, context.kind, context.prefix(), term, start),
        (None, None) => api.store.watch(context.prefix().as_bytes(), start),
    };
    let cursor = match cursor {
        Ok(cursor) => cursor,
        Err(error) => {
            return Ok(WatchStart::Refused(framed(format.encoding, "ERROR", &Status::watching(&error).to_json())));
        }
    };
    let now = Instant::now();
    let spread = Duration::from_millis(u64::try_from((api.config.random)() % 1_800_000).unwrap_or(0));
    let lifetime = query.timeout_s.filter(|s| *s > 0).map_or(LIFETIME_MIN + spread, Duration::from_secs);
    let mut watcher = Watcher {
        kind: context.kind,
        cursor,
        filter,
        format,
        ready: VecDeque::new(),
        bookmarks: query.allow_bookmarks,
        next_bookmark: now + BOOKMARK_EVERY,
        end: now + lifetime,
        progress: start,
        printer: TablePrinter::of(context),
        columns_sent: false,
        now_us: api.config.now_us,
        open_watch: api.metrics.watches.open(context.kind.group, context.kind.plural, start),
        done: false,
    };
    for entry in &initial {
        watcher.write("ADDED", entry);
    }
    if query.send_initial_events == Some(true) && query.allow_bookmarks {
        watcher.bookmark(true);
    }
    Ok(WatchStart::Watcher(Box::new(watcher)))
}

/// The revision after which a watch starts, and its initial objects: all that exist when the client names no revision or 0,
/// unless `sendInitialEvents` says otherwise.
async fn beginning(
    api: &Api,
    context: &Context,
    query: &Query,
    filter: &SelectionPredicate,
) -> Result<(u64, Vec<Arc<Entry>>), Status> {
    let from = revision(query)?.filter(|revision| *revision > 0);
    let with_state = query.send_initial_events.unwrap_or(from.is_none());
    match from {
        Some(from) if !with_state => return Ok((from, Vec::new())),
        _ => {}
    }
    let snapshot = fresh(api, context, query).await?;
    let mut initial: Vec<Arc<Entry>> = Vec::new();
    if with_state {
        let prefix = context.prefix();
        initial
            .extend(api.pods_by_node.candidates(&snapshot, (context.kind, filter), prefix.as_bytes(), None).cloned());
        if let Some(version) = context.custom() {
            Box::pin(custom::serve_all(api, version, initial.iter_mut().collect())).await?;
        }
        initial.retain(|entry| filter.selects(context.kind, entry));
    }
    Ok((snapshot.revision(), initial))
}

fn media_type(encoding: Encoding) -> &'static str {
    match encoding {
        Encoding::Protobuf => "application/vnd.kubernetes.protobuf;stream=watch",
        _ => "application/json",
    }
}

/// An event about an object that is not stored.
fn framed(encoding: Encoding, event: &str, object: &Value) -> Bytes {
    if encoding == Encoding::Protobuf {
        return protobuf::watch_frame(event, &protobuf::encode(object).unwrap_or_default()).into();
    }
    line(event, object.to_string().as_bytes())
}

/// An event as a line of JSON.
fn line(event: &str, object: &[u8]) -> Bytes {
    let mut line = BytesMut::with_capacity(object.len() + 40);
    line.put_slice(b"{\"type\":\"");
    line.put_slice(event.as_bytes());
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
            if let Some(event) = self.ready.pop_front() {
                return Some(event);
            }
            if self.done {
                return None;
            }
            let bookmark_at = if self.bookmarks { self.next_bookmark.min(self.end) } else { self.end };
            // A watch that waits for events does not lag, however long none is for it.
            self.open_watch.reached(u64::MAX);
            tokio::select! {
                biased;
                batch = self.cursor.next(BATCH) => self.take(batch),
                () = tokio::time::sleep_until(bookmark_at) => self.mark_time(),
            }
        }
    }

    /// Joins small events that are ready into one chunk.
    fn joined(&mut self, first: Bytes) -> Bytes {
        if self.ready.is_empty() {
            return first;
        }
        let mut piece = BytesMut::from(&first[..]);
        while let Some(next) = self.ready.front() {
            if piece.len() + next.len() > 64 * 1024 {
                break;
            }
            piece.put_slice(next);
            self.ready.pop_front();
        }
        piece.freeze()
    }

    fn take(&mut self, batch: Result<raft_state::store::EventBatch, raft_state::store::WatchError>) {
        match batch {
            Ok(batch) => {
                for event in &batch.events {
                    self.event(event);
                }
                self.progress = batch.progress;
                self.open_watch.reached(batch.progress);
            }
            Err(error) => {
                // A member that stops ends its watches without an error: clients resume on another member.
                if let raft_state::store::WatchError::Compacted { .. } = &error {
                    let status = Status::watching(&error).to_json();
                    self.ready.push_back(framed(self.format.encoding, "ERROR", &status));
                }
                self.done = true;
            }
        }
    }

    fn mark_time(&mut self) {
        let now = Instant::now();
        // Revisions without an event for this watch count as seen, so that bookmarks advance.
        if let Some(batch) = self.cursor.next(BATCH).now_or_never() {
            self.take(batch);
        }
        if now >= self.end {
            if self.bookmarks {
                self.bookmark(false);
            }
            self.done = true;
        } else if self.bookmarks {
            self.bookmark(false);
            self.next_bookmark = now + BOOKMARK_EVERY;
        }
    }

    /// Encodes an event as this watch sees it: an object that begins to match is ADDED, one that no longer matches DELETED.
    fn event(&mut self, event: &Event) {
        let selects = |entry: &Arc<Entry>| self.filter.selects(self.kind, entry);
        let before = event.previous.as_ref().is_some_and(selects);
        let after = !event.deleted && selects(&event.entry);
        match (before, after) {
            (false, true) => self.write("ADDED", &event.entry),
            (true, true) => self.write("MODIFIED", &event.entry),
            (true, false) if event.deleted => self.write("DELETED", &event.entry),
            (true, false) => {
                // The old object is sent, with the revision at which it stopped to match.
                let left = event.previous.as_ref().map(|previous| previous.deleted_at(event.entry.revision_key()));
                if let Some(left) = left {
                    self.write("DELETED", &left);
                }
            }
            (false, false) => {}
        }
    }

    fn write(&mut self, event: &str, entry: &Entry) {
        self.open_watch.count_event();
        let piece = match (self.format.form, self.format.encoding) {
            (Form::Plain, Encoding::Protobuf) => protobuf::watch_frame(event, &enveloped(self.kind, entry)).into(),
            (Form::Plain, _) => line(event, &json_of(self.kind, entry)),
            (form, encoding) => {
                let value = decode(self.kind, entry).unwrap_or_default();
                framed(encoding, event, &self.shape(value, form))
            }
        };
        self.ready.push_back(piece);
    }

    fn shape(&mut self, object: Value, form: Form) -> Value {
        match form {
            Form::Table(options) => {
                let metadata = json!({"resourceVersion": object["metadata"]["resourceVersion"]});
                let row = self.printer.row(options, object, (self.now_us)());
                let columns = !std::mem::replace(&mut self.columns_sent, true);
                self.printer.table(options, vec![row], metadata, columns)
            }
            _ => partial(object),
        }
    }

    fn bookmark(&mut self, initial_events_end: bool) {
        let mut metadata = json!({"resourceVersion": self.progress.to_string(), "creationTimestamp": null});
        if initial_events_end {
            metadata["annotations"] = json!({"k8s.io/initial-events-end": "true"});
        }
        let mut object = json!({"kind": self.kind.kind, "apiVersion": self.kind.api_version(), "metadata": metadata});
        if self.format.form != Form::Plain {
            object = self.shape(object, self.format.form);
        }
        self.ready.push_back(framed(self.format.encoding, "BOOKMARK", &object));
    }
}
