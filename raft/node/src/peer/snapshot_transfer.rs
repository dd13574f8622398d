//! Snapshot transfer: the files of a checkpoint, in chunks with checksums, resumed where an earlier
//! transfer broke off.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::{Stream, StreamExt};
use openraft::alias::SnapshotOf;
use openraft::raft::SnapshotResponse;
use raft_proto::peer as pb;
use raft_state::Keyring;
use tokio::sync::{Mutex, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use crate::environment::simulation::run_blocking;
use crate::environment::state_storage::StateStorage;
use crate::node::metrics::{Metrics, increment};
use crate::peer::connections::Client;
use crate::peer::convert;
use crate::peer::headers::MessageHeaders;
use crate::raft::types::{TypeConfig, Vote};
use crate::storage::state::checkpoint::Checkpoint;

const CHUNK_BYTES: usize = 1 << 20;

/// Chunks read ahead of the network.
pub(super) const CHUNKS_AHEAD: usize = 4;

/// Why the transfer of a snapshot failed.
#[derive(Debug)]
pub(crate) enum TransferError {
    /// The checkpoint cannot be read here.
    Unreadable(io::Error),
    /// The peer says that the snapshot is damaged.
    Damaged(Status),
    /// The peer is down, or takes no snapshot. Nothing was read.
    NotStarted(Status),
    /// Any other error of the peer or the network.
    Peer(Status),
}

fn peer_error(status: Status) -> TransferError {
    match status.code() {
        Code::DataLoss => TransferError::Damaged(status),
        _ => TransferError::Peer(status),
    }
}

/// Sends a checkpoint to a peer and waits until it is installed there. `on_answer` is called once
/// the peer has said that it takes one.
pub(crate) async fn send(
    mut client: Client,
    header: Option<pb::Header>,
    headers: &MessageHeaders,
    vote: Vote,
    snapshot: SnapshotOf<TypeConfig, Checkpoint>,
    on_answer: impl FnOnce(),
) -> Result<SnapshotResponse<TypeConfig>, TransferError> {
    let checkpoint = snapshot.snapshot;
    let leader = Some(convert::vote_to_pb(&vote));

    // Computing the checksums reads the whole snapshot, so an empty offer first asks whether the
    // peer takes one. If it does, it answers that the offer is invalid, in every release.
    let empty = pb::SnapshotOffer { header: header.clone(), leader, meta: None };
    if let Err(status) = client.offer_snapshot(empty).await
        && status.code() != Code::InvalidArgument
    {
        return Err(TransferError::NotStarted(status));
    }
    on_answer();

    // The answer to the real offer says how much of each file the peer has already.
    let files = cached_list(&checkpoint).await.map_err(TransferError::Unreadable)?;
    let meta = convert::snapshot_meta_to_pb(&snapshot.meta, files);
    let offer = pb::SnapshotOffer { header: header.clone(), leader, meta: Some(meta.clone()) };
    let progress = client.offer_snapshot(offer).await.map_err(peer_error)?.into_inner();
    headers.check(progress.header.as_ref()).map_err(peer_error)?;
    let peer_vote = convert::vote_from_pb(progress.vote.as_ref()).map_err(peer_error)?;
    if peer_vote > vote {
        return Ok(SnapshotResponse::new(peer_vote));
    }
    if progress.held.len() != meta.files.len() {
        return Err(TransferError::Peer(Status::internal("the peer answers for other files")));
    }

    // One task reads the rest, while this one sends it.
    let (chunks, outgoing) = mpsc::channel(CHUNKS_AHEAD);
    let template = pb::SnapshotChunk { header, leader, ..Default::default() };
    let reading = tokio::spawn(read_files(checkpoint, meta, progress.held, template, chunks));
    let answer = client.install_snapshot(ReceiverStream::new(outgoing)).await;
    let read = reading.await.unwrap_or_else(|error| Err(io::Error::other(error)));
    read.map_err(TransferError::Unreadable)?;

    let answer = answer.map_err(peer_error)?.into_inner();
    headers.check(answer.header.as_ref()).map_err(peer_error)?;
    Ok(SnapshotResponse::new(convert::vote_from_pb(answer.vote.as_ref()).map_err(peer_error)?))
}

/// Sends a chunk with `meta`, and then the part of each file that the peer does not hold.
pub(super) async fn read_files(
    checkpoint: Checkpoint,
    meta: pb::SnapshotMeta,
    held: Vec<u64>,
    template: pb::SnapshotChunk,
    chunks: mpsc::Sender<pb::SnapshotChunk>,
) -> io::Result<()> {
    let first = pb::SnapshotChunk { meta: Some(meta.clone()), ..template.clone() };
    // The receiver is dropped when the call ends. Then there is nothing more to read.
    if chunks.send(first).await.is_err() {
        return Ok(());
    }

    for (number, (file, held)) in meta.files.iter().zip(held).enumerate() {
        let number = u32::try_from(number).map_err(io::Error::other)?;
        let template = pb::SnapshotChunk { file: number, ..template.clone() };
        if !read_file(&checkpoint.path().join(&file.name), held, &template, &chunks).await? {
            return Ok(());
        }
    }
    Ok(())
}

/// Reads a file from the offset `held` on, and sends its chunks; false when the call has ended.
async fn read_file(
    path: &Path,
    held: u64,
    template: &pb::SnapshotChunk,
    chunks: &mpsc::Sender<pb::SnapshotChunk>,
) -> io::Result<bool> {
    let path = path.to_owned();
    let mut file = run_blocking(move || {
        let mut file = File::open(path)?;
        file.seek(SeekFrom::Start(held))?;
        Ok(file)
    })
    .await?;

    let mut offset = held;
    loop {
        // The file moves to the blocking thread, and comes back with the data.
        let (returned, data) = run_blocking(move || {
            let mut data = Vec::with_capacity(CHUNK_BYTES);
            (&mut file).take(CHUNK_BYTES as u64).read_to_end(&mut data)?;
            Ok((file, data))
        })
        .await?;
        file = returned;
        if data.is_empty() {
            return Ok(true);
        }

        let checksum = crc32c::crc32c(&data);
        let length = data.len() as u64;
        let chunk =
            pb::SnapshotChunk { offset, checksum, data: Bytes::from(data), ..template.clone() };
        if chunks.send(chunk).await.is_err() {
            return Ok(false);
        }
        offset += length;
    }
}

/// The files of a checkpoint. They are read once, however often a transfer breaks off.
pub(super) async fn cached_list(checkpoint: &Checkpoint) -> io::Result<Vec<pb::SnapshotFile>> {
    if let Some(files) = checkpoint.files() {
        return Ok(files);
    }
    let directory = checkpoint.path().to_owned();
    let files = run_blocking(move || list(&directory)).await?;
    checkpoint.set_files(Some(files.clone()));
    Ok(files)
}

/// The files of a directory, by name, with their checksums.
fn list(directory: &Path) -> io::Result<Vec<pb::SnapshotFile>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry
            .file_name()
            .into_string()
            .map_err(|_| io::Error::other("a file name is not valid UTF-8"))?;
        names.push(name);
    }

    names.sort();
    names
        .into_iter()
        .map(|name| {
            let path = directory.join(&name);
            let (bytes, checksum) = digest(&path).map_err(raft_log::Error::file(&path))?;
            Ok(pb::SnapshotFile { name, bytes, checksum })
        })
        .collect()
}

