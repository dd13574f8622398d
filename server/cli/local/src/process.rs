//! A process of a local cluster: a daemon with a pid file.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};

/// A port on loopback.
pub fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

/// A process of the cluster.
#[derive(Clone, Debug)]
pub struct Process {
    /// `m1`, `front`, `nodes`
    pub name: String,
    /// Holds `pid` and `log`.
    pub directory: PathBuf,
    /// Arguments of the binary.
    pub args: Vec<String>,
    /// The purpose and the number of each port that it listens on, on loopback.
    pub ports: Vec<(&'static str, u16)>,
}

/// The state of a process, by its pid file and `/proc`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessState {
    /// No pid file.
    Absent,
    /// The pid file names a process that is gone, or another program's.
    Stale,
    /// It was killed, and the kernel has not released everything yet, such as its ports.
    Dying,
    /// It runs, with this pid.
    Running(i32),
}

impl Process {
    fn pid_path(&self) -> PathBuf {
        self.directory.join("pid")
    }

    /// Where its output goes.
    pub fn log_path(&self) -> PathBuf {
        self.directory.join("log")
    }

    pub fn is_running(&self) -> bool {
        matches!(self.state(), ProcessState::Running(_))
    }

    /// Pids are reused, so the pid file counts only if that process has this process's arguments on
    /// its command line.
    pub fn state(&self) -> ProcessState {
        let Ok(text) = fs::read_to_string(self.pid_path()) else { return ProcessState::Absent };
        let Ok(pid) = text.trim().parse::<i32>() else { return ProcessState::Stale };

        // `spawn` may return while the child still shows its parent's command line.
        if fs::read_to_string(format!("/proc/{pid}/stat"))
            .is_ok_and(|stat| awaits_exec(&stat, std::process::id()))
        {
            return ProcessState::Running(pid);
        }

        let Ok(line) = fs::read(format!("/proc/{pid}/cmdline")) else { return ProcessState::Stale };
        if line.is_empty() {
            return match without_command_line(pid) {
                UnnamedProcess::Starting => ProcessState::Running(pid),
                UnnamedProcess::Ending => ProcessState::Dying,
                UnnamedProcess::Gone | UnnamedProcess::Kernel => ProcessState::Stale,
            };
        }

        let args: Vec<&[u8]> = line.split(|byte| *byte == 0).collect();
        if !self.args.iter().all(|arg| args.contains(&arg.as_bytes())) {
            ProcessState::Stale
        } else if is_being_killed(pid) {
            ProcessState::Dying
        } else {
            ProcessState::Running(pid)
        }
    }

    /// Starts it unless it runs; its output is appended to its log.
    pub async fn start(&self) -> Result<()> {
        self.start_with(&[]).await
    }

    /// Like [`Process::start`], with environment variables for values that must not be on the
    /// command line.
    pub async fn start_with(&self, variables: &[(&str, String)]) -> Result<()> {
        if self.is_running() {
            return Ok(());
        }

        // A killed predecessor may still hold the data directory. The new process reports one that
        // holds it for good.
        self.released(Duration::from_secs(10)).await;
        self.wait_for_ports(Duration::from_secs(10)).await?;

        fs::create_dir_all(&self.directory)
            .with_context(|| format!("creating {}", self.directory.display()))?;
        let log = fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.log_path())
            .with_context(|| format!("opening {}", self.log_path().display()))?;

        let binary = std::env::current_exe().context("finding this binary")?;
        let child = Command::new(&binary)
            .args(&self.args)
            .envs(
                ["TRIREME_SHARED_MACHINE", "TRIREME_KUBERNETES_POD_SECURITY"]
                    .map(|switch| (switch, std::env::var_os(switch).unwrap_or("true".into()))),
            )
            .envs(variables.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(0) // a Ctrl-C at the terminal is not meant for it
            .spawn()
            .with_context(|| format!("starting {}", binary.display()))?;
        fs::write(self.pid_path(), format!("{}\n", child.id())).context("writing the pid file")
    }

