//! The transfer of etcd's data between members: the length of a [`Header`], the header, the
//! database, and a SHA-256 of both.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use aws_lc_rs::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
use prost::Message;
use raft_backup::etcd::wal::Entry;
use raft_node::PeerIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::source::{EtcdData, Position, Source};
use crate::config::Config;

/// Small enough to hash on Raft's thread between two heartbeats.
const CHUNK_BYTES: u64 = 256 << 10;
/// How long a chunk may take. Before the first, the sender reads a segment of the log from a slow
/// disk.
const STALL_LIMIT: Duration = Duration::from_secs(120);

#[derive(Message)]
struct Header {
    #[prost(uint64, tag = "1")]
    nonce: u64,
    #[prost(uint64, tag = "2")]
    database_bytes: u64,
    #[prost(bytes = "vec", tag = "3")]
    token_key: Vec<u8>,
    #[prost(message, repeated, tag = "4")]
    tail: Vec<Entry>,
}

/// The chunks of a length: the offset of each, and a buffer of its size.
fn chunks(bytes: u64) -> impl Iterator<Item = (u64, Vec<u8>)> {
    (0..bytes)
        .step_by(CHUNK_BYTES as usize)
        .map(move |offset| (offset, vec![0; (bytes - offset).min(CHUNK_BYTES) as usize]))
}

pub(crate) async fn send(
    source: Source,
    config: Arc<Config>,
    stream: &mut dyn PeerIo,
) -> Result<()> {
    let nonce = source.position.nonce;
    let EtcdData { database, tail, token_key, .. } =
        spawn_blocking(move || source.read(&config)).await??;
    let database_bytes = database.metadata()?.len();

    let header = Header { nonce, database_bytes, token_key, tail }.encode_to_vec();
    let mut digest = Context::new(&SHA256);
    digest.update(&header);
    stream.write_u64(header.len() as u64).await?;
    stream.write_all(&header).await?;

    let database = Arc::new(database);
    for (offset, mut chunk) in chunks(database_bytes) {
        let database = database.clone();
        let read = move || database.read_exact_at(&mut chunk, offset).map(|()| chunk);
        let chunk = spawn_blocking(read).await??;
        digest.update(&chunk);
        timeout(STALL_LIMIT, stream.write_all(&chunk)).await??;
    }

    Ok(stream.write_all(digest.finish().as_ref()).await?)
}

/// Receives the data at `position`. The database goes into a file without a name in `directory`.
pub(crate) async fn receive(
    mut stream: Box<dyn PeerIo>,
    position: Position,
    directory: &Path,
) -> Result<EtcdData> {
    let header_bytes = timeout(STALL_LIMIT, stream.read_u64()).await??;
    let mut digest = Context::new(&SHA256);
    let mut copy = async |bytes: u64, to: &mut dyn Write| -> Result<()> {
        for (_, mut chunk) in chunks(bytes) {
            timeout(STALL_LIMIT, stream.read_exact(&mut chunk)).await??;
            digest.update(&chunk);
            to.write_all(&chunk)?;
        }
        Ok(())
    };

    let mut header = Vec::new();
    copy(header_bytes, &mut header).await?;
    let Header { nonce, database_bytes, token_key, tail } = Header::decode(&header[..])?;
    ensure!(nonce == position.nonce, "its data have changed");

    let path = directory.join("trireme.download");
    let mut database = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&path)?;
    fs::remove_file(&path)?;
    copy(database_bytes, &mut database).await?;

    let mut expected = [0; SHA256_OUTPUT_LEN];
    timeout(STALL_LIMIT, stream.read_exact(&mut expected)).await??;
    ensure!(digest.finish().as_ref() == expected, "the checksum is wrong");
    Ok(EtcdData { members: position.members, database, tail, token_key })
}
