//! A lane: a part of the pool with its own capacity and queue, shared fairly by tenants.
//!
//! A tenant gets three quarters of what the others leave, in the order of its requests. A lane without capacity takes one reservation
//! at a time, of any size. Counters are read without a lock, so each thread can take the lane above its capacity by one reservation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use parking_lot::Mutex;
use tokio::sync::oneshot;

#[derive(Default)]
pub(crate) struct Lane {
    capacity: AtomicUsize,
    used: AtomicUsize,
    /// The length of the queue, so that a release need not lock it.
    waiting: AtomicUsize,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    waiters: BTreeMap<u64, Waiter>,
    last_id: u64,
    /// The number of times that the queue was gone through.
    passes: u64,
}

struct Waiter {
    share: Arc<Share>,
    bytes: usize,
    granted: oneshot::Sender<()>,
}

/// What one tenant holds of a lane.
pub(crate) struct Share {
    used: AtomicUsize,
    bytes_max: usize,
    /// The last pass in which one of its waiters did not fit.
    blocked_in_pass: AtomicU64,
}

impl Share {
    pub(crate) fn used(&self) -> usize {
        self.used.load(SeqCst)
    }

    pub(crate) fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { used: 0.into(), bytes_max, blocked_in_pass: 0.into() })
    }
}

impl Lane {
    pub(crate) fn capacity(&self) -> usize {
        self.capacity.load(SeqCst)
    }

    pub(crate) fn used(&self) -> usize {
        self.used.load(SeqCst)
    }

    pub(crate) fn set_capacity(&self, bytes: usize) {
        self.capacity.store(bytes, SeqCst);
        self.grant();
    }

    /// Whether a reservation may grow from one size to another, regardless of the queue.
    pub(crate) fn fits(&self, share: &Share, from: usize, to: usize) -> bool {
        let capacity = self.capacity();
        // The lane may have shrunk since a waiter chose it.
        let growth = to.min(capacity / 2).saturating_sub(from);
        let used = self.used();
        let own = share.used.load(SeqCst);
        let left_by_others = capacity.saturating_sub(used.saturating_sub(own));
        let is_within_share = own == from || own + growth <= share.bytes_max.min(left_by_others / 4 * 3);
        (growth == 0 && from > 0) || (used + growth <= capacity && is_within_share)
    }

    /// Whether a new reservation fits, and passes nobody.
    pub(crate) fn is_open(&self, share: &Share, bytes: usize) -> bool {
        self.waiting.load(SeqCst) == 0 && self.fits(share, 0, bytes)
    }

    pub(crate) fn add(&self, share: &Share, bytes: usize) {
        self.used.fetch_add(bytes, SeqCst);
        share.used.fetch_add(bytes, SeqCst);
    }

    pub(crate) fn release(&self, share: &Share, bytes: usize) {
        share.used.fetch_sub(bytes, SeqCst);
        self.used.fetch_sub(bytes, SeqCst);
        self.grant();
    }

    /// Waits until the bytes are added. Cancel-safe.
    pub(crate) async fn add_in_turn(&self, share: &Arc<Share>, bytes: usize) {
        let (granted, grant) = oneshot::channel();
        let id = {
            let queue = &mut *self.queue.lock();
            queue.last_id += 1;
            queue.waiters.insert(queue.last_id, Waiter { share: share.clone(), bytes, granted });
            self.waiting.store(queue.waiters.len(), SeqCst);
            queue.last_id
        };
        let place = Place { lane: self, share, bytes, id };
        self.grant();
        // The sender is dropped only after it has sent.
        let _ = grant.await;
        std::mem::forget(place);
    }

    /// Adds the bytes of all waiters whose turn it is.
    fn grant(&self) {
        if self.waiting.load(SeqCst) == 0 {
            return;
        }
        let queue = &mut *self.queue.lock();
        queue.passes += 1;

        // While a tenant that holds nothing waits, those that hold something get no more.
        let mut is_starving = false;
        let mut granted = Vec::new();
        for (id, Waiter { share, bytes, .. }) in &queue.waiters {
            if share.blocked_in_pass.load(SeqCst) == queue.passes {
                continue;
            }
            let holds_nothing = share.used.load(SeqCst) == 0;
            if (holds_nothing || !is_starving) && self.fits(share, 0, *bytes) {
                self.add(share, *bytes);
                granted.push(*id);
            } else {
                share.blocked_in_pass.store(queue.passes, SeqCst);
                is_starving |= holds_nothing;
            }
        }

        for waiter in granted.iter().filter_map(|id| queue.waiters.remove(id)) {
            // A waiter that has left releases the bytes itself.
            let _ = waiter.granted.send(());
        }
        self.waiting.store(queue.waiters.len(), SeqCst);
    }
}

/// A waiter's place in the queue. Dropping it leaves the queue, or releases what was granted meanwhile.
struct Place<'a> {
    lane: &'a Lane,
    share: &'a Share,
    bytes: usize,
    id: u64,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let was_granted = self.lane.queue.lock().waiters.remove(&self.id).is_none();
        self.lane.release(self.share, if was_granted { self.bytes } else { 0 });
    }
}
