//! The watch index: an event wakes only the watches of its pod's node, or of its name in all
//! namespaces.
//!
//! These watches have no key prefix by which the store could wake them. One dispatcher reads the
//! events of a resource, and queues the revision of each for the watches of its value. They read
//! these revisions from the store, so a queue keeps no object in memory.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};

use api_kinds::Kind;
use parking_lot::Mutex;
use raft_state::store::{BoxFuture, Cursor, DiskReadLimit, EventBatch, Store, WatchError};
use raft_state::{Entry, Revision};
use tokio::sync::Notify;

use super::cached_forms::{Selectable, fields_of};
use super::selection_predicate::{IndexedField, namespace_and_name};

/// The spans in a queue, 256 bytes in all. Beyond that the last span grows, and its watch also
/// reads events of other values.
const QUEUE_MAX: usize = 16;
/// Events that are dispatched under one lock.
const BATCH: usize = 256;

/// The dispatchers of one member, by resource and field. Each lives as long as one of its watches.
#[derive(Default)]
pub(crate) struct WatchIndex(Mutex<BTreeMap<(String, IndexedField), Weak<Dispatcher>>>);

impl WatchIndex {
    /// Makes a cursor of the store, which starts after a revision, skip most events in which
    /// `field` neither has nor had `value`.
    pub(crate) fn watch(
        &self,
        store: &dyn Store,
        kind: &'static Kind,
        cursor: Box<dyn Cursor>,
        (field, value): (IndexedField, &str),
        after: Revision,
    ) -> Result<Box<dyn Cursor>, WatchError> {
        let mut dispatchers = self.0.lock();
        let known = dispatchers.entry((kind.key_prefix(), field)).or_default();
        let dispatcher = match known.upgrade().filter(|dispatcher| !dispatcher.lock().has_ended()) {
            Some(dispatcher) => dispatcher,
            None => start(store, kind, field)?,
        };
        *known = Arc::downgrade(&dispatcher);
        let (id, changed) = dispatcher.lock().insert(value);
        Ok(Box::new(IndexedCursor {
            cursor,
            dispatcher,
            value: value.to_owned(),
            id,
            changed,
            position: after,
        }))
    }
}

type Dispatcher = Mutex<Queues>;

/// Revisions that a watch must read.
#[derive(Clone, Copy)]
struct Span {
    after: Revision,
    through: Revision,
}

struct Queue {
    spans: VecDeque<Span>,
    changed: Arc<Notify>,
}

impl Queue {
    fn push(&mut self, span: Span) {
        let is_full = self.spans.len() == QUEUE_MAX;
        match self.spans.back_mut() {
            Some(last) if is_full || last.through >= span.after => last.through = span.through,
            _ => self.spans.push_back(span),
        }
        self.changed.notify_one();
    }
}

#[derive(Default)]
struct Queues {
    by_value: BTreeMap<String, BTreeMap<u64, Queue>>,
    last_id: u64,
    /// Every event up to this revision is queued.
    progress: Revision,
    /// A new queue has missed events up to this revision. It is above `progress` between the parts
    /// of a large revision.
    missed_through: Revision,
}

impl Queues {
    fn insert(&mut self, value: &str) -> (u64, Arc<Notify>) {
        self.last_id += 1;
        let changed = Arc::<Notify>::default();
        let queue = Queue {
            spans: [Span { after: 0, through: self.missed_through }].into(),
            changed: changed.clone(),
        };
        self.by_value.entry(value.to_owned()).or_default().insert(self.last_id, queue);
        (self.last_id, changed)
    }

    fn push(&mut self, value: &str, revision: Revision) {
        let Some(queues) = self.by_value.get_mut(value) else { return };
        for queue in queues.values_mut() {
            queue.push(Span { after: revision - 1, through: revision });
        }
    }

    /// The first revisions above its position that a watch must read.
    fn unread(&mut self, value: &str, id: u64, position: Revision) -> Option<Span> {
        let spans = &mut self.by_value.get_mut(value)?.get_mut(&id)?.spans;
        spans.retain(|span| span.through > position);
        spans.front().map(|span| Span { after: span.after.max(position), ..*span })
    }

    /// Leaves all further revisions to the watches, which get the dispatcher's error from the
    /// store.
    fn end(&mut self) {
        self.missed_through = Revision::MAX;
        let rest = Span { after: self.progress, through: Revision::MAX };
        for queue in self.by_value.values_mut().flat_map(BTreeMap::values_mut) {
            queue.push(rest);
        }
    }

