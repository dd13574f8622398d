//! The record of a fenced pod: a file in `/run` that the agent writes and the watchdog reads.
//!
//! A watchdog outlives upgrades of its agent, so the format must not change.

use std::io;
use std::path::{Path, PathBuf};

use api_kinds::core::failover::Failover;
use server_pod_planner::sync::fencing::PodLease;

use crate::host::files;

const FILE: &str = "record";

/// Until when a pod may run, and where its processes are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub lease: PodLease,
    /// The folder of the pod's cgroup.
    pub cgroup: PathBuf,
}

impl Record {
    pub fn read(folder: &Path) -> io::Result<Self> {
        let text = std::fs::read_to_string(folder.join(FILE))?;
        let parse = |mut words: std::str::SplitN<'_, char>| {
            let lease = PodLease { failover: Failover::parse(words.next()?)?, renewed_us: words.next()?.parse().ok()? };
            Some(Self { lease, cgroup: words.next()?.into() })
        };
        parse(text.splitn(3, ' ')).ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    pub fn write(&self, folder: &Path) -> io::Result<()> {
        let PodLease { failover, renewed_us } = self.lease;
        files::replace(&folder.join(FILE), format!("{failover} {renewed_us} {}", self.cgroup.display()))
    }
}

/// Microseconds since the boot, time asleep included (`CLOCK_BOOTTIME`). Nothing sets this clock.
pub fn uptime_us() -> Option<i64> {
    let seconds: f64 = std::fs::read_to_string("/proc/uptime").ok()?.split(' ').next()?.parse().ok()?;
    Some((seconds * 1e6) as i64)
}

/// The time to compare with a deadline: without a clock, every deadline has passed.
pub fn now_us() -> i64 {
    uptime_us().unwrap_or(i64::MAX)
}
