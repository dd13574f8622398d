//! The context that all tasks of a running member share.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use raft_state::store::StoreStatus;
use tokio::sync::watch;

use crate::config::NodeConfig;
use crate::election::leader::{LeaderContact, LeaderView};
use crate::environment::exit::Exit;
use crate::membership_check::gate::Gate;
use crate::node::metrics::Metrics;
use crate::peer::connections::Peers;
use crate::raft::Raft;
use crate::storage::state::applied::AppliedState;
use crate::storage::state::apply_backlog::ApplyBacklog;
use crate::storage::state::reader::StateReader;

/// Handles of a running member: its Raft core, its state, its peers, and who leads. Clones share
/// them.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) config: Arc<NodeConfig>,
    pub(crate) gate: Arc<Gate>,
    pub(crate) raft: Raft,
    pub(crate) peers: Arc<Peers>,
    pub(crate) reader: Arc<StateReader>,
    /// How far this member has applied the log.
    pub(crate) applied: watch::Receiver<AppliedState>,
    pub(crate) backlog: ApplyBacklog,
    pub(crate) leader: watch::Receiver<LeaderView>,
    pub(crate) leader_contact: Arc<LeaderContact>,
    pub(crate) status: watch::Receiver<StoreStatus>,
    /// Set once this member has found damage for which it must be rebuilt under a new id.
    pub(crate) is_damaged: Arc<AtomicBool>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) exit: Exit,
}

impl Context {
    pub(crate) fn id(&self) -> u64 {
        self.peers.headers.id
    }
}
