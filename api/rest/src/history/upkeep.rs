//! The upkeep of the history: the leader turns its settings into commands, so that every master
//! keeps the same changes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::BoxFuture;
use raft_state::HistoryCommand;
use raft_state::object_history::{HistoryReader, Operation, Scope};

use super::budget;
use super::table::{Table, key_prefix};
use crate::config::HistoryOptions;
use crate::{Api, Status};

/// The pause between two rounds. The history can exceed its bounds by what comes in meanwhile.
const ROUND_EVERY: Duration = Duration::from_secs(5);
/// A larger value of a gauge cannot be encoded.
const GAUGE_MAX: u64 = i64::MAX.unsigned_abs();

impl Api {
    /// Keeps the history within its settings, for as long as the future is polled. Every master
    /// runs it.
    #[inline(never)] // Boxed, to be compiled in this crate alone.
    pub fn keep_history(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut status = self.store.status();
            let mut freed_bytes = 0;
            loop {
                let leads = status.borrow().leads;
                if let Err(error) = self.history_round(leads, &mut freed_bytes).await {
                    tracing::warn!("history maintenance failed: {}", error.message);
                }

                // Wait for the next round. A change of this master's role begins it at once.
                let role_changed =
                    async { status.wait_for(|status| status.leads != leads).await.is_ok() };
                if tokio::time::timeout(ROUND_EVERY, role_changed).await == Ok(false) {
                    return;
                }
            }
        })
    }

    /// One round of [`Api::keep_history`].
    ///
    /// # Errors
    /// When the history cannot be read, or the command finds no quorum.
    pub async fn tend_history(&self, leads: bool) -> Result<(), Status> {
        self.history_round(leads, &mut 0).await
    }

    /// `freed_bytes` is how much of all that was ever recorded was gone when this master last
    /// measured the history.
    async fn history_round(&self, leads: bool, freed_bytes: &mut u64) -> Result<(), Status> {
        let table = Table {
            api: self,
            live: self.store.snapshot(),
            deadline: Instant::now() + ROUND_EVERY,
        };
        let options = self.config.history.clone();
        let now_ms = self.now_us() / 1000;

        let command =
            table.read_any(move |reader| due(reader, leads.then_some(&options), now_ms)).await?;
        if let Some(command) = command {
            table.propose(vec![command]).await?;
        }

        let budget = self.config.history.budget_bytes;
        let (size, written) = self.measure_history(*freed_bytes).await?;
        if leads && size > budget {
            *freed_bytes = written.saturating_sub(budget::shrink(self, budget, written).await?);
            self.measure_history(*freed_bytes).await?;
        }
        Ok(())
    }

    /// Sets the metrics. Returns an upper bound of the history's size, and the size of all that was
    /// ever recorded.
    async fn measure_history(&self, freed_bytes: u64) -> Result<(u64, u64), Status> {
        let metrics = self.metrics.clone();
        let budget = self.config.history.budget_bytes;
        let now_ms = self.now_us() / 1000;
        let measure = move |reader: &mut HistoryReader<'_>| {
            let written = reader.progress().bytes;
            let mut first =
                if reader.is_whole() { reader.next_change(Scope::Cluster, 0)? } else { None };
            while let Some(marker) = first.take_if(|change| change.operation == Operation::Purged) {
                first = reader.next_change(Scope::Cluster, marker.revision)?;
            }
            let size = first
                .map_or(0, |first| written.saturating_sub(first.bytes_before.max(freed_bytes)));

            let age_ms = reader
                .coverage()
                .floor_time_ms
                .map_or(0, |floor_ms| now_ms.saturating_sub(floor_ms));
            metrics.history.size_bytes.set(size.min(budget));
            let shown_budget = if reader.coverage().is_on { budget.min(GAUGE_MAX) } else { 0 };
            metrics.history.budget_bytes.set(shown_budget);
            metrics.history.age_seconds.set(u64::try_from(age_ms / 1000).unwrap_or(0));
            Ok((size, written))
        };
        Table::local(self).read_any(measure).await
    }
}

/// The command that is due. Only the leader has `options`.
fn due(
    reader: &mut HistoryReader<'_>,
    options: Option<&HistoryOptions>,
    now_ms: i64,
) -> Result<Option<HistoryCommand>, Status> {
    let coverage = reader.coverage();
    // This master's stored history has a gap, so all masters drop the changes that it lacks. Its
    // rows record the gap only from the next log entry on.
    if coverage.is_on && !reader.is_whole() {
        return Ok(Some(HistoryCommand::Prune {
            through: reader.live().revision(),
            time_ms: now_ms,
        }));
    }
    if coverage.has_gap {
        let time_ms = coverage.floor_time_ms.unwrap_or(now_ms);
        return Ok(Some(HistoryCommand::Prune { through: coverage.floor, time_ms }));
    }

    let Some(options) = options else { return Ok(None) };
    if !options.is_on() {
        return Ok(coverage.is_on.then_some(HistoryCommand::Stop));
    }
    let prefix = |name: &String| {
        let (plural, group) = name.split_once('.').unwrap_or((name, ""));
        Bytes::from(key_prefix(group, plural))
    };
    let excluded: Vec<Bytes> = options.excluded.iter().map(prefix).collect();
    if !coverage.is_on || coverage.excluded != excluded {
        return Ok(Some(HistoryCommand::Keep { time_ms: now_ms, excluded }));
    }

    let keep_ms = i64::try_from(options.keep.as_millis()).unwrap_or(i64::MAX);
    let expired = reader.last_expired(now_ms.saturating_sub(keep_ms))?;
    Ok(expired
        .map(|change| HistoryCommand::Prune { through: change.revision, time_ms: change.time_ms }))
}
