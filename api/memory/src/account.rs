//! A tenant's account, and the reservations that its requests take.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use raft_state::Entry;
use tokio::time::timeout;

use crate::lane::{Lane, Share};
use crate::pool::{LANES, Pool, RESERVE, Stage};
use crate::stalls::SEARCH_EVERY;

/// A reservation up to this size may use the reserve. The renewal of a Lease needs less than half of it.
pub const SMALL_BYTES_MAX: usize = 32 << 10;
/// The longest wait before a refusal: as for a seat of flow control, and longer than a stalled client keeps its memory.
const WAIT_MAX: Duration = Duration::from_secs(15);

/// Why a request gets no memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoRoom {
    /// Other requests have it.
    #[error("this master has no memory free for the request; try again later")]
    Busy,
    /// The request needs more than [`Account::request_bytes_max`].
    #[error("the request needs more memory than this master gives to one; use a lower limit or a smaller object")]
    TooLarge,
}

pub(crate) struct Tenant {
    pool: Arc<Pool>,
    shares: [Arc<Share>; LANES],
    open_requests: AtomicUsize,
    is_limited: bool,
}

impl Tenant {
    pub(crate) fn new(pool: Arc<Pool>, bytes_max: usize) -> Arc<Self> {
        let shares = std::array::from_fn(|_| Share::new(bytes_max));
        Arc::new(Self { pool, shares, open_requests: 0.into(), is_limited: bytes_max < usize::MAX })
    }
}

/// One tenant's access to the pool.
#[derive(Clone)]
pub struct Account(pub(crate) Arc<Tenant>);

impl Account {
    /// The pool.
    pub fn pool(&self) -> &Pool {
        &self.0.pool
    }

    pub(crate) fn lane(&self, index: usize) -> (&Lane, &Arc<Share>) {
        (&self.0.pool.lanes[index], &self.0.shares[index])
    }

    /// The most that a request should reserve, where the client can ask for less. A tenant's request leaves half of its stage
    /// to others, however slowly it is read.
    pub fn request_bytes_max(&self) -> usize {
        self.pool().capacity_bytes() / if self.0.is_limited { 8 } else { 2 }
    }

    /// What a list counts for keeping these entries: its pointers. Under pressure it counts the entries too, because it keeps
    /// those that are replaced while the client reads.
    pub fn selection_bytes(&self, entries: &[Arc<Entry>]) -> usize {
        match self.pool().is_under_pressure() {
            true => entries.iter().map(|entry| entry.size_bytes()).sum(),
            false => size_of_val(entries),
        }
    }

    /// Counts a request until the result is dropped.
    pub fn open_request(&self) -> OpenRequest {
        OpenRequest { others: self.0.open_requests.fetch_add(1, Relaxed), account: self.clone() }
    }

    /// A reservation of no bytes.
    pub fn empty(&self, stage: Stage) -> Reservation {
        Reservation { account: self.clone(), stage, lane: stage as usize, bytes: 0 }
    }

    /// Reserves without waiting.
    pub fn try_reserve(&self, stage: Stage, bytes: usize) -> Option<Reservation> {
        if bytes == 0 {
            return Some(self.empty(stage));
        }
        let mut lanes = (bytes <= SMALL_BYTES_MAX)
            .then_some(RESERVE)
            .into_iter()
            .chain(std::iter::once_with(|| self.pool().lane_for(stage, bytes)));
        lanes.find_map(|index| {
            let (lane, share) = self.lane(index);
            lane.is_open(share, bytes).then(|| {
                lane.add(share, bytes);
                Reservation { account: self.clone(), stage, lane: index, bytes }
            })
        })
    }

    /// An empty reservation in the reserve, while the tenant has little there. It is for a chunk that is probably small.
    pub(crate) fn empty_in_reserve(&self) -> Option<Reservation> {
        let (lane, share) = self.lane(RESERVE);
        let is_spare = share.used() < lane.capacity() / 8 && lane.used() < lane.capacity() / 2;
        is_spare.then(|| Reservation { account: self.clone(), stage: Stage::Response, lane: RESERVE, bytes: 0 })
    }

    /// Reserves for something that a request can do without, while the stage is less than half full.
    pub fn try_reserve_spare(&self, stage: Stage, bytes: usize) -> Option<Reservation> {
        let (lane, _) = self.lane(stage as usize);
        if lane.used() + bytes < lane.capacity() / 2 { self.try_reserve(stage, bytes) } else { None }
    }