    /// Checks that the ports are free. The error names a port that is taken.
    pub fn check_ports(&self) -> Result<()> {
        for (purpose, port) in &self.ports {
            if let Err(error) = std::net::TcpListener::bind(loopback(*port)) {
                bail!(
                    "port {port} ({purpose} of {}) is taken: {error}; stop what uses it, or choose other ports with --base-port",
                    self.name
                );
            }
        }
        Ok(())
    }

    /// Waits for ports that a killed predecessor still holds. Fails if another process holds one.
    pub async fn wait_for_ports(&self, limit: Duration) -> Result<()> {
        let mut tick = tokio::time::interval(Duration::from_millis(5));
        let freed = tokio::time::timeout(limit, async {
            // The ports decide, and not the process: a zombie that is never reaped holds no ports.
            while self.check_ports().is_err() && self.state() == ProcessState::Dying {
                tick.tick().await;
            }
        });
        let _ = freed.await;
        self.check_ports()
    }

    /// Waits until the kernel has released the process's ports and locks. Returns `false` if it has
    /// not after `limit`.
    pub async fn released(&self, limit: Duration) -> bool {
        let mut tick = tokio::time::interval(Duration::from_millis(5));
        tokio::time::timeout(limit, async {
            while self.holds_resources() {
                tick.tick().await;
            }
        })
        .await
        .is_ok()
    }

    fn holds_resources(&self) -> bool {
        match self.state() {
            ProcessState::Running(_) => return true,
            ProcessState::Absent | ProcessState::Stale => return false,
            ProcessState::Dying => {}
        }

        let pid = fs::read_to_string(self.pid_path()).unwrap_or_default();
        let directory = PathBuf::from("/proc").join(pid.trim());
        let Ok(stat) = fs::read_to_string(directory.join("stat")) else { return false };
        let is_zombie = stat
            .rsplit_once(')')
            .is_some_and(|(_, rest)| rest.trim_start().starts_with(['Z', 'X']));
        // Files are closed when the last thread ends, and the main thread may be a zombie before
        // that.
        let threads = fs::read_dir(directory.join("task")).map_or(0, Iterator::count);
        !is_zombie || threads > 1
    }

    /// Stops the process with SIGTERM, and with SIGKILL if it has not ended within `limit`. Its
    /// ports and locks are free afterwards. Returns whether it was running.
    pub async fn stop(&self, limit: Duration) -> Result<bool> {
        let state = self.state();
        if let ProcessState::Running(pid) = state {
            self.signal(pid, Signal::TERM)?;
            if !self.released(limit).await {
                self.signal(pid, Signal::KILL)?;
            }
        }

        // The pid file stays until then, because nothing else tells the next start to wait.
        if !self.released(limit).await {
            bail!("{} has not exited", self.name);
        }
        let _ = fs::remove_file(self.pid_path());
        Ok(matches!(state, ProcessState::Running(_)))
    }

    fn signal(&self, pid: i32, signal: Signal) -> Result<()> {
        let pid = Pid::from_raw(pid).context("pid 0")?;
        match kill_process(pid, signal) {
            Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
            Err(error) => Err(error).with_context(|| format!("signalling {}", self.name)),
        }
    }
}

/// A process without a command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UnnamedProcess {
    /// It is within execve(2): the old memory is gone, and the new arguments are not there yet.
    Starting,
    /// Its memory is gone, and the command line with it; sockets follow, some milliseconds later.
    Ending,
    /// It has ended meanwhile.
    Gone,
    /// A kernel thread, which has this pid after a reboot.
    Kernel,
}

fn without_command_line(pid: i32) -> UnnamedProcess {
    let Ok(stat) = fs::read_to_string(format!("/proc/{pid}/stat")) else {
        return UnnamedProcess::Gone;
    };
    match parse_stat(&stat) {
        UnnamedProcess::Starting if is_being_killed(pid) => UnnamedProcess::Ending,
        other => other,
    }
}

