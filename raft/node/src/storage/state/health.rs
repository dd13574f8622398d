//! The health of the state's files: the one place to which damage is reported, whoever finds it.
//! The state in memory is sound meanwhile, and goes on. `repair/state_repair.rs` acts on a report.

use std::fmt::Display;
use std::sync::Arc;

use raft_state::object_history::Unreadable;
use tokio::sync::watch;

use crate::node::metrics::{Metrics, increment};

/// Clones share the condition.
#[derive(Clone, Default)]
pub(crate) struct StateHealth {
    condition: watch::Sender<Condition>,
    metrics: Arc<Metrics>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Condition {
    /// The first damage that was found in the present files.
    pub(crate) damage: Option<String>,
    /// Whether the files lack entries that memory has applied. Nothing is read from them then, no
    /// snapshot is made, and the log is kept.
    pub(crate) is_behind: bool,
    /// Whether a repair is under way, which needs the log too.
    pub(crate) is_repairing: bool,
    /// Whether damage will be acted on, so that it makes sense to wait. Not before Raft runs.
    pub(crate) has_repairer: bool,
    /// Counts how often files have been replaced that were damaged, or behind.
    pub(crate) generation: u64,
}

impl StateHealth {
    pub(crate) fn new(metrics: Arc<Metrics>) -> Self {
        Self { condition: watch::Sender::default(), metrics }
    }

    pub(crate) fn report(&self, what: impl Display) {
        self.condition.send_if_modified(|condition| {
            let is_first = condition.damage.is_none();
            if is_first {
                tracing::error!("this member's disk is damaged: {what}");
                increment(&self.metrics.state_damage_found);
                condition.damage = Some(what.to_string());
            }
            is_first
        });
    }

    /// Reports a failed operation if damage is its cause, and logs it otherwise.
    pub(crate) fn failed(&self, operation: &str, error: &raft_log::Error) {
        if error.is_damage() {
            self.report(format_args!("{operation}: {error}"));
        } else {
            tracing::warn!("{operation}: {error}");
        }
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Condition> {
        self.condition.subscribe()
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.condition.borrow().damage.is_some()
    }

    pub(crate) fn is_behind(&self) -> bool {
        self.condition.borrow().is_behind
    }

    /// Whether the entries that are in the log now must stay.
    pub(crate) fn needs_log(&self) -> bool {
        let condition = self.condition.borrow();
        condition.is_behind || condition.is_repairing
    }

    /// The generation of the files, if they may be read. A read counts only if it is the same
    /// before and after.
    pub(crate) fn readable_generation(&self) -> Result<u64, Unreadable> {
        let condition = self.condition.borrow();
        if condition.is_behind {
            return Err(Unreadable(
                "this master's disk is damaged, and not repaired yet".to_owned(),
            ));
        }
        Ok(condition.generation)
    }

    /// Returns when the present files were damaged or behind, and have been replaced.
    pub(crate) async fn next_repair(&self) {
        let mut condition = self.subscribe();
        let generation = condition.borrow().generation;
        // The sender lives in `self`.
        drop(condition.wait_for(|now| now.generation != generation).await);
    }

    pub(crate) fn set_has_repairer(&self) {
        self.condition.send_modify(|condition| condition.has_repairer = true);
    }

    pub(crate) fn set_repairing(&self, is_repairing: bool) {
        self.condition.send_modify(|condition| condition.is_repairing = is_repairing);
    }

    pub(super) fn set_behind(&self, is_behind: bool) {
        self.condition.send_modify(|condition| condition.is_behind = is_behind);
    }

    /// Sound files that have every applied entry have replaced the earlier ones.
    pub(crate) fn replaced(&self) {
        self.condition.send_modify(|condition| {
            let was_damaged = condition.damage.take().is_some();
            let was_behind = std::mem::take(&mut condition.is_behind);
            condition.generation += u64::from(was_damaged || was_behind);
        });
    }
}
