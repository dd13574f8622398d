//! An external transport: the program listens for peers and authenticates them, in place of the
//! cluster's CA.
//!
//! Every connection that it admits may speak as any member, as in etcd. A Kubernetes master has no
//! external transport.

use std::io;

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

/// A connection to or from a peer.
pub trait PeerIo: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> PeerIo for S {}

/// Takes an authenticated connection from a peer.
pub type AdmitPeer = std::sync::Arc<dyn Fn(Box<dyn PeerIo>) + Send + Sync>;

/// Listens for peers, and secures connections to them. Its futures run on Raft's own thread.
pub trait ExternalTransport: Send + Sync {
    /// Accepts connections until the future is dropped.
    fn listen(&self, admit: AdmitPeer) -> BoxFuture<'static, ()>;

    /// Whether peer addresses are paths of Unix sockets, in place of `host:port`.
    fn uses_unix_sockets(&self) -> bool;

    /// Makes the handshake on a new connection to a peer address.
    fn secure(
        &self,
        stream: Box<dyn PeerIo>,
        address: &str,
    ) -> BoxFuture<'static, io::Result<Box<dyn PeerIo>>>;
}
