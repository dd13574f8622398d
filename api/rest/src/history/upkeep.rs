//! The upkeep of the history: the leader turns its settings into commands, so that every master keeps the same.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::BoxFuture;
use raft_state::object_history::{Change, HistoryReader};
use raft_state::{Command, HistoryCommand};

use super::table::{Table, key_prefix};
use crate::config::HistoryOptions;
use crate::{Api, Status};

/// The pause between two rounds: the history is that much older, and larger, than its bounds.
const ROUND_EVERY: Duration = Duration::from_secs(5);
/// How often a master looks whether the cluster has reached the level: history begins that late.
const POLL_EVERY: Duration = Duration::from_millis(20);
/// The pause grows up to this: a long wait is one for an upgrade.
const SLOW_POLL_EVERY: Duration = Duration::from_millis(500);

impl Api {
    /// Keeps the history within its settings, for as long as the future is polled. Every master runs it.
    #[inline(never)] // Boxed, to be compiled in this crate alone.
    pub fn keep_history(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut status = self.store.status();
            let mut pause = POLL_EVERY;
            loop {
                let next_round = Instant::now() + ROUND_EVERY;
                while !(self.config.all_keep_history)() && Instant::now() < next_round {
                    tokio::time::sleep(pause).await;
                    pause = (pause + pause / 8).min(SLOW_POLL_EVERY);
                }
                let leads = status.borrow().leads;
                if let Err(error) = self.tend_history(leads).await {
                    tracing::warn!("the upkeep of the history failed: {}", error.message);
                }
                if !(self.config.all_keep_history)() {
                    continue;
                }
                pause = POLL_EVERY;
                let elected = async { status.wait_for(|status| status.leads != leads).await.is_ok() };
                if tokio::time::timeout(ROUND_EVERY, elected).await == Ok(false) {
                    return;
                }
            }
        })
    }

    /// One round of [`Api::keep_history`]. Below feature level 7 each master bounds its own history.
    ///
    /// # Errors
    /// When the history cannot be read, or the command finds no quorum.
    pub async fn tend_history(&self, leads: bool) -> Result<(), Status> {
        let table = Table { api: self, live: self.store.snapshot(), deadline: Instant::now() + ROUND_EVERY };
        let (options, now_ms) = (self.config.history.clone(), self.now_us() / 1000);
        if !(self.config.all_keep_history)() {
            // A cluster that has gone back to a lower level still records changes, and has no command that drops them.
            let read = move |reader: &mut HistoryReader<'_>| match reader.is_whole() {
                true => last_expired(reader, &options, now_ms),
                false => Ok(None),
            };
            if let Some(change) = table.read_any(read).await? {
                self.store.expire_history(change.revision, change.time_ms);
            }
            return Ok(());
        }
        let command = table.read_any(move |reader| due(reader, leads.then_some(&options), now_ms)).await?;
        if let Some(command) = command.filter(|_| (self.config.all_keep_history)()) {
            let proposed = self.store.propose(vec![Command::History(command)], table.deadline).await;
            proposed.map_err(|error| Status::from_propose_error(&error))?;
        }
        Ok(())
    }
}

/// The command that is due. Only the leader has `options`.
fn due(
    reader: &mut HistoryReader<'_>,
    options: Option<&HistoryOptions>,
    now_ms: i64,
) -> Result<Option<HistoryCommand>, Status> {
    let coverage = reader.coverage();
    // After an older build all masters drop what this one lacks. Its rows say so only from the next log entry on.
    if coverage.is_on && !reader.is_whole() {
        return Ok(Some(HistoryCommand::Prune { through: reader.live().revision(), time_ms: now_ms }));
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
    let expired = last_expired(reader, options, now_ms)?;
    Ok(expired.map(|change| HistoryCommand::Prune { through: change.revision, time_ms: change.time_ms }))
}

fn last_expired(
    reader: &mut HistoryReader<'_>,
    options: &HistoryOptions,
    now_ms: i64,
) -> Result<Option<Change>, Status> {
    let oldest_ms = now_ms.saturating_sub(i64::try_from(options.keep.as_millis()).unwrap_or(i64::MAX));
    Ok(reader.last_expired(oldest_ms, options.budget_bytes)?)
}
