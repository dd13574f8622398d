//! A worker does jobs that may block, in their order. While they come small, one at a time, and end soon, they are errands of
//! [Raft's thread](super::raft_thread), and the worker's own thread sleeps.

use std::io;
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::raft_thread::{self, ERRAND_TIME, Errand};
use crate::environment::simulation::{is_simulated, simulated_delay};

/// A job for more bytes is no errand: it is for many callers, or takes long.
const ERRAND_BYTES_MAX: usize = 8 << 10;

/// After so many quiet jobs in a row the next is an errand.
const QUIET_JOBS_MIN: usize = 8;

/// Takes jobs. When it is dropped, those that are queued are done, and the thread ends.
pub(crate) struct Worker<J> {
    shared: Arc<Shared<J>>,
    wake: mpsc::UnboundedSender<()>,
}

/// Does all jobs that were queued together.
type Work<J> = Box<dyn FnMut(Vec<J>) + Send>;

struct Shared<J> {
    queue: Mutex<Queue<J>>,
    /// Locked while jobs are taken and done. `None` after the end.
    work: Mutex<Option<Work<J>>>,
}

struct Queue<J> {
    jobs: Vec<J>,
    is_busy: bool,
    /// How many jobs in a row were small, found the worker idle, and ended soon.
    quiet_jobs: usize,
}

impl<J: Send + 'static> Worker<J> {
    /// Starts a thread with this name; in a simulation, a task.
    pub(crate) fn start(
        name: &str,
        work: impl FnMut(Vec<J>) + Send + 'static,
    ) -> io::Result<(Self, Option<JoinHandle<()>>)> {
        let queue = Mutex::new(Queue { jobs: Vec::new(), is_busy: false, quiet_jobs: 0 });
        let shared = Arc::new(Shared { queue, work: Mutex::new(Some(Box::new(work))) });
        let (wake, mut woken) = mpsc::unbounded_channel();
        let worker = Self { shared: shared.clone(), wake };
        if is_simulated() {
            tokio::spawn(async move {
                while woken.recv().await.is_some() {
                    simulated_delay().await;
                    while woken.try_recv().is_ok() {}
                    shared.do_queued();
                }
            });
            return Ok((worker, None));
        }
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            while woken.blocking_recv().is_some() {
                shared.do_queued();
            }
            shared.do_queued();
            drop(shared.work.lock().take());
        })?;
        Ok((worker, Some(thread)))
    }

    /// Queues a job that reads or writes about so many bytes.
    pub(crate) fn submit(&self, job: J, bytes: usize) {
        let mut queue = self.shared.queue.lock();
        let is_quiet = bytes <= ERRAND_BYTES_MAX && !queue.is_busy && queue.jobs.is_empty();
        queue.quiet_jobs = if is_quiet { queue.quiet_jobs.saturating_add(1) } else { 0 };
        queue.jobs.push(job);
        let is_errand = queue.quiet_jobs > QUIET_JOBS_MIN;
        drop(queue);
        if is_errand {
            let (shared, wake) = (Arc::downgrade(&self.shared), self.wake.downgrade());
            raft_thread::offer(Box::new(QueuedJobs { shared, wake }));
        } else {
            // An error: the thread has panicked, and said so.
            let _ = self.wake.send(());
        }
    }
}

impl<J> Shared<J> {
    fn do_queued(&self) {
        let mut work = self.work.lock();
        let jobs = {
            let mut queue = self.queue.lock();
            queue.is_busy = !queue.jobs.is_empty();
            std::mem::take(&mut queue.jobs)
        };
        let Some(work) = work.as_mut().filter(|_| !jobs.is_empty()) else { return };
        let begun = Instant::now();
        work(jobs);
        let mut queue = self.queue.lock();
        queue.is_busy = false;
        if begun.elapsed() > ERRAND_TIME {
            queue.quiet_jobs = 0;
        }
    }
}

/// The errand to do a worker's jobs. It does not keep the worker from ending.
struct QueuedJobs<J> {
    shared: Weak<Shared<J>>,
    wake: mpsc::WeakUnboundedSender<()>,
}

