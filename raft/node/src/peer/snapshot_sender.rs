//! The leader's side of sending a snapshot: what the watchdog, the log and the state's health learn
//! of a transfer.

use std::sync::Arc;

use openraft::alias::SnapshotOf;
use openraft::raft::SnapshotResponse;
use raft_state::Keyring;

use crate::election::timeouts::CALL_TIMEOUT;
use crate::environment::state_storage::StateStorage;
use crate::peer::connections::{Client, Peers};
use crate::peer::snapshot_transfer::{self, TransferError};
use crate::raft::types::{TypeConfig, Vote};
use crate::storage::log::retention::LogRetention;
use crate::storage::state::checkpoint::Checkpoint;
use crate::storage::state::health::StateHealth;

#[derive(Clone)]
pub(crate) struct SnapshotSender {
    pub(crate) peers: Arc<Peers>,
    pub(crate) retention: LogRetention,
    pub(crate) health: StateHealth,
    pub(crate) storage: Arc<dyn StateStorage>,
    pub(crate) keyring: Arc<dyn Keyring>,
}

impl SnapshotSender {
    /// Returns the peer's answer, or `None` if the transfer has failed.
    pub(crate) async fn send(
        &self,
        peer: u64,
        client: Client,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, Checkpoint>,
    ) -> Option<SnapshotResponse<TypeConfig>> {
        tokio::select! {
            biased;
            // The snapshot may share the damage, which must not count against the repaired files.
            () = self.health.next_repair() => None,
            answer = self.transfer(peer, client, vote, snapshot) => answer,
        }
    }

    async fn transfer(
        &self,
        peer: u64,
        client: Client,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, Checkpoint>,
    ) -> Option<SnapshotResponse<TypeConfig>> {
        let Peers { followers, headers, .. } = &*self.peers;
        // openraft also keeps offering a snapshot to a member that is gone, so a transfer counts as
        // under way only after an answer. A member that has just returned, or has a new leader, may
        // answer the offer before any heartbeat.
        let is_alive = followers.get(peer).has_answered_within(CALL_TIMEOUT);
        let mut under_way = is_alive.then(|| followers.snapshots.clone());
        let on_answer = || under_way = Some(followers.snapshots.clone());

        let checkpoint = snapshot.snapshot.clone();
        let retained =
            self.retention.keep_after(snapshot.meta.last_log_id.map_or(0, |last| last.index));
        let header = headers.to(peer);
        let sent =
            snapshot_transfer::send(client, header, headers, vote, snapshot, on_answer).await;
        match &sent {
            Ok(_) => {
                let peers = self.peers.clone();
                let last_stored = move || peers.stored_logs.stored(peer).entries.saturating_sub(1);
                tokio::spawn(retained.follow(last_stored));
            }
            Err(error) => self.check(error, &checkpoint).await,
        }
        drop(under_way);
        sent.ok()
    }

