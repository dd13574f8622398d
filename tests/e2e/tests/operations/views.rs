//! The three views of a failover beside what has happened: the web page, `trireme top` and
//! `trireme cluster status`.

use std::process::Command;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::Signal;
use serde_json::Value;
use tests_e2e::Cluster;
use tests_e2e::browser::{self, Browser};
use tests_e2e::cluster::binary;

use crate::page::{Proxy, save_screenshot};

/// Longer than any election, on a busy machine.
const LIMIT: Duration = Duration::from_secs(60);
const HEALTH: &str = "document.getElementById('health').innerText.trim()";
/// The rows of the page's list of leaders: since when, and the outage before.
const LEADERS: &str = "[...document.querySelectorAll('[data-key^=Leaders] tbody tr')]\
    .map((row) => [Date.parse(row.querySelector('time').dateTime), row.cells[4].innerText])";
/// A kill follows the last heartbeat by 80 ms, and a member notes a contact within 50 ms. The rest
/// is for a busy machine.
const OUTAGE_MARGIN: Duration = Duration::from_secs(2);
/// Much longer than the election that ends it.
const LONG_OUTAGE: Duration = Duration::from_secs(6);

/// All three views, through one master.
struct Views<'a> {
    cluster: &'a Cluster,
    page: Browser,
    master: usize,
    _proxy: Proxy,
}

fn name(index: usize) -> String {
    format!("m{}", index + 1)
}

impl<'a> Views<'a> {
    fn through(cluster: &'a Cluster, program: &str, master: usize) -> Result<Self> {
        let proxy = Proxy::start(cluster, cluster.api(master))?;
        let mut page = Browser::start(program, 1360, 900)?;
        page.open(&proxy.address)?;
        Ok(Self { cluster, page, master, _proxy: proxy })
    }

    /// Repeats a command until its output has all these words. `cluster status` fails without a
    /// leader.
    fn wait_for_output(&self, line: &str, words: &[&str]) -> Result<String> {
        let begun = Instant::now();
        loop {
            let output = Command::new(binary())
                .args(line.split(' '))
                .arg(format!("--server={}", self.cluster.api(self.master)))
                .env("KUBECONFIG", self.cluster.dir().join("kubeconfig"))
                .output()?;
            let text = String::from_utf8(output.stdout)?;
            if words.iter().all(|word| text.contains(word)) {
                return Ok(text);
            }
            ensure!(begun.elapsed() < LIMIT, "{line} lacks one of {words:?}: {text}");
        }
    }

    /// Waits until all views show this leader and so many members, and returns the status.
    fn expect(&mut self, leader: Option<usize>, answering: usize) -> Result<Value> {
        let count = format!("{answering} of 3 members answer");
        let (on_page, in_top, in_status) = match leader {
            Some(index) => (
                format!("{} leads", name(index)),
                format!("leader {}", name(index)),
                format!("\"leader\": {}", index + 1),
            ),
            None => ("no quorum".into(), "no leader".into(), "\"leader\": 0".into()),
        };
        self.page.wait_for_text(&[&on_page, &count])?;
        let top = self.wait_for_output("top --once", &[&in_top, &count])?;
        let status = self.wait_for_output("cluster status -o json", &[&in_status])?;

        let column = |state: &str, at: usize| {
            let rows = top.lines().map(|line| Vec::from_iter(line.split_whitespace()));
            let rows = rows.filter(|row| row.get(1) == Some(&state));
            rows.filter_map(|row| row.get(at)?.parse::<u64>().ok()).max()
        };
        let (leaders_log, followers_applied) = (column("leader", 3), column("follower", 4));
        ensure!(leader.is_none() || leaders_log >= followers_applied, "{top}");
        Ok(serde_json::from_str(&status)?)
    }

    /// Waits until the page lists a leader since a moment, and returns the outage before the first.
    fn outage_after(&mut self, moment: SystemTime) -> Result<Duration> {
        let moment_ms = moment.duration_since(UNIX_EPOCH)?.as_millis();
        let row = format!("{LEADERS}.findLast(([since]) => since >= {moment_ms})");
        self.page.wait_for(&format!("Boolean(window.row = {row})"))?;
        let text = self.page.value("window.row[1]")?;
        let text = text.as_str().context("a cell")?.trim_start_matches("at most ");
        Ok(match text.split_once(' ') {
            Some((number, "ms")) => Duration::from_millis(number.parse()?),
            Some((number, "s")) => Duration::from_secs(number.parse()?),
            _ => bail!("no duration: {text}"),
        })
    }

