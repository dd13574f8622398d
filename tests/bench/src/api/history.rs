//! `./x bench history`: what the history of objects costs a write and the disk.
//!
//! `./x bench figures shapes` times its reads.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use http::Method;
use serde_json::{Value, json};
use tests_e2e::{Client, Cluster};

use super::load::{load, wait_for};
use crate::usage;

pub(crate) const HISTORY: &str = "/trireme/v1/history";
/// Objects in each namespace.
pub(crate) const OBJECTS: usize = 100;
/// Enough to keep a master busy.
const WORKERS: usize = 64;
/// The masters with history and without take so many turns at the same writes: the machine's speed
/// changes by the second.
const TURNS: usize = 20;

/// Options.
#[derive(clap::Args)]
pub struct Args {
    /// Updates whose cost is measured, with history and without.
    #[arg(long, default_value_t = 100_000)]
    writes: usize,
    /// Namespaces of a hundred objects each.
    #[arg(long, default_value_t = 100)]
    namespaces: usize,
}

/// One master, with ConfigMaps of about a kilobyte as stored.
pub(crate) struct Bench {
    cluster: Cluster,
    pub(crate) client: Client,
    pid: i32,
    namespaces: usize,
}

pub(crate) fn maps(namespace: usize) -> String {
    format!("/api/v1/namespaces/n{namespace}/configmaps")
}

fn config_map(object: usize, version: usize) -> Value {
    let settings: Vec<String> =
        (0..24).map(|line| format!("setting-{line} = {}", (object + line) * 7919)).collect();
    json!({"metadata": {"name": format!("c{object}")}, "data": {"settings": settings.join("\n"), "version": version.to_string()}})
}

impl Bench {
    pub(crate) async fn start(keep: &str, namespaces: usize) -> Result<Self> {
        let cluster = Cluster::with_variables(
            1,
            0,
            &[("TRIREME_HISTORY_KEEP", keep), ("TRIREME_HISTORY_BYTES", "1000000000000")],
        )?;
        let (client, pid) = (cluster.client(0).await?, cluster.pid("m1")?);
        if keep != "0s" {
            wait_for(&client, HISTORY, |_| true).await?;
        }
        for namespace in 0..namespaces {
            client
                .post("/api/v1/namespaces", &json!({"metadata": {"name": format!("n{namespace}")}}))
                .await?
                .ok()?;
        }
        Ok(Self { cluster, client, pid, namespaces })
    }

    /// Writes the versions `first..first + count`, round the objects. The first round creates them.
    pub(crate) async fn write(&self, first: usize, count: usize) -> Result<Value> {
        let namespaces = self.namespaces;
        let request = move |client: Client, number: usize| async move {
            let version = first + number;
            let (path, object) = (maps(version % namespaces), version / namespaces % OBJECTS);
            let body = config_map(object, version);
            if version < namespaces * OBJECTS {
                return client.post(&path, &body).await?.ok();
            }
            client
                .send(
                    Method::PUT,
                    &format!("{path}/c{object}"),
                    "application/json",
                    body.to_string(),
                )
                .await?
                .ok()
        };
        load(std::slice::from_ref(&self.client), &[self.pid], WORKERS, count, request).await
    }

    fn cpu(&self) -> Result<Duration> {
        Ok(usage::of(&[self.pid])?.cpu)
    }

    /// Stops the master, which flushes its state, and returns the state's directory.
    pub(crate) fn stop(&self) -> Result<PathBuf> {
        self.cluster.local(&["stop", "m1"])?;
        Ok(self.cluster.dir().join("m1/data/state"))
    }

    /// Starts the stopped master again.
    pub(crate) async fn resume(&mut self) -> Result<()> {
        self.cluster.start("m1")?;
        (self.client, self.pid) = (self.cluster.client(0).await?, self.cluster.pid("m1")?);
        wait_for(&self.client, HISTORY, |_| true).await
    }
}

/// The size of the tables under a directory.
fn table_bytes(path: &Path) -> Result<u64> {
    if !path.is_dir() {
        return Ok(if path.extension().is_some_and(|end| end == "sst") {
            path.metadata()?.len()
        } else {
            0
        });
    }
    std::fs::read_dir(path)?.map(|entry| table_bytes(&entry?.path())).sum()
}

/// Processor time for each of the same writes, without history and with it. What a master does
/// between its turns counts too.
async fn compare(pair: &[Bench; 2], first: usize, count: usize) -> Result<Value> {
    let before = [pair[0].cpu()?, pair[1].cpu()?];
    for turn in 0..TURNS {
        let (from, to) = (count * turn / TURNS, count * (turn + 1) / TURNS);
        for bench in [&pair[turn % 2], &pair[1 - turn % 2]] {
            bench.write(first + from, to - from).await?;
        }
    }
    let used = [pair[0].cpu()?.saturating_sub(before[0]), pair[1].cpu()?.saturating_sub(before[1])];
    let [without, with] = used.map(|cpu| cpu.as_micros() / count as u128);
    let more_percent = (used[1].div_duration_f64(used[0]) * 1000.0 - 1000.0).round() / 10.0;
    Ok(json!({"cpu_us_without": without, "cpu_us_with": with, "more_percent": more_percent}))
}

async fn writes(args: &Args) -> Result<Value> {
    let pair =
        [Bench::start("0s", args.namespaces).await?, Bench::start("7d", args.namespaces).await?];
    let objects = args.namespaces * OBJECTS;
    let (create, update) =
        (compare(&pair, 0, objects).await?, compare(&pair, objects, args.writes).await?);
    let object_bytes = pair[1].client.get(&format!("{}/c7", maps(0))).await?.body.len();
    let each = table_bytes(&pair[1].stop()?)?.saturating_sub(table_bytes(&pair[0].stop()?)?)
        / args.writes as u64;
    Ok(
        json!({"create": create, "update": update, "object_bytes": object_bytes, "disk_bytes_per_version": each}),
    )
}

/// Measures, and prints the results.
///
/// # Errors
/// When a request fails.
pub async fn run(args: Args) -> Result<()> {
    ensure!(args.namespaces > 0 && args.writes > 0, "--namespaces and --writes must be positive");
    println!("{}", writes(&args).await?);
    Ok(())
}
