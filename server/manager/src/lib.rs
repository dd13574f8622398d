//! The controller manager and the scheduler of a master: they run on the Raft leader only, fenced by an epoch.
//!
//! A leader with a quorum commits an `OpenEpoch` command, brings its view of the cluster up to that point, and stamps every
//! command with the epoch. The epoch ends with the leadership, or when another member opens one: from then on the state
//! refuses commands that carry it, also those that are still in flight.

mod bootstrap_controller;
mod claim_repair;
mod completion;
mod control_loop;
mod executor;
mod informer;
mod metrics;
mod options;
mod plan_execution;
mod runtime;
mod scheduler_options;
mod scheduling;

use std::time::Duration;

use futures::future::BoxFuture;
use informer::Informer;
use raft_state::{Command, Epoch, Outcome};
use tokio::sync::watch;

pub use metrics::{ManagerStatus, Metrics};
pub use options::Options;
pub use runtime::Runtime;
pub use scheduler_options::SchedulerOptions;
pub use server_controllers::NodeSettings;
pub use server_controllers::controllers::{selection, unknown_conditions};
pub use server_controllers::runner::QueueDepth;

/// How long opening an epoch may take. Then the leadership is checked again: it may have moved.
const OPEN_EPOCH_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause between two epochs, so that one that ends at once does not fill the log with `OpenEpoch` commands.
const EPOCH_PAUSE: Duration = Duration::from_millis(100);

/// Runs the manager until `stop` turns true: the control loop while this member leads, else an [`Informer`], so that the next
/// epoch starts with a current view.
#[inline(never)] // Boxed, to be compiled in this crate alone.
pub fn run(options: Options, mut stop: watch::Receiver<bool>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        loop {
            let mut status = options.store.status();
            // After a start the member replays its log: following those events would cost more than one snapshot later.
            tokio::select! {
                biased;
                caught_up = status.wait_for(|status| status.leads || status.ready) => if caught_up.is_err() { return },
                () = stopped(&mut stop) => return,
            }
            let mut informer = Informer::new(&options);
            tokio::select! {
                biased;
                led = status.wait_for(|status| status.leads) => if led.is_err() { return },
                () = stopped(&mut stop) => return,
                () = informer.run(&options) => unreachable!("an informer runs until it is dropped"),
            }
            let Some(epoch) = open_epoch(&options).await else { continue };
            tracing::info!(epoch, "the manager's epoch began");
            options.metrics.epoch_begins(epoch);
            let mut status = options.store.status();
            tokio::select! {
                biased;
                reason = control_loop::run(&options, epoch, informer) => tracing::info!(epoch, reason, "the manager's epoch ended"),
                never = Box::pin(options.api.run_extension_controllers(Some(epoch))) => match never {},
                _ = status.wait_for(|status| !status.leads) => {
                    tracing::info!(epoch, reason = "this member no longer leads", "the manager's epoch ended");
                }
                () = stopped(&mut stop) => return options.metrics.epoch_ends(),
            }
            options.metrics.epoch_ends();
            tokio::select! {
                biased;
                () = options.runtime.sleep(EPOCH_PAUSE) => {}
                () = stopped(&mut stop) => return,
            }
        }
    })
}

/// Waits until `stop` is true; for ever when its sender is gone.
async fn stopped(stop: &mut watch::Receiver<bool>) {
    if stop.wait_for(|stop| *stop).await.is_err() {
        std::future::pending::<()>().await;
    }
}

async fn open_epoch(options: &Options) -> Option<Epoch> {
    let command = Command::OpenEpoch { holder: options.boot_id };
    match options.store.propose(vec![command], options.runtime.now() + OPEN_EPOCH_TIMEOUT).await {
        Ok(outcomes) => match outcomes.first() {
            Some(Outcome::EpochOpened { epoch, .. }) => Some(*epoch),
            other => {
                tracing::warn!(?other, "an epoch did not open");
                None
            }
        },
        Err(error) => {
            tracing::warn!(%error, "an epoch did not open");
            None
        }
    }
}