    /// Waits until the page's master has recorded a contact with a quorum.
    fn wait_for_contact_after(&self, moment: SystemTime) -> Result<()> {
        let moment_ms = u64::try_from(moment.duration_since(UNIX_EPOCH)?.as_millis())?;
        let path = format!("/trireme/cluster?historyAfterMs={moment_ms}");
        loop {
            let report: Value =
                serde_json::from_slice(&self.cluster.kubectl(&["get", "--raw", &path])?.stdout)
                    .unwrap_or_default();
            let contacts = &report["members"][self.master]["history"]["contacts"];
            let last = contacts.as_array().and_then(|contacts| contacts.last());
            if last.and_then(|last| last["untilMs"].as_u64()) > Some(moment_ms) {
                return Ok(());
            }
            ensure!(moment.elapsed()? < LIMIT, "no contact after {moment_ms}: {contacts}");
        }
    }

    /// Kills the other masters, and starts them when the page has said what is wrong.
    fn lose_the_quorum(&mut self) -> Result<()> {
        let others = Vec::from_iter((0..3).filter(|index| *index != self.master).map(name));
        let before = Instant::now();
        others.iter().try_for_each(|other| self.cluster.kill(other))?;
        let killed = Instant::now();
        let status = self.expect(None, 1)?;
        let next_step = status["nextStep"].as_str().context("a next step")?;
        self.page.wait_for_text(&["No quorum", "1 of 3 voters run", next_step])?;
        save_screenshot(&mut self.page, "no-quorum")?;

        self.page.value("location.hash = '#/o/core/v1/namespaces/-/default'")?;
        self.page.wait_for_text(&["Incomplete", "no quorum"])?;
        std::thread::sleep(LONG_OUTAGE.saturating_sub(killed.elapsed()));
        let (at_least, started) = (killed.elapsed(), SystemTime::now());
        others.iter().try_for_each(|other| self.cluster.start(other))?;
        self.page.wait_for_text(&["name: default"])?;

        self.page.value("location.hash = '#/cluster'")?;
        self.page.wait_for_text(&["3 of 3 members answer"])?;
        let shown = self.outage_after(started)?;
        let range = at_least.saturating_sub(OUTAGE_MARGIN)..before.elapsed() + OUTAGE_MARGIN;
        ensure!(range.contains(&shown), "{shown:?} is not in {range:?}");
        Ok(())
    }
}

#[test]
fn all_views_show_kills_a_pause_and_a_lost_quorum_as_they_happened() -> Result<()> {
    let Some(program) = browser::find_program() else {
        tests_skip::skip("chromium is not installed");
        return Ok(());
    };
    if tests_skip::lacks(&["kubectl"]) {
        return Ok(());
    }
    let cluster = Cluster::up(3, 1)?;
    let runtime = tokio::runtime::Runtime::new()?;
    let leader = || runtime.block_on(cluster.leader());

    let first = leader()?;
    let mut views = Views::through(&cluster, program, (first + 1) % 3)?;
    let status = views.expect(Some(first), 3)?;
    let commit_index = status["commitIndex"].as_u64().context("a commit index")?;
    ensure!((1..=status["lastIndex"].as_u64().unwrap_or(0)).contains(&commit_index), "{status}");
    assert_eq!(status["members"][first]["matchedIndex"], status["lastIndex"]);

    // The next leader has never heard from the dead one.
    cluster.kill(&name(first))?;
    let second = leader()?;
    let status = views.expect(Some(second), 2)?;
    assert_eq!(status["members"][first]["lag"], Value::Null, "{status}");

    // The restarted master has known no leader for a moment. That is no part of the next outage.
    cluster.start(&name(first))?;
    views = Views::through(&cluster, program, first)?;
    views.expect(Some(second), 3)?;
    let killed = SystemTime::now();
    cluster.kill(&name(second))?;
    let third = leader()?;
    let took = killed.elapsed()?;
    views.expect(Some(third), 2)?;
    let shown = views.outage_after(killed)?;
    ensure!(shown <= took + OUTAGE_MARGIN, "{shown:?} of {took:?}");
    cluster.start(&name(second))?;
    views.expect(Some(leader()?), 3)?;

    // The master that serves the page falls silent.
    cluster.signal(&name(first), Signal::STOP)?;
    let has_noticed = views.page.wait_for(&format!(
        "{HEALTH}.startsWith('no answer for') && document.querySelector('.stale') !== null"
    ));
    views.master = second;
    let in_top = views.wait_for_output("top --once", &["leader m", "2 of 3 members answer"]);
    cluster.signal(&name(first), Signal::CONT)?;
    let resumed = SystemTime::now();
    has_noticed.and(in_top)?;
    views.master = first;
    views.page.wait_for_text(&["3 of 3 members answer", " leads"])?;
    views.page.wait_for("document.querySelector('.stale') === null")?;

    // It will be the only master that remembers when the outage began.
    views.wait_for_contact_after(resumed)?;
    views.lose_the_quorum()
}
