//! State transfer: a member whose state is damaged fetches a checkpoint from any other. Unlike a
//! snapshot transfer, it needs no leader and does not pass through Raft.

use std::io;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::TryFutureExt;
use futures::stream::BoxStream;
use raft_proto::peer as pb;
use raft_state::Keyring;
use tokio::sync::{mpsc, watch};
use tokio::time::{interval, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Status, Streaming};

use crate::environment::simulation::run_blocking;
use crate::peer::connections::{Peers, client_of};
use crate::peer::convert;
use crate::peer::headers::MessageHeaders;
use crate::peer::snapshot_transfer::{
    CHUNKS_AHEAD, cached_list, check_file_names, make_empty, read_files, store_chunk,
    verify_and_move,
};
use crate::raft::types::SnapshotMeta;
use crate::storage::state::applied::AppliedState;
use crate::storage::state::applier::StateFiles;
use crate::storage::state::checkpoint::Checkpoint;

/// The sender says this often that it is still preparing: checking a large state takes minutes.
const WAIT_EVERY: Duration = Duration::from_secs(1);
/// A sender that is silent for this long is given up. A chunk takes that long at 0.8 Mbit/s.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// The state that a member asks for.
#[derive(Clone, Copy)]
pub(crate) struct Wanted {
    /// It must have applied this many entries.
    pub(crate) entries_min: u64,
    /// Whether it may lack old versions or history.
    pub(crate) accepts_loss: bool,
    /// Whether the sender may skip its own check of the state. The receiver checks it in any case,
    /// but only a sender that has checked learns of its damage.
    pub(crate) accepts_unchecked: bool,
}

impl Wanted {
    pub(crate) fn request(self, headers: &MessageHeaders, to: u64) -> pb::FetchStateRequest {
        let Self { entries_min, accepts_loss, accepts_unchecked } = self;
        pb::FetchStateRequest {
            header: headers.to(to),
            entries_min,
            accepts_loss,
            accepts_unchecked,
        }
    }
}

/// Why a member has sent no state.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FetchError {
    #[error("it says that this member was removed")]
    Removed,
    #[error("it has lost old versions or history too")]
    HasLoss,
    /// It is another member than this one thinks, or of the release before.
    #[error("{0}")]
    Refused(String),
    /// No connection to it could be made.
    #[error("{0}")]
    Unreached(String),
    /// It may send one later.
    #[error("{0}")]
    Failed(String),
}

impl From<Status> for FetchError {
    fn from(status: Status) -> Self {
        match status.code() {
            Code::NotFound => Self::Removed,
            Code::OutOfRange => Self::HasLoss,
            Code::FailedPrecondition | Code::Unimplemented => {
                Self::Refused(status.message().to_owned())
            }
            _ => Self::Failed(status.message().to_owned()),
        }
    }
}

