//! One HTTP/1.1 request on a connection of its own: for upgrades, which HTTP/2 lacks, and for probes.

use http::{Request, Response};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// Sends a request without a body. After status 101, `hyper::upgrade::on` gives the connection back.
///
/// # Errors
/// When the connection breaks, or the answer is not HTTP.
pub async fn send(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<()>,
) -> hyper::Result<Response<Incoming>> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection.with_upgrades());
    sender.send_request(request.map(|()| String::new())).await
}
