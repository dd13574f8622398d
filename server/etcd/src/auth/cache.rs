//! The cache of users and roles: spares a call that checks them from decoding them again.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use api_proto::etcd::authpb::Store;
use parking_lot::Mutex;
use prost::Message;
use raft_state::{RESERVED_KEY, Revision, Snapshot};

use crate::status::{Code, Status};

/// The revision before any change, as in a new etcd.
const FIRST_REVISION: u64 = 1;
/// How long the answer is cached whether authentication is enabled, milliseconds. A snapshot for every call would slow down
/// writes, which copy the state that a reader holds.
const ENABLED_TTL_MS: u64 = 100;

/// The users and roles at the revision that was read last.
pub(crate) struct AuthCache {
    /// The users and roles, with the revision of their key.
    cached: Mutex<(Revision, Arc<Store>)>,
    start: Instant,
    /// When `is_enabled` was read, in milliseconds since `start`; 0 to read it again.
    checked_ms: AtomicU64,
    is_enabled: AtomicBool,
}

impl AuthCache {
    pub(crate) fn new() -> Self {
        Self {
            cached: Mutex::new((0, Arc::new(Store { revision: FIRST_REVISION, ..Store::default() }))),
            start: Instant::now(),
            checked_ms: AtomicU64::new(0),
            is_enabled: AtomicBool::new(false),
        }
    }

    /// The users and roles at a state.
    pub(super) fn at(&self, state: &Snapshot) -> Result<Arc<Store>, Status> {
        let revision = state.get(RESERVED_KEY).map_or(0, |entry| entry.mod_revision);
        let mut cached = self.cached.lock();
        if cached.0 != revision {
            *cached = (revision, Arc::new(read(state)?));
        }
        Ok(cached.1.clone())
    }

    /// Makes the next call read whether authentication is enabled.
    pub(crate) fn expire(&self) {
        self.checked_ms.store(0, Ordering::Relaxed);
    }

    /// Whether authentication is enabled, or was at most [`ENABLED_TTL_MS`] ago.
    pub(crate) fn is_auth_enabled(&self, state: impl FnOnce() -> Snapshot) -> bool {
        let now = u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX).max(1);
        let checked = self.checked_ms.load(Ordering::Relaxed);
        if checked == 0 || now.saturating_sub(checked) >= ENABLED_TTL_MS {
            // If the users cannot be read, calls are checked, and refused.
            self.is_enabled.store(self.at(&state()).map_or(true, |store| store.enabled), Ordering::Relaxed);
            self.checked_ms.store(now, Ordering::Relaxed);
        }
        self.is_enabled.load(Ordering::Relaxed)
    }
}

/// Decodes the users and roles of a state.
pub(super) fn read(state: &Snapshot) -> Result<Store, Status> {
    let Some(entry) = state.get(RESERVED_KEY) else {
        return Ok(Store { revision: FIRST_REVISION, ..Store::default() });
    };
    let damaged = |error| Status::new(Code::DataLoss, format!("etcdserver: users and roles cannot be read: {error}"));
    Store::decode(entry.bytes()).map_err(damaged)
}