impl From<io::Error> for FetchError {
    fn from(error: io::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

/// A state that its sender still prepares.
pub(crate) struct Incoming {
    headers: MessageHeaders,
    chunks: Box<Streaming<pb::SnapshotChunk>>,
}

/// A state whose files are about to come.
pub(crate) struct Offer {
    meta: pb::SnapshotMeta,
    incoming: Incoming,
}

/// Asks a member for its state, on a connection of its own.
pub(crate) async fn request(
    peers: &Peers,
    id: u64,
    address: &str,
    wanted: Wanted,
) -> Result<Incoming, FetchError> {
    let channel = peers.channel_at(id, &peers.addresses.address(id, address))?;
    let mut client = client_of(channel.clone());
    match unless_silent(client.fetch_state(wanted.request(&peers.headers, id))).await {
        Ok(answer) => {
            Ok(Incoming { headers: peers.headers.clone(), chunks: Box::new(answer.into_inner()) })
        }
        Err(status) if channel.is_down() => Err(FetchError::Unreached(status.message().to_owned())),
        Err(status) => Err(status.into()),
    }
}

impl Incoming {
    pub(crate) fn pushed(
        headers: &MessageHeaders,
        call: Request<Streaming<pb::SnapshotChunk>>,
    ) -> Self {
        Self { headers: headers.of_call(&call), chunks: Box::new(call.into_inner()) }
    }

    /// Waits until the sender has prepared the state.
    pub(crate) async fn offer(mut self) -> Result<Offer, FetchError> {
        while let Some(chunk) = self.next().await? {
            if let Some(meta) = chunk.meta {
                check_file_names(&meta)?;
                return Ok(Offer { meta, incoming: self });
            }
        }
        Err(FetchError::Failed("it could not make a sound checkpoint".to_owned()))
    }

    async fn next(&mut self) -> Result<Option<pb::SnapshotChunk>, Status> {
        let Some(chunk) = unless_silent(self.chunks.message()).await? else { return Ok(None) };
        self.headers.check(chunk.header.as_ref())?;
        Ok(Some(chunk))
    }
}

async fn unless_silent<T>(answer: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    timeout(SILENCE_MAX, answer).await.map_err(|_| Status::unavailable("it does not answer"))?
}

impl Offer {
    pub(crate) fn bytes(&self) -> u64 {
        self.meta.files.iter().map(|file| file.bytes).fold(0, u64::saturating_add)
    }

    /// Receives the files into a new directory, and returns the position of their state.
    pub(crate) async fn receive(mut self, path: &Path) -> Result<SnapshotMeta, FetchError> {
        let partial = path.with_extension("partial");
        let directory = partial.clone();
        run_blocking(move || make_empty(&directory)).await?;
        while let Some(chunk) = self.incoming.next().await? {
            store_chunk(&partial, &self.meta, chunk).await?;
        }

        let position = convert::snapshot_meta_from_pb(&self.meta)?;
        let path = path.to_owned();
        run_blocking(move || verify_and_move(&partial, &self.meta.files, &path)).await?;
        Ok(position)
    }
}

pub(crate) type StateStream = BoxStream<'static, Result<pb::SnapshotChunk, Status>>;

/// Sends this member's state to those that ask.
#[derive(Clone)]
pub(crate) struct StateSender {
    pub(crate) files: StateFiles,
    pub(crate) applied: watch::Receiver<AppliedState>,
    pub(crate) keyring: Arc<dyn Keyring>,
}

impl StateSender {
    /// Answers a request; `headers` are those of its call.
    pub(crate) fn send(
        &self,
        headers: &MessageHeaders,
        request: &pb::FetchStateRequest,
    ) -> Result<ReceiverStream<pb::SnapshotChunk>, Status> {
        if request.header.as_ref().is_some_and(|header| {
            header.cluster == headers.cluster && headers.removed_ids.contains(header.from)
        }) {
            return Err(Status::not_found("this member was removed from the cluster"));
        }
        let to = headers.check(request.header.as_ref())?;

        let StateFiles { storage, health, .. } = &self.files;
        if health.is_damaged() || health.is_behind() {
            return Err(Status::unavailable("its own state is damaged"));
        }
        if !request.accepts_loss && !storage.loss().is_none() {
            return Err(Status::out_of_range("it has lost old versions or history"));
        }
        if self.applied.borrow().index + 1 < request.entries_min {
            return Err(Status::unavailable("its state is older than the log of this member"));
        }

        let (chunks, outgoing) = mpsc::channel(CHUNKS_AHEAD);
        let template = pb::SnapshotChunk { header: headers.to(to), ..Default::default() };
        let sending = self.clone().stream(template, chunks, !request.accepts_unchecked);
        tokio::spawn(
            sending.unwrap_or_else(move |error| tracing::warn!(to, "sending the state: {error}")),
        );
        Ok(ReceiverStream::new(outgoing))
    }

    async fn stream(
        self,
        template: pb::SnapshotChunk,
        chunks: mpsc::Sender<pb::SnapshotChunk>,
        checks: bool,
    ) -> io::Result<()> {
        let generation = self.files.health.readable_generation();
        let mut prepared = pin!(self.prepare(&chunks, checks));
        let mut ticks = interval(WAIT_EVERY);
        let prepared = loop {
            tokio::select! {
                biased;
                prepared = &mut prepared => break prepared,
                // If the asker has gone, the checkpoint is still completed: a build is never cut off.
                _ = ticks.tick() => drop(chunks.try_send(template.clone())),
            }
        };

        if self.files.health.readable_generation() != generation {
            self.files.checkpoints.discard();
            return Err(io::Error::other("its files were replaced meanwhile"));
        }
        let (checkpoint, meta) = prepared.inspect_err(|error| {
            if raft_log::Error::is_damage_in(error) {
                self.files.health.report(format_args!("found for a member that asked: {error}"));
            }
        })?;
        let held = vec![0; meta.files.len()];
        read_files(checkpoint, meta, held, template, chunks.clone()).await
    }

    /// Makes a checkpoint, and with `checks` reads all of it. If it is damaged, this member must
    /// learn so: the asker may need what a salvage leaves of it.
    async fn prepare(
        &self,
        chunks: &mpsc::Sender<pb::SnapshotChunk>,
        checks: bool,
    ) -> io::Result<(Checkpoint, pb::SnapshotMeta)> {
        let built = self.files.checkpoints.build().await?;
        if chunks.is_closed() {
            return Err(io::Error::other("the member that asked has gone"));
        }
        let checkpoint = built.snapshot;
        if checks {
            let storage = self.files.storage.clone();
            drop(checkpoint.verify_checkpoint(storage, self.keyring.clone()).await?);
        }
        let files = cached_list(&checkpoint).await?;
        Ok((checkpoint, convert::snapshot_meta_to_pb(&built.meta, files)))
    }
}
