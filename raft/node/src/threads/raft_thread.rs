//! Raft's thread, and the standby that takes its place when it stays away.
//!
//! A hand-over to a worker and back costs two wake-ups, which is more than a small write. So Raft's thread may put its runtime down to
//! run an *errand*. Any errand can block, on a stalled disk for ever. Then an alarm wakes the standby, which picks the runtime up, and the
//! thread that is away becomes the standby when it returns. The alarm is a timer of the kernel: errands that end in time wake nobody.

use std::cell::OnceCell;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use rustix::time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::mpsc;

/// An errand may take so long. The alarm is moved only when less than this is left.
pub(super) const ERRAND_TIME: Duration = Duration::from_millis(2);

/// The runtime lies still for so long at most.
const ALARM_AFTER: Duration = Duration::from_millis(6);

/// Work that may block.
pub(super) trait Errand: Send {
    /// Does it on this thread.
    fn run(self: Box<Self>);
    /// Leaves it to another thread.
    fn hand_over(self: Box<Self>);
}

enum Order {
    Run(Box<dyn Errand>),
    Stop,
}

thread_local! {
    /// Set on Raft's thread and on its standby.
    static ORDERS: OnceCell<mpsc::UnboundedSender<Order>> = const { OnceCell::new() };
}

/// On Raft's thread, the errand runs after the tasks that are ready. Elsewhere it is handed over.
pub(super) fn offer(errand: Box<dyn Errand>) {
    match ORDERS.with(|orders| orders.get().cloned()) {
        // An error: the member has stopped.
        Some(orders) => drop(orders.send(Order::Run(errand))),
        None => errand.hand_over(),
    }
}

/// A runtime with its two threads, which end when this is dropped.
pub(crate) struct RaftThread {
    handle: Handle,
    orders: mpsc::UnboundedSender<Order>,
    shared: Arc<Shared>,
}

struct Shared {
    state: Mutex<State>,
    alarm: OwnedFd,
    ended: Condvar,
}

struct State {
    /// The duty, while nobody has it.
    put_down: Option<Duty>,
    /// `None` once it has gone off.
    alarm_at: Option<Instant>,
    has_standby: bool,
    has_ended: bool,
}

/// The thread that has this is Raft's thread.
struct Duty {
    runtime: Runtime,
    orders: mpsc::UnboundedReceiver<Order>,
}

impl RaftThread {
    /// Starts the threads of the member with this name.
    pub(crate) fn start(name: &str) -> io::Result<Self> {
        let name = format!("raft-{name}");
        let alarm = rustix::time::timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?;
        let runtime = Builder::new_current_thread().thread_name(&name).enable_all().build()?;
        let state = State { put_down: None, alarm_at: None, has_standby: false, has_ended: false };
        let shared = Arc::new(Shared { state: Mutex::new(state), alarm, ended: Condvar::new() });
        let (sender, orders) = mpsc::unbounded_channel();
        let started = Self { handle: runtime.handle().clone(), orders: sender, shared };
        for duty in [Some(Duty { runtime, orders }), None] {
            let (shared, orders) = (started.shared.clone(), started.orders.clone());
            std::thread::Builder::new().name(name.clone()).spawn(move || {
                ORDERS.with(|own| drop(own.set(orders)));
                let mut duty = duty;
                while let Some(duty) = duty.take().or_else(|| shared.stand_by()) {
                    shared.drive(duty);
                }
            })?;
        }
        Ok(started)
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Drops all tasks, and waits for those that block, for so long at most.
    pub(crate) fn stop(self, timeout: Duration) {
        let shared = self.shared.clone();
        drop(self);
        shared.ended.wait_while_for(&mut shared.state.lock(), |state| !state.has_ended, timeout);
    }
}

impl Drop for RaftThread {
    fn drop(&mut self) {
        drop(self.orders.send(Order::Stop));
    }
}

impl Shared {
    /// Runs tasks and errands, until the standby has taken over or the member stops.
    fn drive(&self, mut duty: Duty) {
        while let Some(Order::Run(errand)) = duty.runtime.block_on(next_order(&mut duty.orders)) {
            let mut state = self.state.lock();
            if !state.has_standby {
                drop(state);
                errand.hand_over();
                continue;
            }
            let now = Instant::now();
            if state.alarm_at.is_none_or(|at| at < now + ERRAND_TIME) {
                state.alarm_at = Some(now + ALARM_AFTER);
                self.set_alarm(ALARM_AFTER);
            }
            state.put_down = Some(duty);
            drop(state);
            errand.run();
            let Some(resumed) = self.state.lock().put_down.take() else { return };
            duty = resumed;
        }
        drop(duty);
        self.state.lock().has_ended = true;
        self.set_alarm(Duration::from_nanos(1));
        self.ended.notify_all();
    }

    /// Waits for an errand that outlasts the alarm; `None` when the member has stopped.
    fn stand_by(&self) -> Option<Duty> {
        loop {
            let mut state = self.state.lock();
            state.alarm_at = None;
            if state.has_ended || state.put_down.is_some() {
                state.has_standby = false;
                return state.put_down.take();
            }
            state.has_standby = true;
            drop(state);
            // An error: a signal has come first.
            let _ = rustix::io::read(&self.alarm, &mut [0; size_of::<u64>()]);
        }
    }

    fn set_alarm(&self, after: Duration) {
        let it_value = Timespec::try_from(after).expect("a short time");
        let once = Itimerspec { it_interval: Timespec::default(), it_value };
        rustix::time::timerfd_settime(&self.alarm, TimerfdTimerFlags::empty(), &once).expect("a timer and a time");
    }
}

/// Tasks go first: a leader sends an entry before it syncs its own copy.
async fn next_order(orders: &mut mpsc::UnboundedReceiver<Order>) -> Option<Order> {
    let order = orders.recv().await;
    tokio::task::yield_now().await;
    order
}
