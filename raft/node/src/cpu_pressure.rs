//! CPU pressure: whether the kernel makes a thread wait for a processor.

use std::cell::RefCell;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use tokio::time::Instant;

use crate::environment::simulation::is_simulated;

/// There is pressure when a thread that could run waited for a processor for more than this part of the time: 1/4.
const WAITING_PARTS: u64 = 4;

/// The interval that is measured.
const INTERVAL: Duration = Duration::from_millis(20);

/// Nanoseconds since the thread started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Times {
    running: u64,
    waiting: u64,
}

impl Times {
    /// Parses schedstat: time on a processor, time waiting for one, and time slices
    /// (Documentation/scheduler/sched-stats.rst of Linux).
    fn parse(text: &[u8]) -> Option<Self> {
        let mut fields = str::from_utf8(text).ok()?.split_ascii_whitespace();
        let running = fields.next()?.parse().ok()?;
        let waiting = fields.next()?.parse().ok()?;
        Some(Self { running, waiting })
    }

    fn is_high_since(self, before: Self) -> bool {
        let waited = self.waiting.saturating_sub(before.waiting);
        let ran = self.running.saturating_sub(before.running);
        waited * WAITING_PARTS > ran + waited
    }
}

/// Whether the pressure on this thread was high in the last interval. Where the kernel does not say, it never is.
pub(crate) fn is_high() -> bool {
    thread_local!(static OWN: RefCell<CpuPressure> = RefCell::new(CpuPressure::of_this_thread()));
    // What simulated members do must not depend on this machine.
    is_simulated() || OWN.with_borrow_mut(CpuPressure::is_high)
}

/// The pressure on the thread that made it.
struct CpuPressure {
    /// `/proc/thread-self/schedstat` of that thread, opened once.
    schedstat: Option<File>,
    last: Instant,
    times: Times,
    is_high: bool,
}

impl CpuPressure {
    fn of_this_thread() -> Self {
        Self::of(File::open("/proc/thread-self/schedstat").ok())
    }

    fn of(schedstat: Option<File>) -> Self {
        Self { schedstat, last: Instant::now(), times: Times::default(), is_high: false }
    }

    fn read(&self) -> Option<Times> {
        let mut text = [0; 64];
        let length = self.schedstat.as_ref()?.read_at(&mut text, 0).ok()?;
        Times::parse(&text[..length])
    }

    fn is_high(&mut self) -> bool {
        if self.last.elapsed() >= INTERVAL
            && let Some(now) = self.read()
        {
            self.is_high = now.is_high_since(self.times);
            self.times = now;
            self.last = Instant::now();
        }
        self.is_high
    }
}
