//! A worker thread: it does jobs that may block, in their order.

use std::thread::JoinHandle;
use std::{io, iter};

use tokio::sync::mpsc;

use crate::environment::simulation::{is_simulated, simulated_delay};

/// Takes jobs. When the last clone is dropped, the queued jobs are done, and the thread ends.
pub(crate) struct Worker<J>(mpsc::UnboundedSender<J>);

impl<J> Clone for Worker<J> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<J: Send + 'static> Worker<J> {
    /// Starts a thread with this name; in a simulation, a task. `work` gets all queued jobs at
    /// once.
    pub(crate) fn start(
        name: &str,
        mut work: impl FnMut(Vec<J>) + Send + 'static,
    ) -> io::Result<(Self, Option<JoinHandle<()>>)> {
        let (jobs, mut queue) = mpsc::unbounded_channel();
        let mut run = move |first, queue: &mut mpsc::UnboundedReceiver<J>| {
            work(iter::once(first).chain(iter::from_fn(|| queue.try_recv().ok())).collect());
        };

        if is_simulated() {
            tokio::spawn(async move {
                while let Some(first) = queue.recv().await {
                    simulated_delay().await;
                    run(first, &mut queue);
                }
            });
            return Ok((Self(jobs), None));
        }

        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            while let Some(first) = queue.blocking_recv() {
                run(first, &mut queue);
            }
        })?;
        Ok((Self(jobs), Some(thread)))
    }

    pub(crate) fn submit(&self, job: J) {
        // Sending fails if the thread has panicked, which it has reported.
        let _ = self.0.send(job);
    }
}
