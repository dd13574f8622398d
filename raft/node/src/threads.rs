//! The threads of a member: a runtime for Raft and the peer port alone, so that no load on the API delays a heartbeat.
//!
//! They have the priority of all others: `docs/decisions/raft/batching-under-cpu-pressure.md`.

use std::io;

use tokio::runtime::{Builder, Runtime};

/// Threads for the Raft core and the peer port, at most. No task blocks on them. Where cores are few, a second thread
/// would only be woken for work that the first is about to take.
const THREADS_MAX: usize = 2;

/// One thread for so many cores.
const CORES_PER_THREAD: usize = 2;

/// Makes the runtime of the member with this name.
pub(crate) fn runtime(name: &str) -> io::Result<Runtime> {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    Builder::new_multi_thread()
        .worker_threads((cores / CORES_PER_THREAD).clamp(1, THREADS_MAX))
        .thread_name(format!("raft-{name}"))
        .enable_all()
        .build()
}
