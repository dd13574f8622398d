//! Processes under systemd (notifications, restarts, the sandbox of the units) and at a terminal.

use std::io::{ErrorKind, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tests_e2e::client::Credentials;
use tests_e2e::cluster::binary;
use tests_e2e::{Client, Cluster};

const TIMEOUT: Duration = Duration::from_secs(60);

/// A process of the cluster, restarted with its old command line, as systemd does.
struct Unit(Child);

impl Unit {
    fn start(command_line: &[String], notify: &Path) -> Result<Self> {
        Self::logging_to(Stdio::null(), command_line, notify)
    }

    fn logging_to(log: Stdio, command_line: &[String], notify: &Path) -> Result<Self> {
        let mut command = Command::new(&command_line[0]);
        command.args(&command_line[1..]).env("NOTIFY_SOCKET", notify);
        Ok(Self(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn()?))
    }

    fn stop(&self) -> Result<()> {
        let pid =
            i32::try_from(self.0.id()).ok().and_then(Pid::from_raw).context("a process id")?;
        Ok(kill_process(pid, Signal::TERM)?)
    }
}

impl Drop for Unit {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn command_line(cluster: &Cluster, name: &str) -> Result<Vec<String>> {
    let text = std::fs::read_to_string(format!("/proc/{}/cmdline", cluster.pid(name)?))?;
    Ok(text.split_terminator('\0').map(str::to_owned).collect())
}

/// Waits for a notification with all of these words; requests for more time are skipped.
fn wait_for_notification(socket: &UnixDatagram, expected: &[&str]) -> Result<String> {
    loop {
        let mut buffer = [0; 512];
        let length =
            socket.recv(&mut buffer).with_context(|| format!("waiting for {expected:?}"))?;
        let said = String::from_utf8_lossy(&buffer[..length]).into_owned();
        if !said.starts_with("EXTEND_TIMEOUT_USEC=") {
            ensure!(
                expected.iter().all(|words| said.contains(words)),
                "{said:?} does not say {expected:?}"
            );
            return Ok(said);
        }
    }
}

/// The systemd unit of a master.
struct Service(String);

impl Service {
    fn read() -> Result<Self> {
        let path = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../deploy/systemd/trireme-server.service");
        Ok(Self(std::fs::read_to_string(path)?))
    }

    fn setting(&self, name: &str) -> &str {
        self.0
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
            .unwrap_or_default()
    }

    /// Whether systemd restarts a process with this exit status (`Restart=on-failure`,
    /// systemd.service(5)).
    fn restarts(&self, status: ExitStatus) -> bool {
        assert_eq!(self.setting("Restart"), "on-failure");
        let mut prevented = self.setting("RestartPreventExitStatus").split_whitespace();
        match status.code() {
            Some(0) => false,
            Some(code) => prevented.all(|other| other != code.to_string()),
            None => !matches!(status.signal(), Some(1 | 2 | 13 | 15)),
        }
    }

    /// Whether `ProtectSystem=` leaves a path writable (systemd.exec(5)).
    fn may_write(&self, path: &str) -> bool {
        assert_eq!(self.setting("ProtectSystem"), "full");
        let below = |directory: &str| Path::new(path).starts_with(directory);
        let mut exempt = self
            .setting("ReadWritePaths")
            .split_whitespace()
            .map(|path| path.trim_start_matches('-'));
        exempt.any(below)
            || !["/usr", "/boot", "/efi", "/etc"].iter().any(|directory| below(directory))
    }
}

#[test]
fn systemd_unit_may_write_data_certificates_and_backups() -> Result<()> {
    let service = Service::read()?;
    for path in [
        "/var/lib/trireme",
        "/etc/trireme/tls",
        "/mnt/backups",
        "/srv/backups",
        "/var/backups/trireme",
    ] {
        ensure!(service.may_write(path), "{path} is read-only");
    }
    ensure!(!service.may_write("/usr/local/bin") && !service.may_write("/etc/trireme/server.yaml"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_serves_while_nobody_reads_its_log() -> Result<()> {
    let cluster = Cluster::up(1, 0)?;
    let line = command_line(&cluster, "m1")?;
    cluster.local(&["stop", "m1"])?;

    // The socket of a journal that has stopped reading.
    let (mut journal, mut log) = UnixStream::pair()?;
    log.set_nonblocking(true)?;
    let unread: usize = std::iter::from_fn(|| log.write(&[b'\n'; 4096]).ok()).sum();
    log.set_nonblocking(false)?;

    let path = cluster.dir().join("notify");
    let socket = UnixDatagram::bind(&path)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    let mut master = Unit::logging_to(OwnedFd::from(log).into(), &line, &path)?;
    wait_for_notification(&socket, &["READY=1", "m1 serves"])?;
    let client = cluster.client(0).await?;
    let namespace = serde_json::json!({"metadata": {"name": "unlogged"}});
    client.post("/api/v1/namespaces", &namespace).await?.ok()?;

    let metrics = String::from_utf8(client.get("/metrics").await?.body.to_vec())?;
    let dropped =
        metrics.lines().find_map(|line| line.strip_prefix("trireme_log_dropped_lines_total "));
    assert!(dropped.context("no metric")?.parse::<u64>()? > 0);

    // Once the journal reads again, it gets the lines up to the last.
    journal.set_read_timeout(Some(TIMEOUT))?;
    journal.read_exact(&mut vec![0; unread])?;
    master.stop()?;
    let mut lines = String::new();
    journal.read_to_string(&mut lines)?;
    assert!(lines.contains("trireme_master::serve: stopped\n"), "{lines}");
    assert!(master.0.wait()?.success());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn systemd_does_not_restart_a_removed_master() -> Result<()> {
    let (service, cluster) = (Service::read()?, Cluster::up(3, 0)?);
    let line = command_line(&cluster, "m3")?;
    cluster.local(&["stop", "m3"])?;
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("notify");
    let socket = UnixDatagram::bind(&path)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    let mut killed = Unit::start(&line, &path)?;
    wait_for_notification(&socket, &["READY=1", "m3 serves"])?;
    killed.0.kill()?;
    ensure!(service.restarts(killed.0.wait()?), "a killed master is restarted");
    let mut leaving = Unit::start(&line, &path)?;
    wait_for_notification(&socket, &["READY=1", "m3 serves"])?;
    cluster.ctl(&["remove", "m3", "--yes"])?;
    let left = leaving.0.wait()?;
    ensure!(
        left.success() && !service.restarts(left),
        "a removed master exits with success: {left}"
    );
    let mut removed = Unit::start(&line, &path)?;
    let refused = removed.0.wait()?;
    ensure!(
        !refused.success() && !service.restarts(refused),
        "a removed master does not start: {refused}"
    );
    let nonsense =
        Command::new(&line[0]).args(["server", "--no-such"]).stderr(Stdio::null()).status()?;
    ensure!(!nonsense.success() && !service.restarts(nonsense), "{nonsense}");
    Ok(())
}

/// The exit races with the threads that open and close the store, so one attempt shows little.
#[test]
fn a_starting_master_exits_with_success_at_sigterm() -> Result<()> {
    let cluster = Cluster::up(3, 0)?;
    let line = command_line(&cluster, "m1")?;
    cluster.local(&["down"])?;
    let data = cluster.dir().join("m1/data");
    for attempt in 0..100 {
        std::fs::remove_dir_all(&data)?;
        let mut master = Unit::start(&line, &cluster.dir().join("absent"))?;
        let begun = Instant::now();
        while !data.exists() {
            ensure!(begun.elapsed() < TIMEOUT, "m1 does not start");
            std::thread::sleep(Duration::from_millis(1));
        }
        // Each attempt meets another moment of the start.
        std::thread::sleep(Duration::from_millis(attempt));
        master.stop()?;
        let status = master.0.wait()?;
        ensure!(status.success(), "attempt {attempt}: {status}");
    }
    Ok(())
}

/// Whether a health check of a master succeeds.
async fn is_healthy(cluster: &Cluster, index: usize, path: &str) -> bool {
    match Client::connect(cluster.api(index), &Credentials::insecure()).await {
        Ok(client) => client.get(path).await.is_ok_and(|reply| reply.status.is_success()),
        Err(_) => false,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn processes_notify_systemd_when_ready_and_stopping() -> Result<()> {
    let cluster = Cluster::up(3, 1)?;
    let lines = ["m1", "m2", "m3", "front", "nodes"].map(|name| command_line(&cluster, name));
    let [first, second, third, front, nodes] = lines;
    cluster.local(&["down"])?;
    let (first, others) = (first?, [second?, third?]);
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("notify");
    let socket = UnixDatagram::bind(&path)?;
    socket.set_read_timeout(Some(TIMEOUT))?;

    // One master of three answers health checks, but is not ready.
    let alone = Unit::start(&first, &path)?;
    let begun = Instant::now();
    while !is_healthy(&cluster, 0, "/livez").await {
        ensure!(begun.elapsed() < TIMEOUT, "m1 does not answer");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    socket.set_nonblocking(true)?;
    let early = socket.recv(&mut [0; 512]).map_err(|error| error.kind());
    ensure!(early == Err(ErrorKind::WouldBlock), "READY without a quorum");
    socket.set_nonblocking(false)?;
    // `systemctl start` must return in the end: the other masters may be started after it, by the
    // same script.
    wait_for_notification(&socket, &["READY=1", "STATUS=waiting for a quorum"])?;
    drop(alone);

    // A new cluster: its initial objects are created after the first election.
    for name in ["m1", "m2", "m3"] {
        std::fs::remove_dir_all(cluster.dir().join(name).join("data"))?;
    }
    let mut alone = Unit::start(&first, &path)?;
    wait_for_notification(&socket, &["READY=1", "STATUS=waiting for the other masters"])?;
    alone.stop()?;
    let status = alone.0.wait()?;
    ensure!(status.success(), "SIGTERM ends the wait: {status}");
    let mut first = Unit::start(&first, &path)?;
    let _others = [Unit::start(&others[0], &path)?, Unit::start(&others[1], &path)?];
    for _ in 0..3 {
        let said = wait_for_notification(&socket, &["READY=1", "STATUS=m", "serves"])?;
        let index = (0..3)
            .find(|index| said.contains(&format!("m{} serves", index + 1)))
            .context("a master")?;
        ensure!(
            is_healthy(&cluster, index, "/readyz/bootstrap").await,
            "{said:?} before the initial objects exist"
        );
    }
    let _front = Unit::start(&front?, &path)?;
    wait_for_notification(&socket, &["READY=1", "STATUS=open"])?;
    let _nodes = Unit::start(&nodes?, &path)?;
    wait_for_notification(&socket, &["READY=1", "STATUS=nodes run"])?;

    // A watch may last half an hour: on SIGTERM it ends after a whole event, and at once.
    let mut watch = cluster.client(0).await?.watch("/api/v1/namespaces?watch=true").await?;
    ensure!(watch.next().await?.is_some(), "it begins with the existing objects");
    first.stop()?;
    wait_for_notification(&socket, &["STOPPING=1"])?;
    let ended = async {
        while watch.next().await?.is_some() {}
        anyhow::Ok(())
    };
    tokio::time::timeout(TIMEOUT, ended).await.context("the watch goes on")??;
    let status = first.0.wait()?;
    ensure!(status.success(), "after SIGTERM it exits with success: {status}");
    Ok(())
}

/// A command at a pseudo-terminal, with its output so far.
struct Terminal {
    child: Child,
    seen: std::sync::mpsc::Receiver<Vec<u8>>,
    text: String,
}

impl Terminal {
    /// `None` where `script`, which opens the terminal, is missing.
    fn run(command: &str) -> Option<Self> {
        let script = Command::new("script")
            .args(["-qefc", command, "/dev/null"])
            .env("TERM", "xterm")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        let Ok(mut child) = script else {
            tests_skip::skip("script, which opens terminals, is not installed");
            return None;
        };
        let mut output = child.stdout.take()?;
        let (sender, seen) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(length @ 1..) = output.read(&mut buffer) {
                if sender.send(buffer[..length].to_vec()).is_err() {
                    return;
                }
            }
        });
        Some(Self { child, seen, text: String::new() })
    }

    fn wait_for(&mut self, words: &str) -> Result<()> {
        let begun = Instant::now();
        while !self.text.contains(words) {
            ensure!(begun.elapsed() < TIMEOUT, "no {words:?} in {:?}", self.text);
            let more = self
                .seen
                .recv_timeout(TIMEOUT)
                .with_context(|| format!("no {words:?} in {:?}", self.text))?;
            self.text.push_str(&String::from_utf8_lossy(&more));
        }
        Ok(())
    }

    fn press(&mut self, key: &str) -> Result<()> {
        Ok(self.child.stdin.as_mut().context("a terminal")?.write_all(key.as_bytes())?)
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

const ESCAPE: char = '\x1b';

#[test]
fn colours_are_printed_only_at_a_terminal() -> Result<()> {
    let help = Command::new(binary()).arg("--help").env("TERM", "xterm").output()?;
    ensure!(!String::from_utf8_lossy(&help.stdout).contains(ESCAPE), "help in a pipe is plain");
    let wrong = Command::new(binary()).arg("--no-such").env("TERM", "xterm").output()?;
    ensure!(!String::from_utf8_lossy(&wrong.stderr).contains(ESCAPE), "errors in a pipe are plain");
    let Some(mut terminal) = Terminal::run(&format!("{} --help", binary().display())) else {
        return Ok(());
    };
    terminal.wait_for("Usage")?;
    ensure!(terminal.text.contains(ESCAPE), "help at a terminal is in colour: {:?}", terminal.text);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn top_refreshes_at_a_terminal_until_q() -> Result<()> {
    let cluster = Cluster::up(3, 0)?;
    let kubeconfig = cluster.dir().join("kubeconfig");
    let refused = Command::new(binary())
        .args(["top", "--kubeconfig"])
        .arg(&kubeconfig)
        .stdin(Stdio::null())
        .output()?;
    ensure!(
        !refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains("--once"),
        "{refused:?}"
    );
    let top = format!("{} top --kubeconfig {}", binary().display(), kubeconfig.display());
    let Some(mut terminal) = Terminal::run(&top) else { return Ok(()) };
    terminal.wait_for("3 of 3 members answer")?;
    cluster.kill(&format!("m{}", cluster.leader().await? + 1))?;
    terminal.wait_for("2 of 3 members answer")?;
    terminal.press("q")?;
    // The terminal's screen is restored.
    terminal.wait_for("\x1b[?1049l")?;
    let status = terminal.child.wait()?;
    ensure!(status.success() && terminal.text.contains("\x1b[?1049h"), "{status}");
    Ok(())
}

#[test]
fn a_low_soft_limit_of_open_files_is_raised() -> Result<()> {
    let cluster = Cluster::up(1, 0)?;
    for name in ["m1", "front"] {
        cluster.kill(name)?;
        let mut start = Command::new("prlimit");
        start.arg("--nofile=128:1000").arg(binary()).args(["local", "--dir"]).arg(cluster.dir());
        ensure!(start.args(["start", name]).status()?.success());
        let limits = std::fs::read_to_string(format!("/proc/{}/limits", cluster.pid(name)?))?;
        let limit = limits
            .lines()
            .find_map(|line| line.strip_prefix("Max open files"))
            .context("no limit")?;
        assert_eq!(
            limit.split_whitespace().collect::<Vec<_>>(),
            ["1000", "1000", "files"],
            "{name}"
        );
    }
    Ok(())
}
