//! Kubernetes over a world's store: the API in process, the manager that ships on every member, and
//! nodes with simulated containers. All of them take the time and random bits from the world.

mod fence;
pub mod manager;
pub mod node;
pub mod objects;
mod pod_worker;
pub mod transaction_client;
pub mod undo_client;
pub mod user;

use std::sync::Arc;

use api_rest::token::{PublicKey, TokenKeys};
use api_rest::{Api, Config};
use raft_state::store::Store;
use tests_solo::TestKeyring;

use crate::common::clock;

/// The CA's certificate, which no code of a world parses.
const AUTHORITY: &str = "the authority's certificate";

/// Keys of ServiceAccounts' tokens, which no client of a world uses.
struct NoTokens;

impl TokenKeys for NoTokens {
    fn sign(&self, _key_id: &str, _message: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    fn verify(&self, _key_id: &str, _message: &[u8], _signature: &[u8]) -> bool {
        false
    }

    fn public(&self) -> &[PublicKey] {
        &[]
    }
}

/// The API over a member's store, with the clock and the random bits of the task that calls it.
pub fn api(store: Arc<dyn Store>) -> Arc<Api> {
    let api = Api::new(store, config());
    // All worlds of a process share the cache, and none may evict another's values.
    api.cache.set_capacity(usize::MAX);
    api
}

fn config() -> Config {
    let config = Config::new(Arc::new(TestKeyring), Arc::new(NoTokens), AUTHORITY.to_owned());
    Config { now_us: clock::wall_us, random: clock::random_bits, ..config }
}
