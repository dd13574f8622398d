//! The executor of a world: futures are polled one at a time, in an order drawn from the seed.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Wake, Waker};

use super::clock;
use super::rng::Rng;

/// Spawns tasks from anywhere in the world.
#[derive(Clone, Default)]
pub struct Spawner {
    fresh: Arc<Mutex<Vec<Task>>>,
}

/// A future and the process that it belongs to.
struct Task {
    process: ProcessId,
    future: Pin<Box<dyn Future<Output = ()> + Send>>,
}

/// Names a process: its machine, and how often a process was started there.
pub type ProcessId = (u64, u64);

/// The process of tasks that no crash ends, such as clients.
pub const WORLD: ProcessId = (0, 0);

impl Spawner {
    /// Runs a future as part of a process; it is dropped when the process ends.
    pub fn spawn(&self, process: ProcessId, future: impl Future<Output = ()> + Send + 'static) {
        let task = Task { process, future: Box::pin(future) };
        self.fresh.lock().unwrap_or_else(PoisonError::into_inner).push(task);
    }
}

/// Tasks that can go on, by slot and number. Not in the order in which they were woken: tokio draws
/// that order, not the seed.
type ReadyTasks = Arc<Mutex<BTreeMap<(usize, u64), Arc<TaskWaker>>>>;

struct TaskWaker {
    slot: usize,
    /// The task's number: slots are reused.
    number: u64,
    queued: AtomicBool,
    ready: ReadyTasks,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        if !self.queued.swap(true, Ordering::Relaxed) {
            let ready = self.ready.clone();
            ready
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .insert((self.slot, self.number), self);
        }
    }
}

/// All tasks of a world.
pub struct Tasks {
    spawner: Spawner,
    slots: Vec<Option<(Task, Arc<TaskWaker>)>>,
    free: Vec<usize>,
    ready: ReadyTasks,
    /// Tasks spawned so far.
    count: u64,
    rng: Rng,
}

impl Tasks {
    /// No tasks yet.
    pub fn new(rng: Rng) -> Self {
        Self {
            spawner: Spawner::default(),
            slots: Vec::new(),
            free: Vec::new(),
            ready: Arc::default(),
            count: 0,
            rng,
        }
    }

    /// A handle that spawns tasks.
    pub fn spawner(&self) -> Spawner {
        self.spawner.clone()
    }

    fn adopt_spawned(&mut self) {
        let fresh =
            std::mem::take(&mut *self.spawner.fresh.lock().unwrap_or_else(PoisonError::into_inner));
        for task in fresh {
            let slot = self.free.pop().unwrap_or_else(|| {
                self.slots.push(None);
                self.slots.len() - 1
            });
            self.count += 1;
            let (queued, ready) = (AtomicBool::new(false), self.ready.clone());
            let waker = Arc::new(TaskWaker { slot, number: self.count, queued, ready });
            self.slots[slot] = Some((task, waker.clone()));
            waker.wake();
        }
    }

    /// Polls one task that can go on; false when there is none. `skew_us` is the error of a
    /// machine's wall clock; `None` when the machine is paused and its tasks wait.
    pub fn poll_one(&mut self, skew_us: impl Fn(u64) -> Option<i64>) -> bool {
        self.adopt_spawned();
        let task_waker = {
            let mut ready = self.ready.lock().unwrap_or_else(PoisonError::into_inner);
            // A task that has ended may have been woken once more, or not: that must not count as a
            // draw.
            ready.retain(|_, waker| {
                self.slots[waker.slot]
                    .as_ref()
                    .is_some_and(|(_, current)| Arc::ptr_eq(current, waker))
            });
            let goes_on = |slot: usize| {
                self.slots[slot].as_ref().is_some_and(|(task, _)| skew_us(task.process.0).is_some())
            };
            let runnable: Vec<(usize, u64)> =
                ready.keys().copied().filter(|(slot, _)| goes_on(*slot)).collect();
            let drawn = self.rng.pick(&runnable).and_then(|key| ready.remove(key));
            match drawn {
                Some(waker) => waker,
                None => return false,
            }
        };
        task_waker.queued.store(false, Ordering::Relaxed);
        let slot = task_waker.slot;
        let Some((task, _)) = &mut self.slots[slot] else { return true };
        clock::set_skew_us(skew_us(task.process.0).unwrap_or(0));
        let waker = Waker::from(task_waker);
        if task.future.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
            self.slots[slot] = None;
            self.free.push(slot);
        }
        clock::set_skew_us(0);
        true
    }

    /// Drops every task of a process.
    pub fn end(&mut self, process: ProcessId) {
        self.adopt_spawned();
        for slot in 0..self.slots.len() {
            if self.slots[slot].as_ref().is_some_and(|(task, _)| task.process == process) {
                self.slots[slot] = None;
                self.free.push(slot);
            }
        }
    }
}
