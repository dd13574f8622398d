//! The options of the benchmark, and the table of its results.

use std::future::Future;
use std::num::NonZeroUsize;
use std::path::PathBuf;

use anyhow::Result;

use super::client::Client;
use super::load::Sample;
use super::measured_store::{MeasuredStore, Members};
use super::streams;

/// Options.
#[derive(clap::Args)]
pub struct Args {
    /// Seconds that each load counts.
    #[arg(long, default_value_t = 3.0)]
    pub(super) seconds: f64,
    /// How often the stores take turns at each load; the medians count.
    #[arg(long, default_value = "1")]
    pub(super) turns: NonZeroUsize,
    /// TLS with client certificates on both sides; without, plain text on both.
    #[arg(long)]
    pub(super) tls: bool,
    /// Do not mention the comparison with etcd.
    #[arg(long)]
    pub(super) alone: bool,
    /// Also measure this binary of an earlier release.
    #[arg(long, value_name = "FILE")]
    pub(super) release: Option<PathBuf>,
    /// Only loads whose names hold this.
    #[arg(long, default_value = "")]
    pub(super) only: String,
}

pub(super) const VALUE_BYTES: usize = 256;
/// Keys that are written and read.
pub(super) const KEYS: u64 = 10_000;

pub(super) fn print_row(store: &str, load: &str, sample: Sample) {
    let Sample { per_second, p50_ms, p99_ms, cpu_us, switches } = sample;
    println!(
        "{store:<8}{load:<36}{per_second:>10.0}{p50_ms:>9.2}{p99_ms:>9.2}{cpu_us:>9.1}{switches:>10.2}"
    );
}

/// The rows of a table as they come.
pub(super) struct Table<'a> {
    /// Trireme first.
    pub(super) stores: &'a [MeasuredStore],
    pub(super) args: &'a Args,
    /// For each load, the samples of each store, by turn.
    pub(super) rows: Vec<(String, Vec<Vec<Sample>>)>,
}

impl Table<'_> {
    /// Measures the stores in turns, so that a change in the machine's speed meets them all.
    pub(super) async fn add(
        &mut self,
        name: &str,
        measure: impl AsyncFn(&MeasuredStore) -> Result<Sample>,
    ) -> Result<()> {
        if !name.contains(&self.args.only) {
            return Ok(());
        }
        let mut samples = vec![Vec::new(); self.stores.len()];
        for _ in 0..self.args.turns.get() {
            for (store, own) in self.stores.iter().zip(&mut samples) {
                own.push(measure(store).await?);
            }
        }
        for (store, own) in self.stores.iter().zip(&samples) {
            print_row(store.name, name, Sample::median(own));
        }
        self.rows.push((name.to_owned(), samples));
        Ok(())
    }

    pub(super) async fn load<F, R>(
        &mut self,
        what: &str,
        members: Members,
        clients: usize,
        connections: usize,
        op: F,
    ) -> Result<()>
    where
        F: Fn(Client, u64) -> R + Clone + Send + 'static,
        R: Future<Output = Result<()>> + Send,
    {
        let load = streams::load(clients, self.args.seconds);
        let measure = async |store: &MeasuredStore| {
            load.run(&store.connect(members, connections).await?, &store.pids, op.clone()).await
        };
        self.add(&format!("{what}, {clients} on {connections}"), measure).await
    }

    /// Prints the medians of the turns' ratios of Trireme to each other store.
    pub(super) fn print_ratios(&self) {
        for (index, other) in self.stores.iter().enumerate().skip(1) {
            let title = format!("Trireme to {}", other.name);
            println!(
                "\n{title:<44}{:>10}{:>9}{:>9}{:>9}{:>10}",
                "per s", "p50", "p99", "CPU", "switches"
            );
            for (name, samples) in &self.rows {
                let ratios: Vec<_> =
                    samples[0].iter().zip(&samples[index]).map(|(a, b)| a.ratio_to(b)).collect();
                let Sample { per_second, p50_ms, p99_ms, cpu_us, switches } =
                    Sample::median(&ratios);
                println!(
                    "{name:<44}{per_second:>10.2}{p50_ms:>9.2}{p99_ms:>9.2}{cpu_us:>9.2}{switches:>10.2}"
                );
            }
        }
    }
}
