//! The send queue of a watch stream: responses that the client has not read yet.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};

use api_proto::etcd::etcdserverpb as pb;
use bytes::{BufMut, Bytes, BytesMut};
use parking_lot::Mutex;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};
use raft_state::Revision;
use tokio::sync::Notify;

use super::encoded_event::EncodedEvent;
use super::watcher::Watcher;
use crate::grpc::{self, PREFIX_LEN};
use crate::headers::Headers;
use crate::messages::signed;
use crate::status::Status;

/// The size up to which events share a message: that of etcd's fragments, and half of what gRPC's clients accept by default.
const MESSAGE_BYTES_MAX: usize = 2 << 20;
/// The approximate size of a chunk of messages that are sent together.
const CHUNK_BYTES: usize = 64 << 10;
/// The queued bytes above which a stream is slow: its watches become unsynced, so that the queue stays bounded.
const QUEUED_BYTES_MAX: usize = 4 << 20;
/// The queued responses above which a stream is slow.
const QUEUED_ITEMS_MAX: usize = 16_384;
/// The field number of `events` in `WatchResponse`.
const EVENTS: u32 = 11;

/// A queued response.
enum QueuedResponse {
    Control(pb::WatchResponse),
    Events { watcher: Arc<Watcher>, header: pb::ResponseHeader, events: Vec<Arc<EncodedEvent>> },
}

impl QueuedResponse {
    /// Its approximate size in bytes.
    fn cost(&self) -> usize {
        match self {
            Self::Control(_) => 64,
            Self::Events { events, .. } => {
                64 + events.iter().map(|event| 64 + event.event.entry.value_len()).sum::<usize>()
            }
        }
    }
}

/// The send queue of a stream.
pub(super) struct SendQueue {
    headers: Arc<Headers>,
    state: Mutex<QueueState>,
    /// Notified when the queue has room again, and when a watch is synced.
    pub(super) changed: Notify,
}

#[derive(Default)]
struct QueueState {
    items: VecDeque<QueuedResponse>,
    bytes: usize,
    waker: Option<Waker>,
    /// How the stream ends after the queued responses.
    end: Option<Result<(), Status>>,
    /// Whether the client is gone.
    closed: bool,
}

impl SendQueue {
    pub(super) fn new(headers: Arc<Headers>) -> Self {
        Self { headers, state: Mutex::default(), changed: Notify::new() }
    }

    /// The header of a response at a revision.
    pub(super) fn header(&self, revision: Revision) -> pb::ResponseHeader {
        self.headers.at(revision)
    }

    /// Queues a response without events.
    pub(super) fn control(&self, response: pb::WatchResponse) {
        self.push(QueuedResponse::Control(response));
    }

    /// Queues events of a watch. `revision` is that of the response's header.
    pub(super) fn events(&self, watcher: Arc<Watcher>, revision: Revision, events: Vec<Arc<EncodedEvent>>) {
        self.push(QueuedResponse::Events { watcher, header: self.header(revision), events });
    }

    fn push(&self, item: QueuedResponse) {
        let waker = {
            let mut state = self.state.lock();
            if state.closed {
                return;
            }
            state.bytes += item.cost();
            state.items.push_back(item);
            state.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Whether the stream is not slow.
    pub(super) fn has_room(&self) -> bool {
        let state = self.state.lock();
        state.closed || (state.bytes < QUEUED_BYTES_MAX && state.items.len() < QUEUED_ITEMS_MAX)
    }

    /// Waits until the stream is not slow.
    pub(super) async fn wait_for_room(&self) {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            if self.has_room() {
                return;
            }
            changed.await;
        }
    }

    /// Removes the queued events of a watch.
    pub(super) fn remove(&self, watcher: &Watcher) {
        let mut state = self.state.lock();
        state
            .items
            .retain(|item| !matches!(item, QueuedResponse::Events { watcher: of, .. } if of.serial == watcher.serial));
        state.bytes = state.items.iter().map(QueuedResponse::cost).sum();
    }

    /// Ends the stream after the queued responses.
    pub(super) fn end(&self, end: Result<(), Status>) {
        let waker = {
            let mut state = self.state.lock();
            state.end.get_or_insert(end);
            state.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Drops all responses: the client is gone.
    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        *state = QueueState { closed: true, ..QueueState::default() };
        drop(state);
        self.changed.notify_waiters();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().closed
    }

    /// The next chunk of messages.
    pub(super) fn poll_next(&self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, Status>>> {
        let mut taken = Vec::new();
        {
            let mut state = self.state.lock();
            let mut bytes = 0;
            while bytes < CHUNK_BYTES
                && let Some(item) = state.items.pop_front()
            {
                bytes += item.cost();
                taken.push(item);
            }
            state.bytes -= bytes;
            if taken.is_empty() {
                if let Some(end) = state.end.take() {
                    return Poll::Ready(end.err().map(Err));
                }
                state.waker = Some(cx.waker().clone());
                return Poll::Pending;
            }
        }
        let mut out = BytesMut::with_capacity(4096);
        for item in &taken {
            write(item, &mut out);
        }
        self.changed.notify_waiters();
        Poll::Ready(Some(Ok(out.freeze())))
    }
}

fn write(item: &QueuedResponse, out: &mut BytesMut) {
    match item {
        QueuedResponse::Control(response) => grpc::append(response, out),
        QueuedResponse::Events { watcher, header, events } => {
            watcher.has_sent.store(true, Ordering::Relaxed);
            let mut rest = &events[..];
            while !rest.is_empty() {
                let (now, later) = rest.split_at(message_len(rest, watcher));
                let mut header = *header;
                // Clients resume after the header's revision.
                if let (false, Some(next)) = (watcher.fragment, later.first()) {
                    header.revision = signed(next.event.revision - 1);
                }
                let fragment = watcher.fragment && !later.is_empty();
                let head =
                    pb::WatchResponse { header: Some(header), watch_id: watcher.id, fragment, ..Default::default() };
                write_events(&head, now, watcher.with_previous, out);
                rest = later;
            }
        }
    }
}

/// The number of events in the next message, at least one. Only a watch that takes fragments gets part of a revision.
fn message_len(events: &[Arc<EncodedEvent>], watcher: &Watcher) -> usize {
    let mut bytes = 128;
    let mut count = 0;
    for group in events.chunk_by(|a, b| !watcher.fragment && a.event.revision == b.event.revision) {
        bytes += group.iter().map(|event| event_len(event.encoded(watcher.with_previous))).sum::<usize>();
        if count > 0 && bytes >= MESSAGE_BYTES_MAX {
            break;
        }
        count += group.len();
    }
    count
}

fn event_len(encoded: &Bytes) -> usize {
    key_len(EVENTS) + encoded_len_varint(encoded.len() as u64) + encoded.len()
}

/// Writes a response from its other fields and the encoded events. Protobuf allows fields in any order.
fn write_events(head: &pb::WatchResponse, events: &[Arc<EncodedEvent>], with_previous: bool, out: &mut BytesMut) {
    let length: usize =
        head.encoded_len() + events.iter().map(|event| event_len(event.encoded(with_previous))).sum::<usize>();
    out.reserve(PREFIX_LEN + length);
    out.put_u8(0);
    out.put_u32(u32::try_from(length).expect("a revision's events are below 4 GiB"));
    head.encode(out).expect("room was made");
    for event in events {
        let encoded = event.encoded(with_previous);
        encode_key(EVENTS, WireType::LengthDelimited, out);
        encode_varint(encoded.len() as u64, out);
        out.put_slice(encoded);
    }
}