impl<J: Send> Errand for QueuedJobs<J> {
    fn run(self: Box<Self>) {
        self.shared.upgrade().inspect(|shared| shared.do_queued());
    }

    fn hand_over(self: Box<Self>) {
        self.wake.upgrade().map(|wake| wake.send(()));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::super::raft_thread::RaftThread;
    use super::*;

    /// Longer than anything here takes, on the slowest machine.
    const TIMEOUT: Duration = Duration::from_secs(20);

    type Job = Box<dyn FnOnce() + Send>;

    /// A worker that gets its jobs from tasks of Raft's thread.
    struct Scene {
        raft: Arc<RaftThread>,
        worker: Arc<Worker<Job>>,
    }

    impl Scene {
        fn beside(raft: Arc<RaftThread>) -> Self {
            let (worker, _) = Worker::start("worker", |jobs: Vec<Job>| jobs.into_iter().for_each(|job| job())).unwrap();
            Self { raft, worker: Arc::new(worker) }
        }

        fn new() -> Self {
            Self::beside(Arc::new(RaftThread::start("test").unwrap()))
        }

        /// The job tells whether it is an errand, and ends when the sender is dropped.
        fn submit(&self, bytes: usize) -> (mpsc::Receiver<bool>, mpsc::Sender<()>) {
            let ((tell, told), (hold, held)) = (mpsc::channel(), mpsc::channel());
            let job = move || {
                tell.send(std::thread::current().name() == Some("raft-test")).unwrap();
                let _ = held.recv();
            };
            let worker = self.worker.clone();
            let (queued, is_queued) = mpsc::channel();
            self.raft.handle().spawn(async move {
                worker.submit(Box::new(job), bytes);
                queued.send(())
            });
            is_queued.recv_timeout(TIMEOUT).expect("tasks run");
            (told, hold)
        }

        /// Does a job, and returns whether it was an errand.
        fn run(&self, bytes: usize) -> bool {
            let (told, _) = self.submit(bytes);
            let is_errand = told.recv_timeout(TIMEOUT).unwrap();
            drop(self.worker.shared.work.lock());
            is_errand
        }

        /// Begins an errand that blocks until the sender is dropped. On a busy machine jobs may end late, so it takes several tries.
        fn block_an_errand(&self) -> mpsc::Sender<()> {
            let deadline = Instant::now() + TIMEOUT;
            loop {
                assert!(Instant::now() < deadline, "no job has become an errand");
                if self.run(0) {
                    let (told, hold) = self.submit(0);
                    if told.recv_timeout(TIMEOUT).unwrap() {
                        return hold;
                    }
                }
            }
        }
    }

    #[test]
    fn only_small_jobs_after_quiet_ones_are_errands() {
        let scene = Scene::new();
        for _ in 0..2 {
            assert!(!(0..QUIET_JOBS_MIN).any(|_| scene.run(0)));
            drop(scene.block_an_errand());
            assert!(!scene.run(ERRAND_BYTES_MAX + 1));
        }
    }

    #[test]
    fn an_errand_that_blocks_holds_up_only_the_jobs_behind_it() {
        let scene = Scene::new();
        let other = Scene::beside(scene.raft.clone());
        // Raft's two threads change roles each time.
        for _ in 0..3 {
            let hold = scene.block_an_errand();
            let (behind, _) = scene.submit(0);
            assert!(!(0..2 * QUIET_JOBS_MIN).any(|_| other.run(0)), "no standby is left");
            assert!(behind.try_recv().is_err());
            drop(hold);
            assert_eq!(behind.recv_timeout(TIMEOUT), Ok(false));
        }
    }

    #[test]
    fn tasks_end_with_the_thread_though_an_errand_blocks() {
        let scene = Scene::new();
        let (alive, ended) = mpsc::channel::<()>();
        scene.raft.handle().spawn(async move {
            std::future::pending::<()>().await;
            drop(alive);
        });
        let _hold = scene.block_an_errand();
        Arc::into_inner(scene.raft).unwrap().stop(TIMEOUT);
        assert_eq!(ended.try_recv(), Err(mpsc::TryRecvError::Disconnected));
    }
}
