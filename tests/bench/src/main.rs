//! The benchmarks: Trireme beside kube-apiserver and etcd, in one run.
#![allow(clippy::print_stdout, reason = "a benchmark's result is what it prints")]

mod api;
mod cluster;
mod crash;
mod failover;
mod library_driver;
mod peers;
mod programs;
mod rolling;
mod scale;
mod store;
mod training;
mod usage;
mod write_log;

use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(name = "bench", about = "Trireme's benchmarks")]
struct Cli {
    #[command(subcommand)]
    benchmark: Benchmark,
}

#[derive(Subcommand)]
enum Benchmark {
    /// SIGKILL leaders under load: time to the next acknowledged write, failed, lost and duplicated
    /// writes.
    Failover(failover::Args),
    /// SIGKILL all masters at once under load: no acknowledged write is lost, every restart serves
    /// soon.
    Crash(crash::Args),
    /// Roll a Deployment while leaders are killed: surge and unavailability are within bounds at
    /// every revision.
    Rolling(rolling::Args),
    /// Start, memory, the stages of a create and time to bound, compared with kube-apiserver on
    /// etcd.
    Api(api::Args),
    /// The instructions of each stage of a create, counted by callgrind and held to the recorded
    /// ones.
    Instructions(api::instructions::Args),
    /// What the history of objects costs a write and the disk.
    History(api::history::Args),
    /// Runs the Rust library's rows for `./x bench figures shapes`.
    #[command(hide = true)]
    LibraryDriver,
    /// Does nothing: a release needs no linker script.
    #[command(hide = true)]
    CodeOrder {
        #[arg(allow_hyphen_values = true)]
        ignored: Vec<String>,
    },
    /// Put a little of each load on a binary that records a profile.
    Train,
    /// 50,000 pods onto 5,000 nodes: plain, spread and with affinity; compared with kube-scheduler.
    Schedule(cluster::schedule::Args),
    /// A million keys, 100,000 watches, 100,000 leases: how large the store may be.
    Scale(scale::Args),
}

fn main() -> anyhow::Result<()> {
    // A thousand clients overflow the threads' own queues. At tokio's interval, those in the shared
    // one would wait ten times as long as the others, and their time would be taken for the
    // server's.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .global_queue_interval(4)
        .enable_all()
        .build()?;
    runtime.block_on(run(Cli::parse().benchmark))
}

async fn run(benchmark: Benchmark) -> anyhow::Result<()> {
    match benchmark {
        Benchmark::Failover(args) => failover::run(args).await,
        Benchmark::Crash(args) => crash::run(args).await,
        Benchmark::Rolling(args) => rolling::run(args).await,
        Benchmark::Instructions(args) => api::instructions::run(args).await,
        Benchmark::History(args) => api::history::run(args).await,
        Benchmark::LibraryDriver => library_driver::run().await,
        Benchmark::CodeOrder { .. } => {
            println!("code-order has nothing to do: releases are linked without a linker script");
            Ok(())
        }
        Benchmark::Api(args) => api::run(args).await,
        Benchmark::Schedule(args) => cluster::schedule::run(args).await,
        Benchmark::Scale(args) => scale::run(args).await,
        Benchmark::Train => training::train().await,
    }
}
