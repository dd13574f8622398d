//! Tunnels: how a master outside the pod network reaches pods and kubelets (Konnectivity's job in
//! Kubernetes).

use std::io;

use api_http::Stream;
use raft_state::store::BoxFuture;

/// Opens connections through the agents of nodes.
pub trait Tunnel: Send + Sync {
    /// Connects from a node; `None` when that node has no tunnel, and the master dials by itself.
    fn open(
        &self,
        node: &str,
        host: &str,
        port: u16,
    ) -> BoxFuture<'static, io::Result<Option<Box<dyn Stream>>>>;
}
