//! Where the processor time of a create goes: the masters' own counters of its stages, and the
//! clocks of their threads.

use std::time::Duration;

use anyhow::Result;
use serde_json::{Map, Value};
use tests_e2e::Client;

use crate::usage;

const METRIC: &str = "trireme_create_cpu_seconds_total{stage=\"";

/// Threads by the beginning of their names, and what they do. The first ones run the counted stages
/// too.
const THREADS: [(&str, &str); 6] = [
    ("tokio", "TLS, HTTP/2, filters"),
    ("manager", "views and controllers"),
    ("raft", "Raft and its peers"),
    ("log", "writing and syncing the log"),
    ("apply", "apply"),
    ("rocksdb", "flushes and merges"),
];

/// Seconds of each stage so far, of all masters together.
pub(super) struct Stages(Vec<(String, f64)>);

impl Stages {
    /// Reads the counters through one client of each master.
    pub(super) async fn read(masters: &[Client], pids: &[i32]) -> Result<Self> {
        let mut stages: Vec<(String, f64)> = Vec::new();
        for master in masters {
            let page = master.get("/metrics").await?.body;
            let lines = str::from_utf8(&page)?.lines();
            for (name, seconds) in
                lines.filter_map(|line| line.strip_prefix(METRIC)?.split_once("\"} "))
            {
                match stages.iter_mut().find(|(known, _)| known == name) {
                    Some((_, sum)) => *sum += seconds.parse::<f64>()?,
                    None => stages.push((name.to_owned(), seconds.parse()?)),
                }
            }
        }
        let mut counted: f64 = stages.iter().map(|(_, seconds)| seconds).sum();
        let mut threads = usage::by_thread(pids)?;
        for (thread, job) in THREADS {
            let seconds = threads.remove(thread).unwrap_or_default().as_secs_f64();
            stages.push((job.to_owned(), seconds - std::mem::take(&mut counted)));
        }
        stages.push(("other threads".to_owned(), threads.values().sum::<Duration>().as_secs_f64()));
        Ok(Self(stages))
    }

    /// Microseconds of each stage for one of the creates since an earlier reading.
    pub(super) fn since(self, earlier: &Self, creates: usize) -> Map<String, Value> {
        let each = |seconds: f64| (seconds * 1e7 / creates as f64).round() / 10.0;
        self.0
            .into_iter()
            .zip(&earlier.0)
            .map(|((name, now), (_, then))| (name, each(now - then).into()))
            .collect()
    }
}
