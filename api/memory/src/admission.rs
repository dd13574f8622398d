//! Admission: a reservation is granted if one of three rules holds.
//!
//! 1. **Share.** A client may hold three quarters of what the others leave. A switch divides its buffer so, as dynamic thresholds.
//! 2. **Minimum.** A connection may always hold an equal part of a quarter of the pool, and at least a heartbeat.
//! 3. **Progress.** A stage that is nearly unused takes any size, so that requests cannot deadlock.
//!
//! Counters are read without a lock, so each thread can exceed a limit by one reservation.

use std::sync::atomic::Ordering::Relaxed;

use crate::usage::{SMALL_BYTES_MAX, Stage, Usage};
use crate::{Account, PoolSize};

/// What a tenant may hold of data and of work, however large the master is: forty bodies of the largest size.
const TENANT_BYTES_MAX: usize = 128 << 20;
/// The largest equal part: the work on an ordinary object, or a chunk of a list.
const PART_BYTES_MAX: usize = 2 << 20;
/// A node's heartbeat: the update of its status, with a long list of images.
const NODE_BYTES_MIN: usize = 512 << 10;

/// Three quarters of what the others leave of a capacity, when all together hold `used` and this client holds `own`.
fn share(capacity: usize, used: usize, own: usize) -> usize {
    capacity.saturating_sub(used.saturating_sub(own)) / 4 * 3
}

impl Account {
    /// Whether a reservation may grow from one size to another.
    pub(crate) fn admits(&self, stage: Stage, from: usize, to: usize) -> bool {
        to <= from || self.is_within_minimum(stage, to - from) || self.has_room(stage, from, to)
    }

    /// The same for an estimate. That can turn out larger than the minimum, so an overdrawn pool grants no minimum for it.
    pub(crate) fn admits_estimate(&self, stage: Stage, from: usize, to: usize) -> bool {
        let is_overdrawn = || self.pool().usage.of(stage) >= self.pool().capacity_bytes() / 8 * 9;
        self.has_room(stage, from, to) || (!is_overdrawn() && self.is_within_minimum(stage, to - from))
    }

    fn is_within_minimum(&self, stage: Stage, more: usize) -> bool {
        let wanted = self.connection.usage.of(stage) + more;
        let equal_part = || {
            let PoolSize { capacity_bytes, nominal_bytes, .. } = self.pool().size();
            let holders = self.pool().holders[stage as usize].load(Relaxed).max(0) as usize;
            PART_BYTES_MAX.min(capacity_bytes.max(nominal_bytes).min(TENANT_BYTES_MAX) / 4 / (holders + 1))
        };
        wanted <= SMALL_BYTES_MAX
            || self.tenant().is_some_and(|it| it.is_node && it.usage.of(stage) + more <= NODE_BYTES_MIN)
            || (stage != Stage::Open && wanted <= equal_part())
    }

    /// The rules of progress and of the share.
    fn has_room(&self, stage: Stage, from: usize, to: usize) -> bool {
        let pool = self.pool();
        let held = |usage: &Usage| usage.of(stage).saturating_sub(from);
        let own = held(&self.connection.usage);
        let of_all = held(&pool.usage);
        let of_tenant = self.tenant().map(|tenant| held(&tenant.usage));
        let mut used = match stage {
            // Requests come and go, and are no reason to refuse a watch.
            Stage::Open => return own + to <= share(pool.size().open_bytes_max, of_all, own),
            // A body cannot wait for work to end, and work is reserved for its peak.
            Stage::Data => pool.open_bytes() + of_all + pool.usage.of(Stage::Work) / 2,
            Stage::Work => pool.open_bytes() + of_all + pool.usage.of(Stage::Data),
        };

        let capacity = pool.capacity_bytes();
        if of_all < capacity / 8 && of_tenant.unwrap_or(0) < TENANT_BYTES_MAX / 8 {
            return true;
        }

        // A tenant's share of the pool, and a connection's share of that. Small reservations pass their client's large ones.
        let eighths = if to <= SMALL_BYTES_MAX { 9 } else { 8 };
        let mut capacity = capacity / 8 * eighths;
        if let Some(of_tenant) = of_tenant {
            capacity = share(capacity, used, of_tenant).min(TENANT_BYTES_MAX / 8 * eighths);
            used = of_tenant;
        }
        own + to <= share(capacity, used, own)
    }
}