    fn has_ended(&self) -> bool {
        self.missed_through == Revision::MAX
    }

    fn remove(&mut self, value: &str, id: u64) {
        let Some(queues) = self.by_value.get_mut(value) else { return };
        queues.remove(&id);
        if queues.is_empty() {
            self.by_value.remove(value);
        }
    }
}

fn start(
    store: &dyn Store,
    kind: &'static Kind,
    field: IndexedField,
) -> Result<Arc<Dispatcher>, WatchError> {
    let progress = store.snapshot().revision();
    let mut cursor = store.watch(kind.key_prefix().as_bytes(), progress)?;
    cursor.enable_progress();
    let dispatcher =
        Arc::new(Mutex::new(Queues { progress, missed_through: progress, ..Queues::default() }));
    tokio::spawn(dispatch(Arc::downgrade(&dispatcher), cursor, kind, field));
    Ok(dispatcher)
}

async fn dispatch(
    dispatcher: Weak<Dispatcher>,
    mut cursor: Box<dyn Cursor>,
    kind: &'static Kind,
    field: IndexedField,
) {
    loop {
        let batch = cursor.next(BATCH).await;
        let Some(dispatcher) = dispatcher.upgrade() else { return };
        let Ok(batch) = batch else { return dispatcher.lock().end() };

        // Objects are parsed before the lock is taken.
        let mut routed = Vec::with_capacity(batch.events.len());
        for event in &batch.events {
            let before = event.previous.as_ref().map(|entry| value_of(kind, field, entry));
            let after =
                if event.deleted { None } else { Some(value_of(kind, field, &event.entry)) };
            let after = after.filter(|value| Some(value) != before.as_ref());
            routed.extend(before.into_iter().chain(after).map(|value| (value, event)));
        }

        {
            let mut queues = dispatcher.lock();
            for (value, event) in routed {
                queues.push(&value, event.revision);
            }
            queues.progress = batch.progress;
            queues.missed_through = batch.partial_revision().unwrap_or(batch.progress);
        }

        if batch.events.len() >= BATCH {
            tokio::task::yield_now().await;
        }
    }
}

fn value_of<'e>(kind: &'static Kind, field: IndexedField, entry: &'e Entry) -> Cow<'e, str> {
    match field {
        IndexedField::Name => namespace_and_name(kind, &entry.key).1.into(),
        IndexedField::Selectable(index) => match fields_of(kind, entry) {
            Selectable::Resident(fields) => fields.at(index).into(),
            Selectable::Cached(fields) => fields.at(index).to_owned().into(),
        },
    }
}

/// A cursor that sleeps until there is an event of its value, however far the store advances.
struct IndexedCursor {
    cursor: Box<dyn Cursor>,
    dispatcher: Arc<Dispatcher>,
    value: String,
    id: u64,
    changed: Arc<Notify>,
    /// Every event up to this revision was taken.
    position: Revision,
}

impl IndexedCursor {
    async fn next_batch(&mut self, max: usize) -> Result<EventBatch, WatchError> {
        loop {
            let (unread, progress) = {
                let mut queues = self.dispatcher.lock();
                (queues.unread(&self.value, self.id, self.position), queues.progress)
            };
            if let Some(Span { after, through }) = unread {
                self.cursor.skip_to(after);
                let count = usize::try_from(through - after).unwrap_or(max).min(max);
                return self.cursor.next(count).await;
            }

            self.cursor.skip_to(progress);
            if progress > self.position {
                return Ok(EventBatch::empty(progress));
            }
            self.changed.notified().await;
        }
    }
}

impl Cursor for IndexedCursor {
    fn limit_disk_reads(&mut self, limit: Arc<dyn DiskReadLimit>) {
        self.cursor.limit_disk_reads(limit);
    }

    fn next(&mut self, max: usize) -> BoxFuture<'_, Result<EventBatch, WatchError>> {
        Box::pin(async move {
            let batch = self.next_batch(max).await?;
            self.position = batch.progress;
            Ok(batch)
        })
    }
}

impl Drop for IndexedCursor {
    fn drop(&mut self) {
        self.dispatcher.lock().remove(&self.value, self.id);
    }
}
