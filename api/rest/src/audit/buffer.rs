//! The audit events that wait for the webhook.

use std::collections::VecDeque;

/// Beyond this events are lost: a webhook that is away must not fill the memory.
const BYTES_MAX: usize = 32 << 20;
/// The events of one request to the webhook, as in kube-apiserver.
const BATCH_MAX: usize = 400;

#[derive(Default)]
pub(crate) struct AuditBuffer {
    waiting: parking_lot::Mutex<Waiting>,
    /// Held while batches are sent, which keeps them in order.
    pub(super) sending: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Waiting {
    events: VecDeque<String>,
    bytes: usize,
}

impl AuditBuffer {
    /// Adds an event, and returns how many wait; `None` when there is no room.
    pub(super) fn push(&self, event: String) -> Option<usize> {
        let mut waiting = self.waiting.lock();
        waiting.bytes = Some(waiting.bytes + event.len()).filter(|bytes| *bytes <= BYTES_MAX)?;
        waiting.events.push_back(event);
        Some(waiting.events.len())
    }

    /// Takes the oldest events out, unless none waits.
    pub(super) fn batch(&self) -> Option<Vec<String>> {
        let Waiting { events, bytes } = &mut *self.waiting.lock();
        let batch: Vec<String> = events.drain(..events.len().min(BATCH_MAX)).collect();
        *bytes -= batch.iter().map(String::len).sum::<usize>();
        Some(batch).filter(|batch| !batch.is_empty())
    }
}