    /// Reserves for a request that can still be refused. It waits for at most half of the time to the deadline.
    ///
    /// # Errors
    /// When no room came free.
    pub async fn reserve(&self, stage: Stage, bytes: usize, deadline: Instant) -> Result<Reservation, NoRoom> {
        if let Some(reservation) = self.try_reserve(stage, bytes) {
            return Ok(reservation);
        }
        let limit = WAIT_MAX.min(deadline.saturating_duration_since(Instant::now()) / 2);
        Box::pin(timeout(limit, self.wait_for(stage, bytes))).await.map_err(|_| NoRoom::Busy)
    }

    /// Reserves for a response that has begun, however long that takes. Cancel-safe.
    pub async fn wait_for(&self, stage: Stage, bytes: usize) -> Reservation {
        if let Some(reservation) = self.try_reserve(stage, bytes) {
            return reservation;
        }
        let index = self.pool().lane_for(stage, bytes);
        let (lane, share) = self.lane(index);
        self.wait_for_readers(lane.add_in_turn(share, bytes)).await;
        Reservation { account: self.clone(), stage, lane: index, bytes }
    }

    /// Waits for something that unread responses can hold up, and disconnects stalled clients meanwhile.
    pub async fn wait_for_readers<T>(&self, wanted: impl Future<Output = T>) -> T {
        let mut wanted = pin!(wanted);
        loop {
            match timeout(SEARCH_EVERY, &mut wanted).await {
                Ok(value) => return value,
                Err(_) => self.pool().stalls.disconnect(),
            }
        }
    }
}

/// A request that counts among its tenant's open ones.
pub struct OpenRequest {
    /// The tenant's account.
    pub account: Account,
    /// The number of its other requests when this one began.
    pub others: usize,
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        self.account.0.open_requests.fetch_sub(1, Relaxed);
    }
}

/// Reserved bytes, which are released when this is dropped.
#[must_use]
pub struct Reservation {
    account: Account,
    stage: Stage,
    lane: usize,
    bytes: usize,
}

impl Reservation {
    /// Its account.
    pub fn account(&self) -> &Account {
        &self.account
    }

    /// Its size.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Sets the size to that of data that exists, even beyond the capacity.
    pub fn resize(&mut self, bytes: usize) {
        if self.lane == RESERVE && self.bytes > 0 && bytes > SMALL_BYTES_MAX {
            *self = self.account.empty(self.stage);
        }
        // An oversized reservation that shrinks lets the next one in.
        if self.lane > RESERVE
            && (1..self.bytes).contains(&bytes)
            && let Some(smaller) = self.account.try_reserve(self.stage, bytes)
        {
            *self = smaller;
        }
        let (lane, share) = self.account.lane(self.lane);
        if bytes > self.bytes {
            lane.add(share, bytes - self.bytes);
        } else if bytes < self.bytes {
            lane.release(share, self.bytes - bytes);
        }
        self.bytes = bytes;
    }

    /// Grows to at least this size, without waiting.
    ///
    /// # Errors
    /// When there is no room. The size is then unchanged.
    pub fn try_grow_to(&mut self, bytes: usize) -> Result<(), NoRoom> {
        let (lane, share) = self.account.lane(self.lane);
        if bytes <= self.bytes {
            return Ok(());
        }
        if self.bytes == 0 || self.lane == RESERVE || self.lane < self.account.pool().lane_for(self.stage, bytes) {
            *self = self.account.try_reserve(self.stage, bytes).ok_or(NoRoom::Busy)?;
        } else if lane.fits(share, self.bytes, bytes) {
            self.resize(bytes);
        } else {
            return Err(NoRoom::Busy);
        }
        Ok(())
    }

    /// Adds a value whose size is known only once it is made: `make` returns both. Without room the value is dropped, and made
    /// again after the wait. A reservation that holds something already does not wait, because that could deadlock.
    ///
    /// # Errors
    /// When no room came free.
    pub async fn add_made<T>(&mut self, deadline: Instant, make: impl Fn() -> (T, usize)) -> Result<T, NoRoom> {
        let bytes = {
            let (value, bytes) = make();
            let account = &self.account;
            if account.0.is_limited && account.pool().is_under_pressure() && bytes > account.request_bytes_max() {
                return Err(NoRoom::Busy);
            }
            if self.bytes > 0 {
                self.resize(self.bytes + bytes);
                return Ok(value);
            }
            if self.try_grow_to(bytes).is_ok() {
                return Ok(value);
            }
            bytes
        };
        *self = self.account.reserve(self.stage, bytes, deadline).await?;
        Ok(make().0)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}
