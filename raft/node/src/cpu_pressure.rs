//! CPU pressure: whether the kernel makes a thread wait for a processor, and whether one is idle just now.

use std::cell::RefCell;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::thread::available_parallelism;
use std::time::Duration;

use rustix::fs::{PROC_SUPER_MAGIC, fstatfs};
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

/// The threads of this machine that could run.
pub struct RunQueues {
    /// `/proc/loadavg`, opened once.
    loadavg: Option<File>,
    processors: usize,
}

impl RunQueues {
    /// Opens the kernel's count of them.
    pub fn open() -> Self {
        // In some containers a program answers for this file, and Raft's thread must not wait for one.
        let is_kernels = |file: &File| fstatfs(file).is_ok_and(|system| system.f_type == PROC_SUPER_MAGIC);
        let loadavg = if is_simulated() { None } else { File::open("/proc/loadavg").ok().filter(is_kernels) };
        Self { loadavg, processors: available_parallelism().map_or(1, usize::from) }
    }

    /// Run queues that fill all processors, or never do.
    #[cfg(test)]
    pub(crate) fn fixed(are_full: bool) -> Self {
        Self { processors: if are_full { 0 } else { usize::MAX }, loadavg: File::open("/proc/loadavg").ok() }
    }

    /// Whether all processors would stay busy if this thread slept. True where the kernel does not say.
    pub fn fill_all_processors(&self) -> bool {
        self.runnable().is_none_or(|threads| threads > self.processors)
    }

    /// The first number of the fourth field, as in `0.20 0.18 0.12 1/80 11206`.
    fn runnable(&self) -> Option<usize> {
        let mut text = [0; 64];
        let length = self.loadavg.as_ref()?.read_at(&mut text, 0).ok()?;
        str::from_utf8(&text[..length]).ok()?.split([' ', '/']).nth(3)?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pressure_is_high_above_a_quarter_of_waiting_time() {
        let times = |text: &str| Times::parse(text.as_bytes());
        let before = times("1000000 500000 12\n").expect("three numbers");
        assert_eq!(before, Times { running: 1_000_000, waiting: 500_000 });
        assert!(times("1000300 500101 13\n").expect("three numbers").is_high_since(before));
        assert!(!times("1000300 500100 13\n").expect("three numbers").is_high_since(before));
        assert!(!before.is_high_since(before), "nothing has run");
        assert_eq!(times("1"), None);
        assert_eq!(times("no numbers"), None);
    }

    #[test]
    fn pressure_is_high_with_more_threads_than_processors() {
        let busy = available_parallelism().map_or(1, usize::from) * 4;
        let spin = || {
            let mut pressure = CpuPressure::of_this_thread();
            let until = Instant::now() + INTERVAL * 100;
            // Some kernels do not count.
            let is_counted = pressure.read().is_some_and(|times| times != Times::default());
            while is_counted && !pressure.is_high() && Instant::now() < until {
                std::hint::black_box(());
            }
            !is_counted || pressure.is_high()
        };
        let high = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..busy).map(|_| scope.spawn(spin)).collect();
            threads.into_iter().map(|thread| thread.join().expect("no panic")).filter(|is_high| *is_high).count()
        });
        assert!(high >= busy / 2, "{high} of {busy}");
    }

    #[test]
    fn processors_are_filled_by_more_threads_than_this_one_and_one_for_each_of_the_others() {
        for (loadavg, is_filled) in [
            ("0.20 0.18 0.12 1/80 11206\n", false),
            ("9.20 9.18 9.12 4/80 11206\n", false),
            ("0.20 0.18 0.12 5/80 11206\n", true),
            ("1200.20 1100.18 1000.12 1300/99000 4194303\n", true),
            ("", true),
        ] {
            let file = tempfile::tempfile().expect("a file");
            file.write_all_at(loadavg.as_bytes(), 0).expect("room on the disk");
            assert_eq!(RunQueues { loadavg: Some(file), processors: 4 }.fill_all_processors(), is_filled, "{loadavg}");
        }
    }

    #[test]
    fn pressure_is_never_high_without_schedstat() {
        let mut pressure = CpuPressure::of(None);
        pressure.last = Instant::now().checked_sub(INTERVAL).expect("a machine that is up");
        assert!(!pressure.is_high());
    }
}
