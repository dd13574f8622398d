//! Work on all leases at once. With a million leases it takes seconds, for which Raft's thread must
//! not stop.

use crate::environment::simulation::{run_blocking, spawn_blocking};

/// Work on this many leases takes about a millisecond, which is not worth another thread.
const INLINE_MAX: usize = 1000;

/// Runs work on `count` leases, on another thread if they are many.
pub(super) async fn run<T: Send + 'static>(
    count: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    if count <= INLINE_MAX {
        return work();
    }
    match run_blocking(|| Ok(work())).await {
        Ok(result) => result,
        // The runtime is shutting down, or a panic is ending the process.
        Err(_) => std::future::pending().await,
    }
}

/// Frees a value that holds `count` leases.
pub(super) fn free(count: usize, value: impl Send + 'static) {
    if count > INLINE_MAX {
        spawn_blocking(|| drop(value));
    }
}