/// The length and the CRC-32C of a file.
fn digest(path: &Path) -> io::Result<(u64, u32)> {
    let mut file = File::open(path)?;
    let mut buffer = vec![0; CHUNK_BYTES];
    let mut bytes = 0;
    let mut checksum = 0;
    loop {
        let read = file.read(&mut buffer)?;
        if read == 0 {
            return Ok((bytes, checksum));
        }
        bytes += read as u64;
        checksum = crc32c::crc32c_append(checksum, &buffer[..read]);
    }
}

/// Receives snapshots, one at a time.
#[derive(Clone)]
pub(crate) struct SnapshotReceiver {
    /// The directory for partial and complete snapshots. Each complete one gets a directory of its
    /// own, because an earlier one may still be read or removed by its path.
    directory: PathBuf,
    /// How many snapshots are complete so far.
    completed: Arc<AtomicU64>,
    storage: Arc<dyn StateStorage>,
    keyring: Arc<dyn Keyring>,
    metrics: Arc<Metrics>,
    /// The snapshot that the partial files belong to. Locked during a transfer.
    offered: Arc<Mutex<Option<pb::SnapshotMeta>>>,
    /// Counts offers. A new offer ends an earlier transfer.
    offers: watch::Sender<u64>,
    /// The answer to all offers after a snapshot that this process has no key for.
    wrong_key: Arc<OnceLock<Status>>,
}

