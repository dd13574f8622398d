//! API calls of users and nodes, each through a random member that serves.

use std::sync::Arc;

use api_rest::loopback::{Address, Caller, Verb};
use api_rest::{Identity, Status};
use raft_state::{Revision, Snapshot};

use crate::common::cluster::Cluster;
use crate::common::rng::Rng;

/// How long a call may take.
const LIMIT_US: u64 = 2_000_000;
/// The namespace of the users' objects.
pub const NAMESPACE: &str = "default";

/// A caller of the API.
pub struct User {
    /// The cluster that is called.
    pub cluster: Arc<Cluster>,
    /// Draws the member of each call, and the user's choices.
    pub rng: Rng,
    name: &'static str,
}

/// The address of an object in the users' namespace.
pub fn address(group: &'static str, plural: &'static str, name: &str) -> Address {
    Address { group, plural, namespace: NAMESPACE.to_owned(), name: name.to_owned() }
}

impl User {
    /// A user of this name.
    pub fn new(cluster: Arc<Cluster>, rng: Rng, name: &'static str) -> Self {
        Self { cluster, rng, name }
    }

    /// Waits for up to so many microseconds.
    pub async fn pause(&mut self, most_us: u64) {
        let us = self.rng.between(1, most_us);
        self.cluster.clock.sleep(us).await;
    }

    /// The snapshot of a member that serves: it may be stale.
    pub fn read(&mut self) -> Option<Snapshot> {
        Some(self.cluster.pick(&mut self.rng)?.snapshot())
    }

    /// Calls the API through a member; `None` when none serves.
    pub async fn call(
        &mut self,
        address: &Address,
        verb: Verb,
    ) -> Option<Result<Revision, Status>> {
        let store = self.cluster.pick(&mut self.rng)?;
        let clock = &self.cluster.clock;
        let caller = Caller {
            identity: Identity::component(self.name),
            manager: self.name.to_owned(),
            epoch: None,
            deadline: clock.instant(clock.now_us() + LIMIT_US),
            trusted: false,
        };
        // On the heap: the call's future is large, and users hold many.
        Some(Box::pin(super::api(store).call(&caller, address, verb)).await)
    }
}
