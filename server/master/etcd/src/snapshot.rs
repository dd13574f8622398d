//! The snapshot of the Maintenance service: a bbolt file, as `etcdctl snapshot save` and
//! `etcdutl snapshot restore` expect it.

use std::task::{Context, Poll, ready};
use std::time::Instant;

use api_memory::{MemoryStage, Reservation};
use api_proto::etcd::etcdserverpb as pb;
use bytes::{Bytes, BytesMut};
use raft_backup::etcd::Export;
use tokio::sync::mpsc;

use crate::grpc::{self, FrameStream};
use crate::status::Status;
use crate::{CLUSTER_VERSION, EtcdApi};

/// Chunks that are made before the client reads them: enough to keep a connection busy, with a
/// bounded memory.
const CHUNKS_AHEAD: usize = 2;
/// The memory reserved for those chunks: enough if each has a large value.
const AHEAD_BYTES: usize = 2 << 20;

impl EtcdApi {
    /// A snapshot of this member's state. As in etcd it needs no quorum, so that a last surviving
    /// member can be saved.
    pub(crate) async fn snapshot(&self, deadline: Instant) -> Result<Box<dyn FrameStream>, Status> {
        let room = self.account().reserve(MemoryStage::Data, AHEAD_BYTES, deadline).await?;
        let state = self.store.snapshot();
        let header = self.header(state.revision());
        let (chunks, receive) = mpsc::channel(CHUNKS_AHEAD);
        let version = self.settings.versions_snapshots.then_some(CLUSTER_VERSION);
        let keyring = self.member.snapshot_keyring();
        tokio::task::spawn_blocking(move || {
            export(Export::with(&state, keyring, version), &chunks);
        });
        Ok(Box::new(SnapshotStream { header: Some(header), receive, complete: false, _room: room }))
    }
}

/// A chunk of the file, and the number of bytes after it.
struct SnapshotChunk {
    blob: Bytes,
    remaining: u64,
}

/// Makes the file chunk by chunk, as fast as the client reads them. Runs on a blocking thread.
fn export(file: Export, chunks: &mpsc::Sender<SnapshotChunk>) {
    let mut remaining = file.bytes();
    for blob in file.filter(|chunk| !chunk.is_empty()) {
        remaining -= blob.len() as u64;
        if chunks.blocking_send(SnapshotChunk { blob, remaining }).is_err() {
            // The client is gone.
            return;
        }
    }
}

struct SnapshotStream {
    /// The header, for the first message.
    header: Option<pb::ResponseHeader>,
    receive: mpsc::Receiver<SnapshotChunk>,
    /// Whether the last chunk, which has the checksum, has been sent.
    complete: bool,
    _room: Reservation,
}

impl FrameStream for SnapshotStream {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, Status>>> {
        let Some(SnapshotChunk { blob, remaining }) = ready!(self.receive.poll_recv(cx)) else {
            if self.complete {
                return Poll::Ready(None);
            }
            // The client must not take an incomplete file for a complete one.
            return Poll::Ready(Some(Err(Status::internal("the snapshot was interrupted"))));
        };

        self.complete = remaining == 0;
        let message = pb::SnapshotResponse {
            header: self.header.take(),
            remaining_bytes: remaining,
            blob,
            version: CLUSTER_VERSION.to_owned(),
        };
        let mut out = BytesMut::new();
        grpc::append(&message, &mut out);
        Poll::Ready(Some(Ok(out.freeze())))
    }
}