    /// Logs why a transfer failed, and reports damage of the checkpoint: it may be on this disk.
    async fn check(&self, error: &TransferError, checkpoint: &Checkpoint) {
        match error {
            TransferError::Unreadable(error) => {
                self.health.report(format!("its snapshot cannot be read: {error}"))
            }
            TransferError::Damaged(status) => {
                tracing::error!("a peer refuses this member's snapshot: {}", status.message());
                // The checksums may have been misread.
                checkpoint.set_files(None);
                let verified =
                    checkpoint.verify_checkpoint(self.storage.clone(), self.keyring.clone());
                match verified.await {
                    Ok(_) => {
                        tracing::warn!("the snapshot is sound here: it was damaged on its way")
                    }
                    Err(error) => self.health.report(format!("its snapshot is damaged: {error}")),
                }
            }
            TransferError::NotStarted(status) => {
                tracing::trace!("a peer takes no snapshot: {status}")
            }
            TransferError::Peer(status) => tracing::warn!("sending a snapshot failed: {status}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::sync::atomic::{AtomicBool, Ordering};

    use hyper::server::conn::http2;
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use raft_log::StateStore;
    use tests_solo::TestKeyring;
    use tokio::sync::{Notify, watch};
    use tokio::task::JoinHandle;
    use tonic::Status;
    use tonic::body::Body;

    use super::*;
    use crate::config::PeerTls;
    use crate::peer::address_book::AddressBook;
    use crate::peer::headers::MessageHeaders;
    use crate::peer::transport::channel::PeerChannel;
    use crate::peer::transport::tls_channel::{TlsChannel, handshake};
    use crate::raft::types::SnapshotMeta;

    /// A peer that takes snapshots, and then is slow: it never answers the real offer.
    async fn slow_peer(offered: Arc<Notify>) -> Client {
        let has_answered = Arc::new(AtomicBool::new(false));
        let answer = hyper::service::service_fn(move |_| {
            let (has_answered, offered) = (has_answered.clone(), offered.clone());
            async move {
                if has_answered.swap(true, Ordering::SeqCst) {
                    offered.notify_one();
                    std::future::pending::<()>().await;
                }
                Ok::<_, Infallible>(Status::invalid_argument("an empty offer").into_http::<Body>())
            }
        });
        let (near, far) = tokio::io::duplex(1 << 16);
        let server = http2::Builder::new(TokioExecutor::new());
        tokio::spawn(server.serve_connection(TokioIo::new(far), answer));
        let connection = handshake(near).await.expect("a connection");
        let connect = move || futures::FutureExt::boxed(std::future::ready(Ok(connection.clone())));
        Client::new(PeerChannel::Tls(TlsChannel::new(connect)))
    }

    /// Begins a transfer to a slow peer that has answered no heartbeat, and waits for its offer.
    async fn begin(directory: &std::path::Path) -> (SnapshotSender, JoinHandle<bool>) {
        let keyring = Arc::new(TestKeyring);
        let (store, ..) =
            StateStore::open(&directory.join("state"), keyring.clone()).expect("a state");
        let tls = watch::Sender::new(PeerTls::default()).subscribe();
        let headers = MessageHeaders::default();
        let peers = Peers::new(headers, &tls, Arc::default(), AddressBook::default(), None, None);
        let sender = SnapshotSender {
            peers: Arc::new(peers),
            retention: LogRetention::default(),
            health: StateHealth::default(),
            storage: Arc::new(store),
            keyring: keyring.clone(),
        };

        let path = directory.join("snapshot");
        sender.storage.checkpoint(&path).expect("a checkpoint");
        let checkpoint = Checkpoint::incoming(path).checked(sender.storage.clone(), keyring).await;
        let snapshot = SnapshotOf::<TypeConfig, _> {
            meta: SnapshotMeta::default(),
            snapshot: checkpoint.expect("a sound checkpoint"),
        };
        let offered = Arc::new(Notify::new());
        let (client, own) = (slow_peer(offered.clone()).await, sender.clone());
        let vote = Vote::new_committed(1, 1);
        let sent = tokio::spawn(async move { own.send(2, client, vote, snapshot).await.is_some() });
        offered.notified().await;
        (sender, sent)
    }

    /// Otherwise a damaged leader would not hand over, and a sound one would seem stalled.
    #[tokio::test]
    async fn a_transfer_is_under_way_before_the_peer_has_answered_a_heartbeat() {
        let directory = tempfile::tempdir().expect("a directory");
        let (sender, sent) = begin(directory.path()).await;
        assert!(sender.peers.followers.is_sending_snapshot());
        sent.abort();
        assert!(sent.await.is_err());
        assert!(!sender.peers.followers.is_sending_snapshot());
    }

    #[tokio::test]
    async fn a_repair_ends_the_transfer_of_the_earlier_files() {
        let directory = tempfile::tempdir().expect("a directory");
        let (sender, sent) = begin(directory.path()).await;
        sender.health.report("a flipped bit");
        tokio::task::yield_now().await;
        assert!(!sent.is_finished(), "the snapshot may be sound, and there is no other yet");

        sender.health.replaced();
        let ended = tokio::time::timeout(CALL_TIMEOUT, sent).await;
        assert!(!ended.expect("the end of the transfer").expect("a task"));
        assert!(!sender.health.is_damaged());
    }
}