impl SnapshotReceiver {
    /// Uses `directory` until the process ends. What an earlier process left there is deleted.
    pub(crate) fn new(
        directory: PathBuf,
        storage: Arc<dyn StateStorage>,
        keyring: Arc<dyn Keyring>,
        metrics: Arc<Metrics>,
    ) -> io::Result<Self> {
        make_empty(&directory)?;
        Ok(Self {
            directory,
            completed: Arc::default(),
            storage,
            keyring,
            metrics,
            offered: Arc::default(),
            offers: watch::Sender::new(0),
            wrong_key: Arc::default(),
        })
    }

    /// The directory with the partial files of the last offer.
    fn partial(&self) -> PathBuf {
        self.directory.join("partial")
    }

    /// Takes an offer, and returns how many bytes of each file are here already.
    pub(crate) async fn offer(&self, meta: Option<&pb::SnapshotMeta>) -> Result<Vec<u64>, Status> {
        if let Some(refusal) = self.wrong_key.get() {
            return Err(refusal.clone());
        }
        let meta =
            meta.ok_or_else(|| Status::invalid_argument("the snapshot offer is empty"))?.clone();
        check_file_names(&meta)?;

        // There is one leader, and it sends one snapshot at a time. So an earlier transfer is dead,
        // even if its connection has not noticed yet.
        self.offers.send_modify(|count| *count += 1);
        let mut offered = self.offered.lock().await;
        let directory = self.partial();
        // The earlier offer is removed, so that nothing is resumed if this one fails.
        let resumes = offered.take().as_ref() == Some(&meta);
        let files = meta.files.clone();
        let held = run_blocking(move || {
            if !resumes {
                make_empty(&directory)?;
            }
            files.iter().map(|file| held_bytes(&directory.join(&file.name))).collect()
        });
        let held =
            held.await.map_err(|e| Status::internal(format!("receiving a snapshot: {e}")))?;
        *offered = Some(meta);
        Ok(held)
    }

