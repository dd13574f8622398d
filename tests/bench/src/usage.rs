//! What processes have used, from /proc.

use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};

/// Processor time and memory of some processes together.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// User and system time.
    pub cpu: Duration,
    /// Resident memory in bytes.
    pub memory_bytes: u64,
}

/// Adds up what these processes have used so far.
///
/// # Errors
/// When one of them is gone.
pub fn of(pids: &[i32]) -> Result<Usage> {
    let tick = rustix::param::clock_ticks_per_second();
    let page = rustix::param::page_size() as u64;
    let mut sum = Usage::default();
    for pid in pids {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))
            .with_context(|| format!("process {pid}"))?;
        sum.cpu += Duration::from_millis((field(&stat, 14) + field(&stat, 15)) * 1000 / tick);
        sum.memory_bytes += field(&stat, 24) * page;
    }
    Ok(sum)
}

/// What the kernel's scheduler has counted for some threads.
#[derive(Clone, Copy, Debug, Default)]
pub struct Scheduled {
    /// Time on a processor.
    pub cpu: Duration,
    /// How often they got a processor.
    pub switches: u64,
}

impl Scheduled {
    fn read(schedstat: &Path) -> Option<Self> {
        let text = std::fs::read_to_string(schedstat).ok()?;
        let mut fields = text.split_whitespace().map(str::parse::<u64>);
        Some(Self {
            cpu: Duration::from_nanos(fields.next()?.ok()?),
            switches: fields.nth(1)?.ok()?,
        })
    }

    /// What was added to an earlier count.
    pub fn since(self, before: Self) -> Self {
        Self {
            cpu: self.cpu.saturating_sub(before.cpu),
            switches: self.switches.saturating_sub(before.switches),
        }
    }
}

impl AddAssign for Scheduled {
    fn add_assign(&mut self, other: Self) {
        self.cpu += other.cpu;
        self.switches += other.switches;
    }
}

/// The counts of these processes. Processor time includes threads that have ended; switches do not.
///
/// # Errors
/// When one of them is gone.
pub fn scheduled(pids: &[i32]) -> Result<Scheduled> {
    let mut sum = Scheduled::default();
    for pid in pids {
        for task in std::fs::read_dir(format!("/proc/{pid}/task"))
            .with_context(|| format!("process {pid}"))?
        {
            sum += Scheduled::read(&task?.path().join("schedstat")).unwrap_or_default();
        }
    }
    Ok(Scheduled { cpu: of(pids)?.cpu, ..sum })
}

/// A field of a `stat` file, counted from 1 as proc(5) does.
fn field(stat: &str, number: usize) -> u64 {
    // The name in parentheses may hold blanks; the fields after it do not.
    let mut fields = stat.rsplit(") ").next().unwrap_or_default().split(' ');
    fields.nth(number - 3).and_then(|field| field.parse().ok()).unwrap_or(0)
}

/// Processor time of the threads of some processes, by the threads' names without what numbers and
/// members they end in.
///
/// # Errors
/// When one of the processes is gone.
pub fn by_thread(pids: &[i32]) -> Result<BTreeMap<String, Duration>> {
    let tick = rustix::param::clock_ticks_per_second();
    let mut threads = BTreeMap::<String, Duration>::new();
    for pid in pids {
        let tasks = std::fs::read_dir(format!("/proc/{pid}/task"))
            .with_context(|| format!("process {pid}"))?;
        for task in tasks {
            // A thread may end while we look.
            let Ok(stat) = std::fs::read_to_string(task?.path().join("stat")) else { continue };
            let name = stat
                .split_once('(')
                .and_then(|(_, rest)| rest.rsplit_once(')'))
                .map_or("", |(name, _)| name);
            let family = name.split(['-', ':', '_']).next().unwrap_or(name).to_owned();
            let ms = (field(&stat, 14) + field(&stat, 15)) * 1000 / tick;
            *threads.entry(family).or_default() += Duration::from_millis(ms);
        }
    }
    Ok(threads)
}

/// The most memory that a process has held so far, bytes.
///
/// # Errors
/// When it is gone.
pub fn peak(pid: i32) -> Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))
        .with_context(|| format!("process {pid}"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap_or_default();
    let kilobytes: u64 =
        line.split_whitespace().next().and_then(|number| number.parse().ok()).unwrap_or(0);
    Ok(kilobytes << 10)
}
