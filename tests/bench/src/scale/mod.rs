//! `./x bench scale`: how large the store may be. Three members without Kubernetes' API, on
//! loopback in plain text with fsync on; clients on the same machine.

mod keys;
mod leases;
mod open_loop;
mod setup;
mod watches;

use std::time::Duration;

use anyhow::Result;

pub use setup::Args;

/// Runs the parts and prints their results.
///
/// # Errors
/// When a server does not start, answers with an error, or a watcher misses an event.
pub async fn run(args: Args) -> Result<()> {
    if args.cluster {
        return crate::cluster::scale::run(
            args.of(1500, 2).try_into()?,
            Duration::from_secs(args.of(30, 1)),
        )
        .await;
    }
    println!(
        "three members on loopback, fsync on, plain text; clients on the same machine; latencies in ms"
    );
    if args.wants("keys") {
        keys::run(&args).await?;
    }
    if args.wants("watches") {
        watches::run(&args).await?;
    }
    if args.wants("leases") {
        leases::run(&args).await?;
    }
    Ok(())
}
