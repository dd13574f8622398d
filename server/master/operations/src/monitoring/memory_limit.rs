//! The memory that this process may use: the machine's, or the lowest limit of its cgroups. The pools' sizes follow from it.

use std::path::Path;

/// The machine's memory, or the limit of this process's cgroup if that is lower.
pub fn memory_limit_bytes() -> Option<u64> {
    limit_bytes(|path| std::fs::read_to_string(path).unwrap_or_default())
}

/// `read` returns an empty text for a missing file.
fn limit_bytes(read: impl Fn(&Path) -> String) -> Option<u64> {
    let machine = read(Path::new("/proc/meminfo"));
    let total_kib = machine.lines().find_map(|line| line.strip_prefix("MemTotal:")?.strip_suffix("kB"))?;
    let mut lowest = total_kib.trim().parse::<u64>().ok()? * 1024;
    for line in read(Path::new("/proc/self/cgroup")).lines() {
        let [_, controllers, group] = line.splitn(3, ':').collect::<Vec<_>>()[..] else { continue };
        let (mount, files) = match controllers {
            "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"][..]),
            _ if controllers.split(',').any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"][..])
            }
            _ => continue,
        };
        // A container without a cgroup namespace sees the host's path, and has only the end of it mounted.
        let parts: Vec<&str> = group.split('/').filter(|part| !part.is_empty()).collect();
        let mut candidates = (0..=parts.len()).map(|skipped| Path::new(mount).join(parts[skipped..].join("/")));
        let own = candidates.find(|directory| !read(&directory.join("cgroup.procs")).is_empty());
        for directory in own.iter().flat_map(|own| own.ancestors()).take_while(|it| it.starts_with(mount)) {
            let limits = files.iter().filter_map(|file| read(&directory.join(file)).trim().parse().ok());
            lowest = limits.fold(lowest, u64::min);
        }
    }
    Some(lowest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_is_the_lowest_of_machine_and_cgroups() {
        for (cgroup, own, file, limit, expected) in [
            ("0::/a/b", "a/b", "a/b/memory.max", "max", 4096),
            ("0::/a/b", "a/b", "a/memory.max", "1000\n", 1000),
            ("0::/", "", "memory.high", "900", 900),
            ("3:cpu:/\n4:memory:/a", "memory/a", "memory/a/memory.limit_in_bytes", "9223372036854771712", 4096),
            ("4:memory:/docker/1", "memory", "memory/memory.limit_in_bytes", "800", 800),
            ("4:memory:/docker/1/a", "memory/a", "memory/a/memory.limit_in_bytes", "700", 700),
        ] {
            let mount = Path::new("/sys/fs/cgroup");
            let files = std::collections::BTreeMap::from([
                ("/proc/meminfo".into(), "MemTotal:   4 kB\n"),
                ("/proc/self/cgroup".into(), cgroup),
                (mount.join(own).join("cgroup.procs"), "1"),
                (mount.join(file), limit),
            ]);
            let read = |path: &Path| files.get(path).copied().unwrap_or_default().to_owned();
            assert_eq!(limit_bytes(read), Some(expected), "{cgroup}, {file}");
        }
    }
}
