//! The pool: a lane for each stage of a request, and a reserve for small requests.
//!
//! A reservation of more than half its lane would shut out all others. It takes the stage's second lane, where it is alone.

use std::collections::HashMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::account::{Account, Tenant};
use crate::lane::Lane;
use crate::stalls::Stalls;

/// The stages of a request. A request waits for a stage only while it holds earlier ones, so requests cannot deadlock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// A body as it arrives. Nothing waits for this stage: over HTTP/2 an unread body arrives too, and blocks its connection.
    Body,
    /// What a list, a range or a watch keeps until the client has read it: pointers, old versions, a compressor.
    Selection,
    /// What a handler works on: decoded objects, a command, a response that is made in one piece.
    Work,
    /// Bytes of a response that the client has not taken.
    Response,
}

/// The lane of small reservations, after those of the stages.
pub(crate) const RESERVE: usize = 4;
/// Each lane's part of the pool.
const LANE_PERCENTS: [usize; 5] = [20, 25, 25, 20, 10];
/// The second lanes of the stages follow. They have no capacity.
const OVERSIZED: usize = RESERVE + 1;
pub(crate) const LANES: usize = OVERSIZED + RESERVE;
/// The size of a pool until its master's memory is known: that of a master with 16 GiB.
const DEFAULT_BYTES: usize = 4 << 30;
/// Under pressure, the stages get this fraction of their lanes.
pub(crate) const PRESSURE_DIVISOR: usize = 4;

/// The memory of all requests of one process.
pub struct Pool {
    pub(crate) lanes: [Lane; LANES],
    pub(crate) stalls: Stalls,
    capacity: AtomicUsize,
    is_under_pressure: AtomicBool,
    tenants: Mutex<HashMap<Box<str>, Weak<Tenant>>>,
}

impl Default for Pool {
    fn default() -> Self {
        let pool = Self {
            lanes: Default::default(),
            stalls: Stalls::default(),
            capacity: 0.into(),
            is_under_pressure: false.into(),
            tenants: Mutex::default(),
        };
        pool.resize(DEFAULT_BYTES, false);
        pool
    }
}

impl Pool {
    /// Sets the size. Under pressure, which is when the process nears its memory limit, large requests get less of it.
    pub fn resize(&self, bytes: usize, is_under_pressure: bool) {
        self.capacity.store(bytes, Relaxed);
        self.is_under_pressure.store(is_under_pressure, Relaxed);
        for (index, (lane, percent)) in self.lanes.iter().zip(LANE_PERCENTS).enumerate() {
            let divisor = if is_under_pressure && index != RESERVE { PRESSURE_DIVISOR } else { 1 };
            lane.set_capacity(bytes / 100 * percent / divisor);
        }
        if is_under_pressure {
            self.stalls.disconnect();
        }
    }

    /// The lane for a reservation that is not small.
    pub(crate) fn lane_for(&self, stage: Stage, bytes: usize) -> usize {
        let index = stage as usize;
        if stage == Stage::Body && !self.is_under_pressure() {
            // Bodies cannot wait, so they may use what the other stages do not.
            let used_by_others = self.used_bytes().saturating_sub(self.lanes[index].used());
            let own = self.capacity_bytes() / 100 * LANE_PERCENTS[index];
            self.lanes[index].set_capacity(own.max(self.capacity_bytes().saturating_sub(used_by_others)));
        }
        if bytes > self.lanes[index].capacity() / 2 { OVERSIZED + index } else { index }
    }

    /// Disconnects the client that has been reading one response for the longest time, if that is a while. It is the last resort
    /// before the process is killed: a long list keeps every version that is replaced meanwhile.
    pub fn disconnect_slowest(&self) -> bool {
        self.stalls.disconnect_slowest()
    }

    /// The size without pressure.
    pub fn capacity_bytes(&self) -> usize {
        self.capacity.load(Relaxed)
    }

    /// The sum of all reservations.
    pub fn used_bytes(&self) -> usize {
        self.lanes.iter().map(Lane::used).sum()
    }

    /// Whether the process nears its memory limit.
    pub fn is_under_pressure(&self) -> bool {
        self.is_under_pressure.load(Relaxed)
    }

    /// A new account without a limit of its own.
    pub fn account(self: &Arc<Self>) -> Account {
        Account(Tenant::new(self.clone(), usize::MAX))
    }

    /// The account of the tenant with this name, which holds at most `bytes_max` in each stage.
    pub fn account_of(self: &Arc<Self>, name: &str, bytes_max: usize) -> Account {
        let mut tenants = self.tenants.lock();
        if let Some(tenant) = tenants.get(name).and_then(Weak::upgrade) {
            return Account(tenant);
        }
        // Cleaning only before the table would grow costs a constant for each insertion.
        if tenants.len() == tenants.capacity() {
            tenants.retain(|_, tenant| tenant.strong_count() > 0);
            let live = tenants.len();
            tenants.reserve(live);
        }
        let tenant = Tenant::new(self.clone(), bytes_max);
        tenants.insert(name.into(), Arc::downgrade(&tenant));
        Account(tenant)
    }
}
