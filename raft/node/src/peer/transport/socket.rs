//! TCP options of connections between members.

use std::io;
use std::time::Duration;

use rustix::net::sockopt;
use tokio::net::TcpStream;

/// The interval between probes of an idle connection: the shortest that the kernel accepts.
const PROBE_EVERY: Duration = Duration::from_secs(1);

/// Has the kernel probe an idle connection, which wakes no process. Sends small messages at once,
/// and repeats lost packets at a constant interval of about 200 ms, without exponential backoff:
/// then a network that recovers is noticed soon, and members send too little to congest it
/// (`TCP_THIN_LINEAR_TIMEOUTS`, tcp(7)).
///
/// # Errors
/// When the connection is gone already.
pub fn set_options(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, PROBE_EVERY)?;
    sockopt::set_tcp_keepintvl(stream, PROBE_EVERY)?;
    Ok(sockopt::set_tcp_thin_linear_timeouts(stream, true)?)
}

/// Makes the system close a connection on which repeated packets stay unacknowledged for this long
/// (`TCP_USER_TIMEOUT`, tcp(7)).
///
/// A new connection works within milliseconds after the network recovers, but an old one waits for
/// the next repeated packet. A network that comes and goes every 200 ms may lose each of them. The
/// system also counts while this process is stopped.
///
/// # Errors
/// When the connection is gone already.
pub(crate) fn set_user_timeout(stream: &TcpStream, timeout: Duration) -> io::Result<()> {
    let timeout_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
    Ok(sockopt::set_tcp_user_timeout(stream, timeout_ms)?)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn both_ends_of_a_connection_get_the_options() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let dialled = TcpStream::connect(listener.local_addr().expect("its address"))
            .await
            .expect("a connection");
        let (accepted, _) = listener.accept().await.expect("its other end");
        for stream in [dialled, accepted] {
            set_options(&stream).expect("options");
            assert!(stream.nodelay().expect("an option"));
            assert!(sockopt::socket_keepalive(&stream).expect("an option"));
            assert!(sockopt::tcp_thin_linear_timeouts(&stream).expect("an option"));
            set_user_timeout(&stream, Duration::from_millis(1200)).expect("an option");
            assert_eq!(sockopt::tcp_user_timeout(&stream).expect("an option"), 1200);
        }
    }
}
