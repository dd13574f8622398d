//! `./x bench crash`: all masters are killed at once, again and again.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::json;
use tests_e2e::Cluster;
use tokio::sync::watch;

use crate::failover::wait_for;
use crate::write_log::{WriteLog, summary_ms};

/// Options.
#[derive(clap::Args)]
pub struct Args {
    /// How many times all masters are killed at once.
    #[arg(long, default_value_t = 200)]
    crashes: usize,
    /// Writers on each master.
    #[arg(long, default_value_t = 4)]
    writers: usize,
    /// Also fail unless every restart serves within 3 s.
    #[arg(long)]
    check: bool,
}

/// Runs the benchmark and prints its table.
///
/// # Errors
/// When a restart does not serve, a write is lost or applied twice, or with `--check` when a target
/// is missed.
pub async fn run(args: Args) -> Result<()> {
    let cluster = Cluster::up(3, 0)?;
    let writes = WriteLog::default();
    let mut restarts = Vec::new();
    for number in 1..=args.crashes {
        let restart = crash(&cluster, &writes, args.writers, number)
            .await
            .with_context(|| format!("crash {number}"))?;
        println!("crash {number:>3}: serves again after {:>4} ms", restart.as_millis());
        restarts.push(restart);
        if number % 20 == 0 || number == args.crashes {
            let comparison = writes.compare(&cluster.client(number % 3).await?).await?;
            anyhow::ensure!(
                comparison.lost == 0 && comparison.duplicated == 0,
                "after crash {number}: {comparison:?}"
            );
        }
    }
    let mut comparisons = Vec::new();
    for index in 0..3 {
        comparisons.push(writes.compare(&cluster.client(index).await?).await?);
    }
    let (lost, duplicated) =
        comparisons.iter().fold((0, 0), |(l, d), c| (l.max(c.lost), d.max(c.duplicated)));
    let restart = summary_ms(restarts);
    println!(
        "{:#}",
        json!({
            "benchmark": "crash", "crashes": args.crashes, "writers": args.writers * 3, "serves_again_ms": restart,
            "acknowledged": comparisons[0].acknowledged, "lost": lost, "applied_twice": duplicated,
        })
    );
    anyhow::ensure!(
        lost == 0 && duplicated == 0,
        "{lost} writes were lost, and {duplicated} applied twice"
    );
    if args.check {
        let kept = restart["longest"].as_f64() <= Some(3000.0);
        anyhow::ensure!(kept, "a target of the crash benchmark is missed");
    }
    Ok(())
}

async fn crash(
    cluster: &Cluster,
    writes: &WriteLog,
    writers: usize,
    number: usize,
) -> Result<Duration> {
    let (stop, stopped) = watch::channel(false);
    let mut tasks = Vec::new();
    let begun = Instant::now();
    for master in 0..3 {
        let client = cluster.client(master).await?;
        for writer in 0..writers {
            let name = format!("c{number}-m{master}-w{writer}");
            tasks.push(tokio::spawn(writes.clone().write(
                client.clone(),
                master,
                name,
                stopped.clone(),
            )));
        }
    }
    wait_for(Duration::from_secs(120), || writes.next_acknowledged(begun, &[0, 1, 2]).is_some())
        .await?;
    let pause = StdRng::seed_from_u64(number as u64).random_range(0..300);
    tokio::time::sleep(Duration::from_millis(pause)).await;
    for name in ["m1", "m2", "m3"] {
        cluster.kill(name)?;
    }
    stop.send_replace(true);
    for task in tasks {
        task.await?;
    }
    let restarted = Instant::now();
    // All three at once, as after a power failure: a single master has no quorum.
    std::thread::scope(|scope| {
        let starts: Vec<_> = ["m1", "m2", "m3"]
            .map(|name| scope.spawn(move || cluster.start(name)))
            .into_iter()
            .collect();
        starts.into_iter().try_for_each(|start| start.join().expect("a start does not panic"))
    })?;
    Ok(restarted.elapsed())
}
