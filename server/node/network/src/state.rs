//! What the tasks of a node's network share, and the one way in which its rules reach the kernel.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Instant;

use anyhow::Result;
use api_kinds::networking::cidr::Family;
use parking_lot::RwLock;
use server_rule_planner::{Dataplane, LocalNode, deletion_script, probe_script};
use tokio::sync::{Mutex, watch};

use crate::clock::now_us;
use crate::kernel::nft_monitor::{Changes, Monitor};
use crate::kernel::{conntrack, nft};
use crate::metrics;

pub struct State {
    pub node: LocalNode,
    pub dataplane: RwLock<Dataplane>,
    /// Whether all that the rules depend on is listed. It is set with each change of objects, under the dataplane's lock.
    pub is_listed: watch::Sender<bool>,
    /// Whether the kernel has taken every transaction, and no other program has changed the tables since.
    pub is_programmed: watch::Sender<bool>,
    /// Held during a transaction. The monitor is there from the first one on.
    transaction: Mutex<Option<Monitor>>,
    /// Whether other tables may have changed since `take_foreign_changes`.
    has_foreign_changes: AtomicBool,
    synced_us: AtomicI64,
}

impl State {
    pub fn new(node: LocalNode) -> Self {
        Self {
            dataplane: RwLock::new(Dataplane::new(node.clone())),
            node,
            is_listed: watch::Sender::new(false),
            is_programmed: watch::Sender::new(false),
            transaction: Mutex::new(None),
            has_foreign_changes: AtomicBool::new(true),
            synced_us: AtomicI64::new(0),
        }
    }

    /// Returns when the kernel has the rules for all that the dataplane knows.
    pub async fn commit(&self) -> Result<()> {
        let mut monitor = self.transaction.lock().await;
        self.notice(monitor.as_ref());
        let is_programmed = *self.is_programmed.borrow();
        if is_programmed {
            match self.transact(false, &mut monitor).await {
                // Its own transaction is announced too, and may be more than the socket holds.
                Ok(made) if self.changes(monitor.as_ref()).of_own_tables <= usize::from(made) => return Ok(()),
                Ok(_) => tracing::warn!("loading all rules again: another program has changed them"),
                Err(error) => tracing::warn!("loading all rules anew: {error:#}"),
            }
        }
        // Without a listener the kernel does not announce each element.
        *monitor = None;
        for family in [Family::V4, Family::V6].into_iter().filter(|family| !self.node.families().contains(family)) {
            // An earlier agent may have had the family. A kernel without it refuses.
            let _ = nft::apply(&deletion_script(family)).await;
        }
        self.transact(true, &mut monitor).await.map(drop)
    }

    /// Loads all rules, or their changes. Tells whether there were any.
    async fn transact(&self, all: bool, monitor: &mut Option<Monitor>) -> Result<bool> {
        let (begun, script, udp) = loop {
            self.is_listed.subscribe().wait_for(|is_listed| *is_listed).await?;
            let mut dataplane = self.dataplane.write();
            if *self.is_listed.borrow() {
                break (
                    Instant::now(),
                    if all { dataplane.reload() } else { dataplane.increment() },
                    dataplane.take_changed_udp(),
                );
            }
        };
        let result = nft::apply(&script).await;
        if result.is_ok() {
            self.synced_us.store(now_us(), Ordering::Relaxed);
        }
        if !script.is_empty() {
            for family in self.node.families() {
                metrics::count_sync(family, begun.elapsed(), all, result.is_err());
            }
        }
        if all {
            *monitor =
                Monitor::open().inspect_err(|error| tracing::warn!(%error, "changes of the rules go unnoticed")).ok();
            self.has_foreign_changes.store(true, Ordering::Relaxed);
        }
        self.is_programmed.send_replace(result.is_ok());
        if (all || !udp.is_empty())
            && let Err(error) = tokio::task::spawn_blocking(move || conntrack::delete_stale(&udp, all)).await?
        {
            tracing::warn!(%error, "UDP flows to former endpoints cannot be deleted");
        }
        result.map(|()| !script.is_empty())
    }

    fn changes(&self, monitor: Option<&Monitor>) -> Changes {
        let changes = monitor.map(Monitor::changes).unwrap_or_default();
        self.has_foreign_changes.fetch_or(changes.of_other_tables > 0 || changes.is_incomplete, Ordering::Relaxed);
        changes
    }

    /// Has the next commit load all rules when another program may have changed them.
    fn notice(&self, monitor: Option<&Monitor>) {
        let changes = self.changes(monitor);
        if changes.of_own_tables > 0 || changes.is_incomplete {
            tracing::warn!("loading all rules again: another program has changed them");
            self.is_programmed.send_replace(false);
        }
    }

    /// When the rules were last up to date.
    pub fn synced_us(&self) -> i64 {
        self.synced_us.load(Ordering::Relaxed)
    }

    /// Whether the kernel has the rules at this moment.
    pub fn is_healthy(&self) -> bool {
        if let Ok(monitor) = self.transaction.try_lock() {
            self.notice(monitor.as_ref());
        }
        *self.is_programmed.borrow()
    }

    /// Whether another program's tables may have changed since the last call.
    pub fn take_foreign_changes(&self) -> bool {
        self.has_foreign_changes.swap(false, Ordering::Relaxed)
    }

    /// Has the next commit load all rules when they are changed or gone. A table may go in the moment before the monitor opens.
    pub async fn check_tables(&self) {
        let script: String = self.node.families().into_iter().map(probe_script).collect();
        let monitor = self.transaction.lock().await;
        self.notice(monitor.as_ref());
        if nft::check(&script).await.is_err() {
            self.is_programmed.send_replace(false);
        }
    }
}
