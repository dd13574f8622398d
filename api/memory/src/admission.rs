//! Admission: whether a reservation fits. A client may take three quarters of what the others leave.
//!
//! The rule is that of a switch's shared buffer, known as dynamic thresholds. It applies to a tenant within the pool, and to a
//! connection within its tenant's share. Counters are read without a lock, so each thread can exceed a share by one reservation.

use std::sync::atomic::Ordering::Relaxed;

use crate::Account;
use crate::usage::{MODEST_BYTES_MAX, SMALL_BYTES_MAX, Size, Stage, Usage};

/// What a tenant may hold of data and of work, however large the master is: forty bodies of the largest size.
const TENANT_BYTES_MAX: usize = 128 << 20;
/// What a node may always hold of data and of work: the update of its status, with a long list of images.
const NODE_RESERVE_BYTES: usize = 512 << 10;

/// The most that a client may hold of a capacity, when all clients together hold `used` and it holds `own`.
fn share(capacity: usize, used: usize, own: usize) -> usize {
    capacity.saturating_sub(used.saturating_sub(own)) / 4 * 3
}

impl Account {
    /// Whether a reservation may grow from one size to another.
    pub(crate) fn fits(&self, stage: Stage, from: usize, to: usize, size: Size) -> bool {
        let pool = self.pool();
        let held = |usage: &Usage| usage.of(stage).saturating_sub(from);
        let own = held(&self.connection.usage);
        let mut capacity = pool.capacity_bytes();
        if stage == Stage::Open {
            // Requests come and go, and are no reason to refuse a watch.
            return own + to <= share(pool.open_bytes_max.load(Relaxed), held(&pool.usage), own);
        }

        // A stage that is nearly unused admits any size. So the other stages cannot starve it, and requests cannot deadlock.
        let of_tenant = self.tenant.as_ref().map(|tenant| held(&tenant.usage));
        if held(&pool.usage) < capacity / 8 && of_tenant.is_none_or(|held| held < TENANT_BYTES_MAX / 8) {
            return true;
        }

        // Modest connections have a sixteenth, whatever larger ones hold.
        let mut classes =
            pool.modest_usage.iter().zip(MODEST_BYTES_MAX).filter(|(_, bytes_max)| own + to <= *bytes_max);
        let peers = match size {
            Size::Known => classes.next(),
            // A chunk that outgrows its class leaves that class open for the next one.
            Size::Guessed if held(&pool.usage) < capacity => classes.next_back(),
            Size::Guessed => None,
        };
        if peers.is_some_and(|(peers, _)| held(peers) < capacity.min(TENANT_BYTES_MAX) / 16) {
            return true;
        }

        // Small reservations may go further, so that they pass a client's own large ones.
        let extended = |bytes: usize| if to <= SMALL_BYTES_MAX { bytes + bytes / 8 } else { bytes };
        capacity = extended(capacity);
        let mut used = pool.used_bytes().saturating_sub(from);
        if stage == Stage::Data {
            // A body cannot wait for work to end, and work is reserved for its peak.
            used = used.saturating_sub(pool.usage.of(Stage::Work) / 2);
        }
        if let Some(of_tenant) = of_tenant {
            capacity = share(capacity, used, of_tenant).min(extended(TENANT_BYTES_MAX));
            used = of_tenant;
        }
        own + to <= share(capacity, used, own)
    }

    /// Whether the connection would still hold so little that it is served however short memory is.
    pub(crate) fn is_within_reserve(&self, stage: Stage, more_bytes: usize) -> bool {
        self.connection.usage.of(stage) + more_bytes <= SMALL_BYTES_MAX
            || self
                .tenant
                .as_ref()
                .is_some_and(|it| it.is_node && it.usage.of(stage) + more_bytes <= NODE_RESERVE_BYTES)
    }
}
