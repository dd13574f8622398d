//! What a master gives its gRPC services.

use std::sync::Arc;

use raft_node::Node;
use trireme_backup::BackupSource;

use crate::grant_budget::GrantBudget;
use crate::join::JoinCredentials;

/// What the services need.
#[derive(Clone)]
pub struct Options {
    pub node: Arc<Node>,
    /// Whether keys below `/registry/` may be written: only where no Kubernetes API owns them.
    pub registry_is_free: bool,
    /// Makes backups.
    pub source: BackupSource,
    /// What joining masters get.
    pub credentials: Arc<JoinCredentials>,
    /// Shared by all calls that write keys.
    pub grant_budget: Arc<GrantBudget>,
}