/// Reads state and flags out of /proc/pid/stat (proc_pid_stat(5)); the flags are those of Linux's
/// `include/linux/sched.h`.
fn parse_stat(stat: &str) -> UnnamedProcess {
    const PF_EXITING: u64 = 0x4;
    const PF_KTHREAD: u64 = 0x0020_0000;
    // The name is in parentheses, and may itself contain spaces and parentheses.
    let Some((_, rest)) = stat.rsplit_once(')') else { return UnnamedProcess::Gone };
    let mut fields = rest.split_ascii_whitespace();
    let state = fields.next().unwrap_or("X");
    let flags = fields.nth(5).and_then(|flags| flags.parse::<u64>().ok()).unwrap_or(0);
    match state {
        _ if flags & PF_KTHREAD != 0 => UnnamedProcess::Kernel,
        "Z" | "X" | "x" => UnnamedProcess::Ending,
        _ if flags & PF_EXITING != 0 => UnnamedProcess::Ending,
        _ => UnnamedProcess::Starting,
    }
}

/// Whether /proc/pid/stat describes a living child of `parent` that has not called execve(2) yet.
fn awaits_exec(stat: &str, parent: u32) -> bool {
    const PF_FORKNOEXEC: u32 = 0x40;
    // The fields after the name, counted from the state.
    const PARENT_FIELD: usize = 1;
    const FLAGS_FIELD: usize = 6;
    let number =
        |index| stat.rsplit_once(')')?.1.split_ascii_whitespace().nth(index)?.parse::<u32>().ok();
    number(PARENT_FIELD) == Some(parent)
        && number(FLAGS_FIELD).is_some_and(|flags| flags & PF_FORKNOEXEC != 0)
        && parse_stat(stat) == UnnamedProcess::Starting
}

