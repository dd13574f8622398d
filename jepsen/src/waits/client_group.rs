//! A group of clients that start and stop together: those of one probe, or of the Rust library.

use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::task::JoinSet;

use super::successes::Successes;
use crate::cluster::SERVING_LIMIT;

/// Its clients stop when it is dropped.
#[derive(Default)]
pub(super) struct ClientGroup {
    /// They end only with an error.
    pub(super) tasks: JoinSet<Result<()>>,
    pub(super) successes: Successes,
}

impl ClientGroup {
    /// Runs a probe, and returns once its clients have started.
    pub(super) async fn of_probe(mut command: Command) -> Result<Self> {
        let name = command.as_std().get_program().display().to_string();
        let spawned = command.stdout(Stdio::piped()).kill_on_drop(true).spawn();
        let mut child = spawned.with_context(|| format!("starting {name}"))?;
        let mut lines = BufReader::new(child.stdout.take().context("no output")?).lines();

        let mut group = Self::default();
        loop {
            let line = tokio::time::timeout(SERVING_LIMIT, lines.next_line()).await??;
            match line.with_context(|| format!("{name} has ended"))?.as_str() {
                "" => break,
                client => group.successes.record(client),
            }
        }

        let successes = group.successes.clone();
        group.tasks.spawn(async move {
            while let Some(client) = lines.next_line().await? {
                successes.record(&client);
            }
            bail!("{name}: {}", child.wait().await?)
        });
        Ok(group)
    }

    /// Waits until every client has had several successes after `since`.
    pub(super) async fn wait_for_successes(&mut self, since: Instant) -> Result<()> {
        tokio::select! {
            waited = self.successes.wait_for_all(since) => waited,
            Some(ended) = self.tasks.join_next() => {
                ended?.context("a client has failed")?;
                bail!("a client has ended")
            }
        }
    }

    /// Stops the clients once they have recovered from a fault, and returns their rows and waits.
    pub(super) async fn finish(mut self, fault: Instant) -> Result<Vec<(String, Duration)>> {
        self.wait_for_successes(fault).await.context("under the fault")?;
        Ok(self.successes.waits(fault))
    }
}
