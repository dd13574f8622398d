//! A TCP connection to a peer, with faults that tests inject.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::Notify;

use crate::environment::faults::Faults;
use crate::transport::socket;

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
    /// Connects to the first address that answers. Waits for ever while the link is cut, so callers set a timeout.
    pub(crate) async fn connect(addresses: &[SocketAddr], ends: Ends, faults: Option<Arc<Faults>>) -> io::Result<Self> {
        if let Some(faults) = &faults {
            std::future::poll_fn(|context| faults.poll_link(ends.from, ends.to, ends.carries_entries, context)).await;
        }
        let stream = TcpStream::connect(addresses).await?;
        socket::set_options(&stream)?;
        Ok(Self { stream, faults, ends, held: Vec::new(), disconnected: None })
    }

    /// Sets who is notified when this connection is dropped.
    pub(crate) fn notifies(mut self, disconnected: Option<Arc<Notify>>) -> Self {
        self.disconnected = disconnected;
        self
    }

    pub(crate) fn stream(&self) -> &TcpStream {
        &self.stream
    }

    /// Pending while the link is cut.
    fn poll_link(&self, context: &Context<'_>) -> Poll<()> {
        match &self.faults {
            Some(faults) => faults.poll_link(self.ends.from, self.ends.to, self.ends.carries_entries, context),
            None => Poll::Ready(()),
        }
    }
}

impl AsyncRead for Link {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        std::task::ready!(self.poll_link(context));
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
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        std::task::ready!(self.poll_link(context));
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        std::task::ready!(self.poll_link(context));
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        std::task::ready!(self.poll_link(context));
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
