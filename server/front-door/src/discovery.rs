//! Master discovery: asks one master for the API addresses of all.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// A longer answer is not a master's.
const ANSWER_BYTES_MAX: u64 = 64 << 10;

/// Gets the addresses from a master; `None` when it does not answer within `limit`.
pub async fn fetch(address: SocketAddr, tls: &Arc<ClientConfig>, limit: Duration) -> Option<Vec<String>> {
    let answer = tokio::time::timeout(limit, request(address, tls)).await.ok()?.ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    head.starts_with("HTTP/1.1 200").then(|| api_json::from_str(body).ok())?
}

async fn request(address: SocketAddr, tls: &Arc<ClientConfig>) -> std::io::Result<String> {
    let socket = TcpStream::connect(address).await?;
    let mut stream = TlsConnector::from(tls.clone()).connect(ServerName::from(address.ip()), socket).await?;
    // HTTP/1.0: the answer is not chunked, and ends with the connection.
    stream.write_all(b"GET /trireme/masters HTTP/1.0\r\nhost: trireme\r\n\r\n").await?;
    let mut answer = Vec::new();
    let read = stream.take(ANSWER_BYTES_MAX).read_to_end(&mut answer).await;
    // A peer that does not close TLS has still sent its answer: JSON that was cut off does not parse.
    match read {
        Err(e) if e.kind() != std::io::ErrorKind::UnexpectedEof => Err(e),
        _ => String::from_utf8(answer).map_err(std::io::Error::other),
    }
}
