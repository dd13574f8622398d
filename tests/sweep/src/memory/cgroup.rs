//! A memory cgroup without swap, of version 1 or 2.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Command;

use super::wait::HANG_LIMIT;

/// The names that differ between the versions.
struct Interface {
    limit: &'static str,
    swap: &'static str,
    /// The file that counts kills.
    events: &'static str,
    /// The row of anonymous memory in `memory.stat`.
    anonymous: &'static str,
}

const V1: Interface = Interface {
    limit: "memory.limit_in_bytes",
    swap: "memory.swappiness",
    events: "memory.oom_control",
    anonymous: "rss",
};
const V2: Interface = Interface {
    limit: "memory.max",
    swap: "memory.swap.max",
    events: "memory.events",
    anonymous: "anon",
};

/// Dropping it kills its processes and removes it.
pub(super) struct Cgroup {
    directory: PathBuf,
    interface: Interface,
}

/// The nearest cgroup of this process whose children can have a memory limit, so that outer limits
/// stay in force.
fn parent() -> Result<(PathBuf, Interface)> {
    let own = fs::read_to_string("/proc/self/cgroup")?;
    if let Some((_, path)) = own.lines().find_map(|line| line.split_once(":memory:/")) {
        let mount = Path::new("/sys/fs/cgroup/memory");
        // A container may have only its own cgroup mounted.
        return Ok((
            if mount.join(path).exists() { mount.join(path) } else { mount.to_owned() },
            V1,
        ));
    }

    let path = own
        .lines()
        .find_map(|line| line.strip_prefix("0::/"))
        .context("this process has no memory cgroup")?;
    let own = Path::new("/sys/fs/cgroup").join(path);
    let parent = own.ancestors().find(|directory| {
        fs::read_to_string(directory.join("cgroup.subtree_control"))
            .is_ok_and(|enabled| enabled.contains("memory"))
    });
    Ok((
        parent
            .context("no cgroup above this process has memory in its cgroup.subtree_control")?
            .to_owned(),
        V2,
    ))
}

impl Cgroup {
    pub(super) fn create(name: &str, limit_bytes: u64) -> Result<Self> {
        let (parent, interface) = parent()?;
        let directory = parent.join(format!("trireme-sweep-{}-{name}", std::process::id()));
        fs::create_dir(&directory).with_context(|| format!("creating {}", directory.display()))?;
        let cgroup = Self { directory, interface };

        fs::write(cgroup.directory.join(cgroup.interface.limit), limit_bytes.to_string())?;
        let swap = cgroup.directory.join(cgroup.interface.swap);
        if swap.exists() {
            fs::write(swap, "0")?;
        }
        Ok(cgroup)
    }

    /// A command that is in the cgroup before its first allocation.
    pub(super) fn command(&self, program: &Path) -> Command {
        let mut command = Command::new("sh");
        command
            .args(["-c", r#"echo $$ >"$0/cgroup.procs" && exec "$@""#])
            .arg(&self.directory)
            .arg(program);
        command
    }

    pub(super) fn anonymous_bytes(&self) -> Result<u64> {
        self.counter("memory.stat", self.interface.anonymous)
    }

    pub(super) fn oom_kills(&self) -> Result<u64> {
        self.counter(self.interface.events, "oom_kill")
    }

    pub(super) fn processes(&self) -> Vec<Pid> {
        let listed = fs::read_to_string(self.directory.join("cgroup.procs")).unwrap_or_default();
        listed.lines().filter_map(|line| Pid::from_raw(line.parse().ok()?)).collect()
    }

    fn counter(&self, file: &str, row: &str) -> Result<u64> {
        let text = fs::read_to_string(self.directory.join(file))?;
        let value =
            text.lines().find_map(|line| line.strip_prefix(row)?.strip_prefix(' ')?.parse().ok());
        value.with_context(|| format!("{file} has no row {row}"))
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let started = Instant::now();
        while fs::remove_dir(&self.directory).is_err() && started.elapsed() < HANG_LIMIT {
            for process in self.processes() {
                let _ = kill_process(process, Signal::KILL);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}
