//! A TCP connection to a peer, with faults that tests inject.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::election::timeouts::Timeouts;
use crate::environment::faults::Faults;
use crate::peer::transport::socket;

/// Interval between attempts to connect. The kernel repeats a lost SYN only after a second.
const DIAL_EVERY: Duration = Duration::from_millis(150);

/// Attempts that run side by side, so that the first has time for a long round trip.
const DIALS: usize = 8;

/// The time of one byte on the narrowest supported link: 10 Mbit/s, shared by two followers.
const BYTE_TIME: Duration = Duration::from_nanos(1600);

/// The backlog is estimated, and on a wide link it would grow without end.
const BACKLOG_MAX: Duration = Duration::from_secs(3);

/// The ends of a connection, by which tests choose faults.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ends {
    pub(crate) from: u64,
    pub(crate) to: u64,
    /// Whether the leader sends log entries on it.
    pub(crate) carries_entries: bool,
}

/// A connection that this member opened.
pub(crate) struct Link {
    stream: TcpStream,
    faults: Option<Arc<Faults>>,
    ends: Ends,
    timeouts: Arc<Timeouts>,
    /// When the narrowest link would have sent all that was written.
    drained_at: Instant,
    /// The socket's `TCP_USER_TIMEOUT`, and until when it is not lowered.
    user_timeout: Duration,
    keep_until: Instant,
    /// Bytes that arrived while the link was cut. They are delivered when it heals.
    held: Vec<u8>,
    /// Notified when this connection is dropped.
    disconnected: Option<Arc<Notify>>,
}

impl Drop for Link {
    fn drop(&mut self) {
        if let Some(disconnected) = &self.disconnected {
            disconnected.notify_one();
        }
    }
}

impl Link {
    /// Connects to the first address that answers.
    pub(crate) async fn connect(
        addresses: &[SocketAddr],
        ends: Ends,
        faults: Option<Arc<Faults>>,
        timeouts: Arc<Timeouts>,
    ) -> io::Result<Self> {
        let mut attempts = FuturesUnordered::new();
        for _ in 0..DIALS {
            attempts.push(async {
                if let Some(faults) = &faults {
                    std::future::poll_fn(|context| {
                        faults.poll_link(ends.from, ends.to, ends.carries_entries, context)
                    })
                    .await?;
                }
                let begun = Instant::now();
                let stream = TcpStream::connect(addresses).await?;
                timeouts.record_dial(begun.elapsed());
                io::Result::Ok(stream)
            });

            if let Ok(Some(stream)) = timeout(DIAL_EVERY, attempts.next()).await {
                let stream = stream?;
                socket::set_options(&stream)?;
                let now = Instant::now();
                return Ok(Self {
                    stream,
                    faults: faults.clone(),
                    ends,
                    timeouts: timeouts.clone(),
                    drained_at: now,
                    user_timeout: Duration::ZERO,
                    keep_until: now,
                    held: Vec::new(),
                    disconnected: None,
                });
            }
        }
        Err(io::ErrorKind::TimedOut.into())
    }

    /// Sets who is notified when this connection is dropped.
    pub(crate) fn notifies(mut self, disconnected: Option<Arc<Notify>>) -> Self {
        self.disconnected = disconnected;
        self
    }

    /// Fits the socket's timeout to what was written. A connection with little to send is replaced
    /// soon when it stalls. One with a backlog fills queues and loses packets by itself, and all of
    /// it would be sent again.
    fn adjust_timeout(&mut self, written: usize) -> io::Result<()> {
        let now = Instant::now();
        let added = BYTE_TIME * u32::try_from(written).unwrap_or(u32::MAX);
        let backlog = (self.drained_at.saturating_duration_since(now) + added).min(BACKLOG_MAX);
        self.drained_at = now + backlog;

        let wanted = self.timeouts.retransmission() + backlog * 4;
        let may_change = self.keep_until <= now + wanted;
        self.keep_until = self.keep_until.max(now + wanted);
        if may_change && wanted.abs_diff(self.user_timeout) > self.user_timeout / 4 {
            self.user_timeout = wanted;
            socket::set_user_timeout(&self.stream, wanted)?;
        }
        Ok(())
    }

    /// Pending while the link is cut.
    fn poll_link(&self, context: &Context<'_>) -> Poll<io::Result<()>> {
        match &self.faults {
            Some(faults) => {
                faults.poll_link(self.ends.from, self.ends.to, self.ends.carries_entries, context)
            }
            None => Poll::Ready(Ok(())),
        }
    }
}

impl AsyncRead for Link {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        std::task::ready!(self.poll_link(context))?;
        if !self.held.is_empty() {
            let taken = self.held.len().min(buffer.remaining());
            buffer.put_slice(&self.held[..taken]);
            self.held.drain(..taken);
            return Poll::Ready(Ok(()));
        }

        let before = buffer.filled().len();
        std::task::ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        // The link may have been cut while the read was waiting.
        if buffer.filled().len() > before && self.poll_link(context).is_pending() {
            self.held.extend_from_slice(&buffer.filled()[before..]);
            buffer.set_filled(before);
            return Poll::Pending;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Link {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        std::task::ready!(self.poll_link(context))?;
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, parts)?;
        let bytes = match written {
            Poll::Ready(bytes) => bytes,
            // A full buffer counts as the largest backlog.
            Poll::Pending => usize::MAX,
        };
        self.adjust_timeout(bytes)?;
        written.map(Ok)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        std::task::ready!(self.poll_link(context))?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        std::task::ready!(self.poll_link(context))?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
