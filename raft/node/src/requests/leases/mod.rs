//! etcd leases: the leader counts their time, and followers ask it.
//!
//! A leader opens a lease epoch with a command before it answers any request, and takes over its
//! predecessor's deadlines. Renewals make no log entry. A renewal is acknowledged when a quorum has
//! it in memory, and has confirmed that this member leads. Requests about a lease whose expiry has
//! been proposed wait until the outcome is known.
//! `docs/decisions/raft/leases.md` has the reasons.

use std::sync::Weak;

use raft_state::store::Store;
use tokio::sync::mpsc;

use crate::node::context::Context;
use crate::requests::leases::lessor::Lessor;
use crate::requests::leases::request::{LeaseQueue, LeaseRequest};
use crate::requests::read::read_index::ReadIndexQueue;

mod bulk;
pub(crate) mod deadlines;
pub(crate) mod lessor;
pub(crate) mod replication;
pub(crate) mod request;

/// Starts the lessor. `store` is this member itself, through which it proposes expiries; `boot_id`
/// names it in them.
pub(crate) fn start(
    context: &Context,
    store: Weak<dyn Store>,
    boot_id: u64,
    read_index: ReadIndexQueue,
    queue: &LeaseQueue,
    requests: mpsc::UnboundedReceiver<LeaseRequest>,
) {
    let lessor = Lessor {
        context: context.clone(),
        boot_id,
        store,
        read_index,
        copy: queue.copy.clone(),
        requests,
    };
    tokio::spawn(lessor.run());
}
