//! The options of the benchmark, and the table of its results.

use std::future::Future;
use std::path::PathBuf;

use anyhow::Result;

use super::client::Client;
use super::load::Sample;
use super::measured_store::{MeasuredStore, Members};
use super::streams;

/// Options.
///
/// Rows are of our own small client ([`super::client`]) unless they name etcd's tool.
#[derive(clap::Args)]
pub struct Args {
    /// Seconds that each load counts.
    #[arg(long, default_value_t = 3.0)]
    pub(super) seconds: f64,
    /// TLS with client certificates on both sides; without, plain text on both.
    #[arg(long)]
    pub(super) tls: bool,
    /// Leave etcd out.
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
    println!("{store:<8}{load:<36}{per_second:>10.0}{p50_ms:>9.2}{p99_ms:>9.2}{cpu_us:>9.1}{switches:>10.2}");
}

/// The rows of a table as they come.
pub(super) struct Table<'a> {
    pub(super) store: &'a MeasuredStore,
    pub(super) args: &'a Args,
    pub(super) rows: Vec<(String, Sample)>,
}

impl Table<'_> {
    pub(super) fn wants(&self, name: &str) -> bool {
        name.contains(&self.args.only)
    }

    pub(super) fn add(&mut self, name: String, sample: Sample) {
        print_row(self.store.name, &name, sample);
        self.rows.push((name, sample));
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
        let name = format!("{what}, {clients} on {connections}");
        if !self.wants(&name) {
            return Ok(());
        }
        let open = self.store.connect(members, connections).await?;
        let load = streams::load(clients, self.args.seconds);
        let sample = load.run(&open, &self.store.pids, op).await?;
        self.add(name, sample);
        Ok(())
    }
}
