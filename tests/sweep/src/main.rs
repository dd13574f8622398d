//! `./x sweep`: the whole sweep, or a sample of it.

#![expect(clippy::print_stdout, reason = "a report for people")]

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use tests_sweep::{PARTS, Sample, memory};

/// Wrong, extreme and large values in every field, parameter and header of the API.
#[derive(Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Args {
    #[command(subcommand)]
    search: Option<Search>,
    /// The parts to run; all by default.
    #[arg(value_parser = PARTS)]
    parts: Vec<String>,
    /// Chooses the sample, and the verb of each case.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Runs one case in so many.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    one_in: u64,
    /// Runs the cases whose name has this text.
    #[arg(long, default_value = "")]
    only: String,
}

#[derive(Subcommand)]
enum Search {
    /// Searches for data and requests that kill a master under a memory limit. Needs root.
    Memory(memory::Options),
}

fn main() -> ExitCode {
    let Args { search, parts, seed, one_in, only } = Args::parse();
    if let Some(Search::Memory(options)) = search {
        let Err(error) = memory::run(&options) else { return ExitCode::SUCCESS };
        println!("memory: {error:#}");
        return ExitCode::FAILURE;
    }

    let (sample, mut is_clean) = (Sample { seed, one_in, only }, true);
    for part in
        PARTS.into_iter().filter(|part| parts.is_empty() || parts.iter().any(|asked| asked == part))
    {
        let report = tests_sweep::run(part, &sample);
        println!("{part}: {report}");
        is_clean &= report.is_clean();
    }
    if is_clean { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
