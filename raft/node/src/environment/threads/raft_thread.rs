//! Raft's thread: a single-threaded runtime.

use std::io;
use std::sync::mpsc;
use std::time::Duration;

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// A runtime on its own thread, which ends when this is dropped.
pub(crate) struct RaftThread {
    handle: Handle,
    stop: oneshot::Sender<()>,
    ended: mpsc::Receiver<()>,
}

impl RaftThread {
    /// Starts the thread of the member with this name.
    pub(crate) fn start(name: &str) -> io::Result<Self> {
        let name = format!("raft-{name}");
        let runtime = Builder::new_current_thread().thread_name(&name).enable_all().build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        let (end, ended) = mpsc::channel();
        std::thread::Builder::new().name(name).spawn(move || {
            // Both channels signal by closing.
            let _ = runtime.block_on(stopped);
            drop(runtime);
            drop(end);
        })?;
        Ok(Self { handle, stop, ended })
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Drops all tasks, and waits up to `timeout` for those that block.
    pub(crate) fn stop(self, timeout: Duration) {
        drop(self.stop);
        let _ = self.ended.recv_timeout(timeout);
    }
}