    /// Receives the chunks of the snapshot that was offered last, and checks all of it. Returns the
    /// sender, its vote, and the snapshot.
    pub(crate) async fn receive(
        &self,
        headers: &MessageHeaders,
        mut chunks: impl Stream<Item = Result<pb::SnapshotChunk, Status>> + Unpin,
    ) -> Result<(u64, Vote, SnapshotOf<TypeConfig, Checkpoint>), Status> {
        let mut offers = self.offers.subscribe();
        let mut offered = self.offered.clone().lock_owned().await;
        let mut next = async || {
            tokio::select! {
                biased;
                _ = offers.changed() => Err(Status::aborted("another snapshot is offered")),
                chunk = chunks.next() => chunk.transpose(),
            }
        };

        let first = next()
            .await?
            .ok_or_else(|| Status::invalid_argument("the snapshot stream is empty"))?;
        let from = headers.check(first.header.as_ref())?;
        let vote = convert::vote_from_pb(first.leader.as_ref())?;
        let Some(meta) = first.meta.filter(|meta| offered.as_ref() == Some(meta)) else {
            return Err(Status::aborted("another snapshot was offered"));
        };

        while let Some(chunk) = next().await? {
            headers.check(chunk.header.as_ref())?;
            store_chunk(&self.partial(), &meta, chunk).await?;
        }

        // A sender that gives up ends its stream like one that is done. That is no damage, and the
        // next transfer goes on from here.
        let partial = self.partial();
        let files = meta.files.clone();
        let is_short = move |file: &pb::SnapshotFile| {
            held_bytes(&partial.join(&file.name)).is_ok_and(|held| held < file.bytes)
        };
        if run_blocking(move || Ok(files.iter().any(is_short))).await? {
            return Err(Status::aborted("the snapshot's stream has ended early"));
        }

        // Check that the files are those that were offered.
        let raft_meta = convert::snapshot_meta_from_pb(&meta)?;
        let number = self.completed.fetch_add(1, Ordering::Relaxed);
        let complete = self.directory.join(number.to_string());
        let partial = self.partial();
        // This work goes on if the call is dropped, so it owns the lock and the new directory.
        let moved = run_blocking(move || {
            // Partial files belong to no offer from now on.
            *offered = None;
            let complete = Checkpoint::incoming(complete);
            verify_and_move(&partial, &meta.files, complete.path())?;
            Ok((complete, offered))
        });
        let (complete, _offered) = moved.await.map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => self.refuse(&format!("it is not what was sent: {error}")),
            _ => Status::internal(format!("keeping a snapshot: {error}")),
        })?;

        // Check that they hold a sound state, at the offered position.
        let received = complete.checked(self.storage.clone(), self.keyring.clone()).await;
        let snapshot = received.map_err(|error| self.refuse_unreadable(&error))?;
        let position = snapshot.position().map_err(|e| self.refuse(&e.to_string()))?;
        if position.as_ref() != Some(&raft_meta) {
            return Err(
                self.refuse(&format!("it holds {position:?}, and {raft_meta:?} was offered"))
            );
        }
        Ok((from, vote, SnapshotOf::<TypeConfig, _> { meta: raft_meta, snapshot }))
    }

    fn refuse_unreadable(&self, error: &io::Error) -> Status {
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
        if let Some(raft_log::Error::WrongKey { .. }) = cause {
            tracing::error!("snapshots are refused until this member restarts: {error}");
            let refusal = || Status::failed_precondition(error.to_string());
            return self.wrong_key.get_or_init(refusal).clone();
        }
        self.refuse(&format!("it was damaged when it was sent: {error}"))
    }

    /// Refuses a damaged snapshot. The status makes the sender check its own files.
    fn refuse(&self, why: &str) -> Status {
        tracing::error!("a snapshot is refused: {why}");
        increment(&self.metrics.snapshots_refused);
        Status::data_loss(format!("the snapshot is refused: {why}"))
    }
}

pub(super) fn check_file_names(meta: &pb::SnapshotMeta) -> Result<(), Status> {
    match meta.files.iter().find(|file| !is_file_name(&file.name)) {
        Some(file) => {
            Err(Status::invalid_argument(format!("{:?} names no file of a snapshot", file.name)))
        }
        None => Ok(()),
    }
}

/// Appends a chunk to its file in a directory.
pub(super) async fn store_chunk(
    directory: &Path,
    meta: &pb::SnapshotMeta,
    chunk: pb::SnapshotChunk,
) -> Result<(), Status> {
    let Some(pb::SnapshotFile { name, .. }) = meta.files.get(chunk.file as usize) else {
        return Err(Status::invalid_argument("a chunk names an unknown file"));
    };
    let path = directory.join(name);
    run_blocking(move || write_chunk(&path, &chunk))
        .await
        .map_err(|e| chunk_status(&e, format!("receiving {name} of a snapshot: {e}")))
}

/// The status for a chunk that was not written. Only damage makes the sender check its files.
fn chunk_status(error: &io::Error, what: String) -> Status {
    match error.kind() {
        io::ErrorKind::InvalidData => Status::data_loss(what),
        _ => Status::internal(what),
    }
}

/// Makes an empty directory, and deletes what was there.
pub(crate) fn make_empty(directory: &Path) -> io::Result<()> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    fs::create_dir_all(directory)
}

/// Whether a name is a plain file name, and not a path that leaves the directory.
fn is_file_name(name: &str) -> bool {
    !name.is_empty() && name != "." && name != ".." && !name.contains(['/', '\\', '\0'])
}

