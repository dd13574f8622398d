//! What the tasks of a node's network share, and the one way in which its rules reach the kernel.

use anyhow::Result;
use parking_lot::RwLock;
use server_dataplane::{Dataplane, LocalNode, probe_script};
use tokio::sync::{Mutex, watch};

use crate::kernel::{conntrack, nft};

pub struct State {
    pub node: LocalNode,
    pub dataplane: RwLock<Dataplane>,
    /// Whether all that the rules depend on is listed. It is set with each change of objects, under the dataplane's lock.
    pub is_listed: watch::Sender<bool>,
    /// Whether the kernel has taken every transaction.
    pub is_programmed: watch::Sender<bool>,
    transaction: Mutex<()>,
}

impl State {
    pub fn new(node: LocalNode) -> Self {
        Self {
            dataplane: RwLock::new(Dataplane::new(node.clone())),
            node,
            is_listed: watch::Sender::new(false),
            is_programmed: watch::Sender::new(false),
            transaction: Mutex::new(()),
        }
    }

    /// Returns when the kernel has the rules for all that the dataplane knows.
    pub async fn commit(&self) -> Result<()> {
        let _transaction = self.transaction.lock().await;
        let is_programmed = *self.is_programmed.borrow();
        if is_programmed {
            let Err(error) = self.transact(Dataplane::increment).await else { return Ok(()) };
            tracing::warn!("loading all rules anew: {error:#}");
        }
        self.transact(Dataplane::reload).await
    }

    async fn transact(&self, script_of: fn(&mut Dataplane) -> String) -> Result<()> {
        let (script, udp) = loop {
            self.is_listed.subscribe().wait_for(|is_listed| *is_listed).await?;
            let mut dataplane = self.dataplane.write();
            if *self.is_listed.borrow() {
                break (script_of(&mut dataplane), dataplane.take_changed_udp());
            }
        };
        let result = nft::apply(&script).await;
        self.is_programmed.send_replace(result.is_ok());
        if !udp.is_empty() {
            let node = self.node.address;
            if let Err(error) = tokio::task::spawn_blocking(move || conntrack::delete_stale(&udp, node)).await? {
                tracing::warn!(%error, "UDP flows to former endpoints cannot be deleted");
            }
        }
        result
    }

    /// Has the next commit load all rules when a table is gone, as after a firewall's `flush ruleset`.
    pub async fn check_tables(&self) {
        let script: String = self.node.families().into_iter().map(probe_script).collect();
        let _transaction = self.transaction.lock().await;
        if nft::check(&script).await.is_err() {
            self.is_programmed.send_replace(false);
        }
    }
}
