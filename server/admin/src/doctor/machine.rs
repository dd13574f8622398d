//! Checks of this machine: its units and its disks.

use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::Result;
use trireme_install::{Installation, MASTER_UNIT, NODE_UNIT};

use super::findings::Findings;

/// Every write waits for a sync. A spinning disk takes about 10 ms, a bad SD card hundreds.
const SYNC_MAX: Duration = Duration::from_millis(50);
/// Enough for a median, and over within a few seconds on a slow disk.
const SYNCS: usize = 11;
/// Twice the share at which a node begins to evict pods.
const FREE_PERCENT_MIN: u64 = 10;

pub fn check(installation: &Installation, findings: &mut Findings) {
    let parts = [
        (installation.is_master, MASTER_UNIT, installation.data_dir()),
        (installation.is_node, NODE_UNIT, installation.root_dir()),
    ];
    for (_, unit, directory) in parts.into_iter().filter(|(is_installed, ..)| *is_installed) {
        if !Command::new("systemctl").args(["is-active", "--quiet", unit]).status().is_ok_and(|it| it.success()) {
            findings.problem(
                "units",
                format!("{unit} does not run"),
                format!("`journalctl -u {unit}` says why; `trireme install` starts it"),
            );
        }
        let free =
            rustix::fs::statvfs(&directory).ok().and_then(|disk| (disk.f_bavail * 100).checked_div(disk.f_blocks));
        if let Some(percent) = free.filter(|percent| *percent < FREE_PERCENT_MIN) {
            findings.problem(
                "disk space",
                format!("{percent} % are free at {}", directory.display()),
                "free space, or enlarge the disk",
            );
        }
    }
    findings.otherwise("units", "they run");
    findings.otherwise("disk space", format!("more than {FREE_PERCENT_MIN} % are free"));
    if installation.is_master {
        match sync_time(&installation.data_dir()) {
            Ok(time) if time <= SYNC_MAX => findings.otherwise("disk sync", format!("{time:.1?}")),
            Ok(time) => findings.problem(
                "disk sync",
                format!("{time:.1?}, and every write waits for it"),
                "put the master's data-dir on an SSD",
            ),
            Err(error) => findings.problem("disk sync", format!("{error:#}"), "run this as root, and look at `dmesg`"),
        }
    }
}

/// The median time of a small append with its sync, in a file without a name.
fn sync_time(directory: &Path) -> Result<Duration> {
    let (file, mut times) = (tempfile::tempfile_in(directory)?, Vec::new());
    for index in 0..SYNCS {
        let begun = Instant::now();
        file.write_all_at(&[1; 4096], index as u64 * 4096)?;
        file.sync_data()?;
        times.push(begun.elapsed());
    }
    times.sort();
    Ok(times[SYNCS / 2])
}