/// Whether SIGKILL is pending for this process, as /proc/pid/status says (proc_pid_status(5)).
fn is_being_killed(pid: i32) -> bool {
    let Ok(status) = fs::read_to_string(format!("/proc/{pid}/status")) else { return true };
    let pending = |field: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(field))?;
        u64::from_str_radix(line.trim(), 16).ok()
    };
    let sigkill = 1u64 << (Signal::KILL.as_raw() - 1);
    ["SigPnd:", "ShdPnd:"]
        .iter()
        .any(|field| pending(field).is_some_and(|signals| signals & sigkill != 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pid_file_of_another_process_is_stale() {
        let directory = tempfile::tempdir().unwrap();
        let process = Process {
            name: "m1".to_owned(),
            directory: directory.path().to_owned(),
            args: vec!["server".to_owned(), "--name=m1-of-this-test".to_owned()],
            ports: Vec::new(),
        };
        assert_eq!(process.state(), ProcessState::Absent);
        fs::write(directory.path().join("pid"), format!("{}\n", std::process::id())).unwrap();
        assert_eq!(process.state(), ProcessState::Stale);
        fs::write(directory.path().join("pid"), "not a number").unwrap();
        assert_eq!(process.state(), ProcessState::Stale);
    }

    #[test]
    fn a_killed_process_does_not_count_as_running() {
        let directory = tempfile::tempdir().unwrap();
        let args = vec!["86421".to_owned()];
        let process = Process {
            name: "m1".to_owned(),
            directory: directory.path().to_owned(),
            args,
            ports: Vec::new(),
        };
        for _ in 0..20 {
            let mut child = Command::new("sleep").arg("86421").spawn().unwrap();
            fs::write(directory.path().join("pid"), format!("{}\n", child.id())).unwrap();
            let pid = i32::try_from(child.id()).unwrap();
            assert_eq!(process.state(), ProcessState::Running(pid));
            process.signal(pid, Signal::KILL).unwrap();
            assert_eq!(process.state(), ProcessState::Dying);
            child.wait().unwrap();
            assert_eq!(process.state(), ProcessState::Stale);
        }
    }

    #[tokio::test]
    async fn the_ports_of_a_stopped_process_are_free() {
        for is_killed_before in [false, true] {
            let directory = tempfile::tempdir().unwrap();
            let listener = std::net::TcpListener::bind(loopback(0)).unwrap();
            let ports = vec![("API", listener.local_addr().unwrap().port())];
            // The kernel frees memory before it closes files, so this one holds its socket for long
            // after its command line.
            let script =
                "import signal; memory = b'x' * (400 << 20); print(flush=True); signal.pause()";
            let mut child = Command::new("python3")
                .args(["-c", script])
                .stdin(std::os::fd::OwnedFd::from(listener))
                .stdout(Stdio::piped())
                .spawn()
                .unwrap();
            std::io::Read::read_exact(child.stdout.as_mut().unwrap(), &mut [0]).unwrap();
            fs::write(directory.path().join("pid"), child.id().to_string()).unwrap();
            let args = vec![script.to_owned()];
            let process = Process {
                name: "m1".to_owned(),
                directory: directory.path().to_owned(),
                args,
                ports,
            };
            if is_killed_before {
                child.kill().unwrap();
            }
            assert_eq!(process.stop(Duration::from_secs(60)).await.unwrap(), !is_killed_before);
            process.check_ports().unwrap();
            child.wait().unwrap();
        }
    }

    #[test]
    fn a_process_without_a_command_line_starts_or_ends() {
        for (stat, expected) in [
            ("7 (trireme) R 1 7 7 0 -1 4194304 0 0", UnnamedProcess::Starting),
            ("7 (a) Z (b) D 1 7 7 0 -1 4194304 0 0", UnnamedProcess::Starting),
            ("7 (trireme) R 1 7 7 0 -1 4194308 0 0", UnnamedProcess::Ending),
            ("7 (trireme) Z 1 7 7 0 -1 4194304 0 0", UnnamedProcess::Ending),
            ("7 (kworker/0:1) I 2 0 0 0 -1 69238880 0 0", UnnamedProcess::Kernel),
            ("", UnnamedProcess::Gone),
        ] {
            assert_eq!(parse_stat(stat), expected, "{stat:?}");
        }
    }

    #[test]
    fn only_a_living_child_awaits_its_exec() {
        for (stat, expected) in [
            ("7 (trireme) R 5 7 7 0 -1 4194368 0 0", true),
            ("7 (trireme) R 5 7 7 0 -1 4194304 0 0", false),
            ("7 (trireme) Z 5 7 7 0 -1 4194368 0 0", false),
            ("7 (nginx) S 6 7 7 0 -1 4194368 0 0", false),
        ] {
            assert_eq!(awaits_exec(stat, 5), expected, "{stat:?}");
        }
    }

    #[test]
    fn a_started_process_counts_as_running_at_once() {
        let directory = tempfile::tempdir().unwrap();
        let args = vec!["86422".to_owned()];
        let process = Process {
            name: "m1".to_owned(),
            directory: directory.path().to_owned(),
            args,
            ports: Vec::new(),
        };
        for _ in 0..200 {
            let mut child = Command::new("sleep").arg("86422").spawn().unwrap();
            fs::write(directory.path().join("pid"), format!("{}\n", child.id())).unwrap();
            let state = process.state();
            child.kill().unwrap();
            child.wait().unwrap();
            assert_eq!(state, ProcessState::Running(i32::try_from(child.id()).unwrap()));
        }
    }

    #[test]
    fn a_taken_port_is_named_with_its_purpose() {
        let holder = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = holder.local_addr().unwrap().port();
        let process = Process {
            name: "m2".to_owned(),
            directory: PathBuf::new(),
            args: Vec::new(),
            ports: vec![("API", port)],
        };
        let error = process.check_ports().unwrap_err().to_string();
        assert!(error.starts_with(&format!("port {port} (API of m2) is taken")), "{error}");
    }
}
