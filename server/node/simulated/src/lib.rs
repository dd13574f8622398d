//! Simulated nodes: the planner of real nodes, with containers that exist only as timers. Thousands
//! fit in a process.

mod addresses;
mod behaviour;
mod manifest;
mod metrics;
mod node;
mod pods;
mod runtime;
mod stand_in;

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use api_kube::Client;
use futures::future::BoxFuture;

pub use behaviour::Behaviour;
pub use metrics::AgentMetrics;
pub use stand_in::stand_in;

/// Runs a node until the future is dropped. Its `number` among the nodes of the process gives it
/// its addresses.
///
/// The future is boxed, so that it is compiled here and not again in the crate that polls it.
pub fn run(
    name: String,
    number: u32,
    client: Client,
    behaviour: Behaviour,
    counts: Arc<AgentMetrics>,
) -> BoxFuture<'static, ()> {
    Box::pin(node::run(name, number, client, behaviour, counts))
}

/// Microseconds since the epoch.
fn now_us() -> i64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(elapsed.as_micros()).unwrap_or(i64::MAX)
}
