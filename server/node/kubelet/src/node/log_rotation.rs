//! Log rotation: keeps each log within `--container-log-max-size`.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;

use crate::context::Context;
use crate::host::clock::now_us;
use crate::logs;

/// Between two rounds: a container that only prints overshoots its log's size by some times, not hundreds.
const PERIOD: Duration = Duration::from_secs(2);

pub async fn run(context: Arc<Context>) {
    loop {
        tokio::time::sleep(PERIOD).await;
        if let Err(error) = rotate_logs(&context).await {
            tracing::warn!("cannot rotate a log: {error:#}");
        }
    }
}

async fn rotate_logs(context: &Context) -> Result<()> {
    let mut outcome = Ok(());
    for handle in context.pods.active() {
        for instance in handle.report().observed.instances.iter().filter(|instance| instance.alive()) {
            let log = context.dirs(&handle.pod()).log(&instance.name, instance.attempt);
            match log.metadata() {
                Ok(file) if file.len() < context.flags.container_log_max_size.value().unsigned_abs() => continue,
                Ok(_) => tokio::task::spawn_blocking(move || logs::rotate(&log, now_us())).await??,
                // An earlier rotation was interrupted.
                Err(_) => {}
            }
            outcome = context.runtime.reopen_log(&instance.id).await.and(outcome);
        }
    }
    outcome
}