fn held_bytes(path: &Path) -> io::Result<u64> {
    match fs::metadata(path) {
        Ok(metadata) => Ok(metadata.len()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
        Err(error) => Err(error),
    }
}

/// Appends a chunk to its file.
fn write_chunk(path: &Path, chunk: &pb::SnapshotChunk) -> io::Result<()> {
    if crc32c::crc32c(&chunk.data) != chunk.checksum {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "the checksum of a chunk is wrong"));
    }
    let mut file = fs::OpenOptions::new().append(true).create(true).open(path)?;
    if file.metadata()?.len() != chunk.offset {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "a chunk out of order"));
    }
    file.write_all(&chunk.data)
}

/// Checks and syncs every file, and moves the directory to where the next transfer does not touch
/// it.
pub(super) fn verify_and_move(
    directory: &Path,
    files: &[pb::SnapshotFile],
    target: &Path,
) -> io::Result<()> {
    for expected in files {
        let path = directory.join(&expected.name);
        let file = fs::OpenOptions::new().append(true).create(true).open(&path)?;
        if digest(&path)? != (expected.bytes, expected.checksum) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("{} is not what was offered", expected.name),
            ));
        }
        file.sync_all()?;
    }

    File::open(directory)?.sync_all()?;
    fs::rename(directory, target)?;
    match directory.parent() {
        Some(parent) => File::open(parent)?.sync_all(),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use tests_solo::TestKeyring;

    use super::*;
    use crate::peer::transport::channel::PeerChannel;
    use crate::peer::transport::tls_channel::TlsChannel;
    use crate::raft::types::SnapshotMeta;

    #[test]
    fn only_names_of_files_in_the_directory_are_accepted() {
        for (name, expected) in [
            ("000012.sst", true),
            ("MANIFEST-000004", true),
            ("", false),
            ("..", false),
            ("a/b", false),
            ("/etc", false),
        ] {
            assert_eq!(is_file_name(name), expected, "{name:?}");
        }
    }

    fn meta(index: u64, files: &[(&str, &[u8])]) -> pb::SnapshotMeta {
        let file = |(name, bytes): &(&str, &[u8])| pb::SnapshotFile {
            name: (*name).to_owned(),
            bytes: bytes.len() as u64,
            checksum: crc32c::crc32c(bytes),
        };
        pb::SnapshotMeta {
            last: Some(pb::LogId { term: 1, leader: 1, index }),
            files: files.iter().map(file).collect(),
            ..Default::default()
        }
    }

    fn receiver(directory: &Path) -> SnapshotReceiver {
        let keyring = Arc::new(TestKeyring);
        let (store, ..) =
            raft_log::StateStore::open(&directory.join("state"), keyring.clone()).expect("a state");
        SnapshotReceiver::new(directory.join("incoming"), Arc::new(store), keyring, Arc::default())
            .expect("a receiver")
    }

    #[tokio::test]
    async fn only_the_same_snapshot_is_resumed() {
        let directory = tempfile::tempdir().expect("a directory");
        let receiver = receiver(directory.path());
        let offer = meta(7, &[("a", b"abcdef"), ("b", b"x")]);
        assert_eq!(receiver.offer(Some(&offer)).await.expect("an answer"), [0, 0]);
        fs::write(receiver.partial().join("a"), b"abc").expect("a part");
        assert_eq!(receiver.offer(Some(&offer)).await.expect("an answer"), [3, 0]);
        let newer = meta(8, &[("a", b"abcdef")]);
        assert_eq!(receiver.offer(Some(&newer)).await.expect("an answer"), [0]);
        assert!(receiver.offer(Some(&meta(9, &[("../x", b"")]))).await.is_err());
    }

    fn headers() -> MessageHeaders {
        MessageHeaders { cluster: "c".to_owned(), id: 1, ..MessageHeaders::default() }
    }

    /// The chunk with which member 2 begins a transfer.
    fn first_chunk(meta: &pb::SnapshotMeta) -> pb::SnapshotChunk {
        pb::SnapshotChunk {
            header: MessageHeaders { id: 2, ..headers() }.to(1),
            leader: Some(convert::vote_to_pb(&Vote::new_committed(1, 2))),
            meta: Some(meta.clone()),
            ..pb::SnapshotChunk::default()
        }
    }

    #[test]
    fn a_call_that_is_dropped_in_its_last_check_leaves_nothing() {
        let directory = tempfile::tempdir().expect("a directory");
        let receiver = receiver(directory.path());
        // Blocking work runs in the order in which it comes.
        let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).build();
        runtime.expect("a runtime").block_on(async {
            let files = meta(7, &[("a", b"abc")]).files;
            let offer = convert::snapshot_meta_to_pb(&SnapshotMeta::default(), files);
            receiver.offer(Some(&offer)).await.expect("an answer");
            fs::write(receiver.partial().join("a"), b"abc").expect("the file");

            let headers = headers();
            let chunks = futures::stream::iter([Ok(first_chunk(&offer))]);
            let mut call = Box::pin(receiver.receive(&headers, chunks));
            // The call gets as far as its search for short files, and then its last check.
            let mut gate = None;
            for _ in 0..2 {
                drop(gate.take());
                run_blocking(|| Ok(())).await.expect("the earlier work is done");
                let (open, opened) = std::sync::mpsc::channel::<()>();
                tokio::task::spawn_blocking(move || opened.recv());
                gate = Some(open);
                assert!(futures::poll!(&mut call).is_pending());
            }
            drop(call);
            drop(gate);

            assert_eq!(receiver.offer(Some(&offer)).await.expect("an answer"), [0]);
            run_blocking(|| Ok(())).await.expect("the removal is done");
        });

        let left = fs::read_dir(&receiver.directory).expect("a directory").flatten();
        assert_eq!(left.map(|entry| entry.path()).collect::<Vec<_>>(), [receiver.partial()]);
    }

    #[tokio::test]
    async fn a_snapshot_is_read_once_and_not_for_a_dead_peer() {
        let directory = tempfile::tempdir().expect("a directory");
        let SnapshotReceiver { storage, keyring, .. } = receiver(directory.path());
        let source = directory.path().join("source");
        storage.checkpoint(&source).expect("a checkpoint");
        let checkpoint = Checkpoint::incoming(source.clone())
            .checked(storage, keyring)
            .await
            .expect("a sound checkpoint");

        let dead =
            TlsChannel::new(|| Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) }));
        let snapshot = SnapshotOf::<TypeConfig, _> {
            meta: SnapshotMeta::default(),
            snapshot: checkpoint.clone(),
        };
        let client = Client::new(PeerChannel::Tls(dead));
        let (headers, vote) = (MessageHeaders::default(), Vote::new_committed(1, 2));
        let sent = send(client, None, &headers, vote, snapshot, || panic!("an answer")).await;
        assert!(matches!(sent, Err(TransferError::NotStarted(_))), "{sent:?}");
        assert_eq!(checkpoint.files(), None);

        let files = cached_list(&checkpoint).await.expect("its files");
        fs::remove_dir_all(source).expect("a removal");
        assert_eq!(cached_list(&checkpoint).await.expect("no second read"), files);
    }

    #[tokio::test]
    async fn an_empty_offer_tells_whether_snapshots_are_taken() {
        let directory = tempfile::tempdir().expect("a directory");
        let receiver = receiver(directory.path());
        assert_eq!(receiver.offer(None).await.unwrap_err().code(), Code::InvalidArgument);
        receiver.refuse_unreadable(&raft_log::Error::WrongKey { revision: 2 }.into());
        assert_eq!(receiver.offer(None).await.unwrap_err().code(), Code::FailedPrecondition);
    }

    #[tokio::test]
    async fn an_offer_that_failed_on_a_full_disk_can_be_repeated() {
        let directory = tempfile::tempdir().expect("a directory");
        let receiver = receiver(directory.path());
        let offer = meta(7, &[("a", b"abcdef")]);
        // No directory can be made there, as on a full disk.
        fs::write(receiver.partial(), b"").expect("a file in its place");
        let refused = receiver.offer(Some(&offer)).await.expect_err("there is no room");
        assert_eq!(refused.code(), Code::Internal, "the sender is not to blame");
        fs::remove_file(receiver.partial()).expect("room");
        assert_eq!(receiver.offer(Some(&offer)).await.expect("an answer"), [0]);
        assert!(receiver.partial().exists(), "chunks have a place");
    }

    #[tokio::test]
    async fn dropping_an_earlier_snapshot_keeps_the_files_of_a_later_one() {
        let directory = tempfile::tempdir().expect("a directory");
        let receiver = receiver(directory.path());
        let mut received = Vec::new();
        for number in 0..2 {
            let source = directory.path().join(format!("source-{number}"));
            receiver.storage.checkpoint(&source).expect("a checkpoint");
            let files = list(&source).expect("its files");
            let meta = convert::snapshot_meta_to_pb(&SnapshotMeta::default(), files);
            receiver.offer(Some(&meta)).await.expect("an answer");
            let first = first_chunk(&meta);
            let chunks = meta.files.iter().zip(0..).map(|(file, number)| {
                let data = fs::read(source.join(&file.name)).expect("a file");
                let checksum = crc32c::crc32c(&data);
                pb::SnapshotChunk { file: number, checksum, data: data.into(), ..first.clone() }
            });
            let chunks = futures::stream::iter([first.clone()].into_iter().chain(chunks).map(Ok));
            let (_, _, snapshot) = receiver.receive(&headers(), chunks).await.expect("a snapshot");
            received.push(snapshot.snapshot);
        }
        let later = received.pop().expect("the second");
        // The first was not installed, for something newer had come.
        drop(received);
        assert!(later.path().join("CURRENT").exists(), "its files are there");
    }

    #[tokio::test]
    async fn an_offer_ends_an_earlier_transfer_that_hangs() {
        let directory = tempfile::tempdir().expect("a directory");
        let receiver = receiver(directory.path());
        let offer = meta(7, &[("a", b"abcdef")]);
        receiver.offer(Some(&offer)).await.expect("an answer");
        let (headers, first) = (headers(), first_chunk(&offer));
        // Nothing more ever comes, and nobody says so.
        let silent = futures::stream::iter([Ok(first)]).chain(futures::stream::pending());
        let hanging = tokio::spawn({
            let receiver = receiver.clone();
            async move {
                receiver.receive(&headers, silent).await.map(drop).map_err(|status| status.code())
            }
        });
        while receiver.offered.try_lock().is_ok() {
            tokio::task::yield_now().await;
        }
        assert_eq!(
            receiver.offer(Some(&meta(8, &[("a", b"abcdef")]))).await.expect("an answer"),
            [0]
        );
        assert_eq!(hanging.await.expect("a task"), Err(Code::Aborted));
    }

    #[test]
    fn files_that_differ_from_the_offer_are_refused() {
        let directory = tempfile::tempdir().expect("a directory");
        let (incoming, target) =
            (directory.path().join("incoming"), directory.path().join("complete"));
        fs::create_dir_all(&incoming).expect("a directory");
        fs::write(incoming.join("a"), b"abcdeX").expect("a file");
        let files = meta(7, &[("a", b"abcdef"), ("empty", b"")]).files;
        assert!(verify_and_move(&incoming, &files, &target).is_err());
        fs::write(incoming.join("a"), b"abcdef").expect("a file");
        verify_and_move(&incoming, &files, &target).expect("whole");
        assert_eq!(fs::read(target.join("a")).expect("a file"), b"abcdef");
        assert_eq!(fs::read(target.join("empty")).expect("a file"), b"");
        assert!(!incoming.exists());
    }

    #[test]
    fn chunks_are_written_only_in_order_and_undamaged() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("f");
        let chunk = |offset: u64, data: &'static [u8], checksum: u32| pb::SnapshotChunk {
            offset,
            data: Bytes::from_static(data),
            checksum,
            ..Default::default()
        };
        let good = crc32c::crc32c(b"abc");
        assert!(write_chunk(&path, &chunk(0, b"abc", good ^ 1)).is_err(), "damaged");
        write_chunk(&path, &chunk(0, b"abc", good)).expect("the first");
        assert!(write_chunk(&path, &chunk(0, b"abc", good)).is_err(), "again");
        write_chunk(&path, &chunk(3, b"abc", good)).expect("the second");
        assert_eq!(digest(&path).expect("a file"), (6, crc32c::crc32c(b"abcabc")));
    }
}
