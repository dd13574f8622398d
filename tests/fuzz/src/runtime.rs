//! Runs asynchronous code without waiting: the clock jumps ahead whenever nothing else can go on.

use std::time::Duration;

/// Above every timeout of a request.
const PATIENCE: Duration = Duration::from_secs(120);

/// `None` when the work waits for something that never comes. Tasks that it has spawned end with
/// it.
pub(crate) fn run<T>(work: impl Future<Output = T>) -> Option<T> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime").block_on(async { tokio::time::timeout(PATIENCE, work).await.ok() })
}
