//! The cluster as clients see it: the members that serve, and the history in which clients record
//! their calls.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use raft_state::store::Store;

use super::client_history::ClientHistory;
use super::clock::Clock;
use super::rng::Rng;
use super::tasks::Spawner;

/// The cluster from outside.
pub struct Cluster {
    stores: Mutex<BTreeMap<u64, Arc<dyn Store>>>,
    /// The world's time.
    pub clock: Clock,
    /// Spawns clients.
    pub spawner: Spawner,
    history: Arc<Mutex<ClientHistory>>,
}

impl Cluster {
    /// A cluster in which no member serves yet.
    pub fn new(clock: Clock, spawner: Spawner, history: Arc<Mutex<ClientHistory>>) -> Self {
        Self { stores: Mutex::default(), clock, spawner, history }
    }

    /// A member serves.
    pub fn add(&self, id: u64, store: Arc<dyn Store>) {
        self.stores.lock().unwrap_or_else(PoisonError::into_inner).insert(id, store);
    }

    /// A member no longer serves.
    pub fn remove(&self, id: u64) {
        self.stores.lock().unwrap_or_else(PoisonError::into_inner).remove(&id);
    }

    /// The member of a machine, if it serves.
    pub fn get(&self, id: u64) -> Option<Arc<dyn Store>> {
        self.stores.lock().unwrap_or_else(PoisonError::into_inner).get(&id).cloned()
    }

    /// Picks a member that serves.
    pub fn pick(&self, rng: &mut Rng) -> Option<Arc<dyn Store>> {
        let stores = self.stores.lock().unwrap_or_else(PoisonError::into_inner);
        let index = rng.index(stores.len());
        stores.values().nth(index).cloned()
    }

    /// A member that takes itself for the leader.
    pub fn leader(&self) -> Option<Arc<dyn Store>> {
        let stores = self.stores.lock().unwrap_or_else(PoisonError::into_inner);
        stores.values().find(|store| store.status().borrow().leads).cloned()
    }

    /// Reads or writes the clients' history.
    pub fn with_history<T>(&self, work: impl FnOnce(&mut ClientHistory) -> T) -> T {
        work(&mut self.history.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
