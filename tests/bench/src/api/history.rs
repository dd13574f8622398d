//! `./x bench history`: what the history of objects costs a write and the disk, and how fast a large one is read.

use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use http::Method;
use serde_json::{Value, json};
use tests_e2e::{Client, Cluster};

use super::load::{load, wait_for};
use crate::usage;

const HISTORY: &str = "/trireme/v1/history";
/// Objects in each namespace.
const OBJECTS: usize = 100;
/// Enough to keep a master busy.
const WORKERS: usize = 64;
/// Each read is timed so often, for other objects.
const READS: usize = 21;

/// Options.
#[derive(clap::Args)]
pub struct Args {
    /// Updates whose cost is measured, with history and without.
    #[arg(long, default_value_t = 100_000)]
    writes: usize,
    /// Versions in the history that is read. Ten million take a quarter of an hour, and about 10 GB of disk for a while.
    #[arg(long, default_value_t = 1_000_000)]
    versions: usize,
    /// Namespaces of a hundred objects each.
    #[arg(long, default_value_t = 100)]
    namespaces: usize,
}

/// One master, with ConfigMaps of about a kilobyte as stored.
struct Bench {
    cluster: Cluster,
    client: Client,
    pid: i32,
    namespaces: usize,
}

fn maps(namespace: usize) -> String {
    format!("/api/v1/namespaces/n{namespace}/configmaps")
}

fn config_map(object: usize, version: usize) -> Value {
    let settings: Vec<String> = (0..24).map(|line| format!("setting-{line} = {}", (object + line) * 7919)).collect();
    json!({"metadata": {"name": format!("c{object}")}, "data": {"settings": settings.join("\n"), "version": version.to_string()}})
}

impl Bench {
    async fn start(keep: &str, namespaces: usize) -> Result<Self> {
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
            client.post("/api/v1/namespaces", &json!({"metadata": {"name": format!("n{namespace}")}})).await?.ok()?;
        }
        Ok(Self { cluster, client, pid, namespaces })
    }

    /// Writes the versions `first..first + count`, round the objects. The first round creates them.
    async fn write(&self, first: usize, count: usize) -> Result<Value> {
        let namespaces = self.namespaces;
        let request = move |client: Client, number: usize| async move {
            let version = first + number;
            let (path, object) = (maps(version % namespaces), version / namespaces % OBJECTS);
            let body = config_map(object, version);
            if version < namespaces * OBJECTS {
                return client.post(&path, &body).await?.ok();
            }
            client.send(Method::PUT, &format!("{path}/c{object}"), "application/json", body.to_string()).await?.ok()
        };
        load(std::slice::from_ref(&self.client), &[self.pid], WORKERS, count, request).await
    }

    /// Milliseconds of reads that all find something.
    async fn time(&self, path: impl Fn(usize) -> String) -> Result<Value> {
        let mut times = Vec::new();
        for number in 0..READS {
            let (path, begun) = (path(number * 37 % self.namespaces), Instant::now());
            let reply = self.client.get(&path).await?;
            times.push((begun.elapsed().as_secs_f64() * 1e4).round() / 10.0);
            ensure!(reply.success()?["items"][0].is_object(), "{path} finds nothing");
        }
        times.sort_by(f64::total_cmp);
        Ok(json!({"p50_ms": times[READS / 2], "max_ms": times[READS - 1]}))
    }

    fn memory_mib(&self) -> Result<u64> {
        Ok(usage::of(&[self.pid])?.memory_bytes >> 20)
    }
}

/// The size of the tables under a directory.
fn table_bytes(path: &Path) -> Result<u64> {
    if !path.is_dir() {
        return Ok(if path.extension().is_some_and(|end| end == "sst") { path.metadata()?.len() } else { 0 });
    }
    std::fs::read_dir(path)?.map(|entry| table_bytes(&entry?.path())).sum()
}

/// Creates and updates, and the size of the state after them.
async fn writes(args: &Args, keep: &str) -> Result<(Value, u64)> {
    let (bench, objects) = (Bench::start(keep, args.namespaces).await?, args.namespaces * OBJECTS);
    let measured =
        json!({"create": bench.write(0, objects).await?, "update": bench.write(objects, args.writes).await?});
    // A master that stops flushes its state.
    bench.cluster.local(&["stop", "m1"])?;
    Ok((measured, table_bytes(&bench.cluster.dir().join("m1/data/state"))?))
}

/// Measures, and prints the results.
///
/// # Errors
/// When a request fails.
pub async fn run(args: Args) -> Result<()> {
    let objects = args.namespaces * OBJECTS;
    ensure!(objects > 0 && args.writes > 0 && args.versions >= 2 * objects, "--versions must be two for each object");
    let ((without, plain_bytes), (with, bytes)) = (writes(&args, "0s").await?, writes(&args, "7d").await?);
    let each = bytes.saturating_sub(plain_bytes) / args.writes as u64;
    println!("{}", json!({"without_history": without, "with_history": with, "disk_bytes_per_version": each}));

    let (bench, half) = (Bench::start("7d", args.namespaces).await?, args.versions / 2);
    bench.write(0, objects).await?;
    bench.write(objects, half - objects).await?;
    let (middle, memory_at_half) = (jiff::Timestamp::now(), bench.memory_mib()?);
    bench.write(half, args.versions - half).await?;
    let memory = bench.memory_mib()?;
    let object = |namespace| format!("{HISTORY}?resource=configmaps&namespace=n{namespace}&name=c7");
    let one = bench.client.get(&format!("{}/c7", maps(0))).await?;
    one.success().context("an object")?;
    let measured = json!({
        "versions": args.versions, "object_bytes": one.body.len(),
        "object_history": bench.time(object).await?,
        "object_history_with_versions": bench.time(|namespace| object(namespace) + "&objects=true").await?,
        "namespace_history": bench.time(|namespace| format!("{HISTORY}?namespace=n{namespace}&since={middle}")).await?,
        "namespace_at_a_past_time": bench.time(|namespace| format!("/trireme/at/{middle}{}", maps(namespace))).await?,
        "memory_mib": {"half": memory_at_half, "all": memory, "after_reads": bench.memory_mib()?},
    });
    println!("{measured}");
    Ok(())
}
