//! What both ends of a connection do: send the frames of their calls within the window, and hand out those that arrive.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures::stream::{AbortHandle, BoxStream, SelectAll, abortable};
use futures::{SinkExt, Stream, StreamExt};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::codec::{Encoder, Framed};
use tonic::Status;

use super::WINDOW_BYTES;
use super::body::{ReadBytes, Received, WindowShare};
use super::frame::{CallId, Frame, FrameCodec, PAYLOAD_BYTES_MAX};

/// The side of a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Client,
    Server,
}

/// A connection with its open calls.
pub(super) struct Connection<S> {
    side: Side,
    framed: Framed<S, FrameCodec>,
    calls: BTreeMap<CallId, Call>,
    outgoing: SelectAll<BoxStream<'static, (CallId, Frame)>>,
    /// The bytes of data that may still be sent. The last message may exceed them.
    window: i64,
    read: Arc<ReadBytes>,
    /// When the last frame arrived, or the connection was opened.
    pub(super) received_at: Instant,
}

/// An open call. Dropping it ends its outgoing frames.
struct Call {
    incoming: mpsc::UnboundedSender<Received>,
    outgoing: AbortHandle,
}

impl Drop for Call {
    fn drop(&mut self) {
        self.outgoing.abort();
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    pub(super) fn new(side: Side, stream: S) -> Self {
        Self {
            side,
            framed: Framed::new(stream, FrameCodec),
            calls: BTreeMap::new(),
            outgoing: SelectAll::new(),
            window: WINDOW_BYTES.into(),
            read: Arc::default(),
            received_at: Instant::now(),
        }
    }

    pub(super) fn has_calls(&self) -> bool {
        !self.calls.is_empty()
    }

    /// Adds a call: where its incoming frames go, and the frames to send.
    pub(super) fn add(
        &mut self,
        id: CallId,
        incoming: mpsc::UnboundedSender<Received>,
        frames: impl Stream<Item = Frame> + Send + 'static,
    ) {
        let (frames, outgoing) = abortable(frames.map(move |frame| (id, frame)));
        self.outgoing.push(frames.boxed());
        self.calls.insert(id, Call { incoming, outgoing });
    }

    /// Queues a frame for [`Connection::poll_send`].
    pub(super) fn queue(&mut self, id: CallId, frame: Frame) -> io::Result<()> {
        FrameCodec.encode((id, frame), self.framed.write_buffer_mut())
    }

    /// Hands out the frames that have arrived, up to the next one that opens a call.
    pub(super) fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<io::Result<(CallId, http::Uri)>> {
        loop {
            let closed = || io::Error::new(io::ErrorKind::UnexpectedEof, "the peer has closed the connection");
            let (id, frame) = ready!(self.framed.poll_next_unpin(context)).ok_or_else(closed)??;
            self.received_at = Instant::now();
            match frame {
                Frame::Open(path) => return Poll::Ready(Ok((id, path.into()))),
                Frame::WindowUpdate(bytes) => self.window = self.window.saturating_add(bytes.into()),
                Frame::Ping => self.queue(0, Frame::WindowUpdate(0))?,
                frame => self.deliver(id, frame),
            }
        }
    }

    fn deliver(&mut self, id: CallId, frame: Frame) {
        let is_last = ends_call(&frame, self.side == Side::Client);
        let share = WindowShare { bytes: data_bytes(&frame), read: self.read.clone() };
        if let Some(call) = self.calls.get(&id) {
            // An error: nobody reads this call any longer.
            let _ = call.incoming.send(Ok((frame, share)));
        }
        if is_last {
            self.calls.remove(&id);
        }
    }

    /// Sends what the calls have ready. It is ready when the stream has taken all of that.
    pub(super) fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            let is_full = self.gather(context)?;
            if let Poll::Ready(bytes) = self.read.poll_update(context) {
                self.queue(0, Frame::WindowUpdate(bytes))?;
            }
            ready!(SinkExt::<(CallId, Frame)>::poll_flush_unpin(&mut self.framed, context))?;
            if !is_full {
                return Poll::Ready(Ok(()));
            }
            // A buffer that has held a large message is not kept.
            *self.framed.write_buffer_mut() = bytes::BytesMut::new();
        }
    }

    /// Queues the frames that are ready; true when there may be more than the buffer takes.
    fn gather(&mut self, context: &mut Context<'_>) -> io::Result<bool> {
        while self.framed.write_buffer().len() < PAYLOAD_BYTES_MAX {
            if self.window <= 0 {
                return Ok(false);
            }
            let Poll::Ready(Some((id, frame))) = self.outgoing.poll_next_unpin(context) else { return Ok(false) };
            self.window -= i64::from(data_bytes(&frame));
            if ends_call(&frame, self.side == Side::Server) {
                self.calls.remove(&id);
            }
            self.queue(id, frame)?;
        }
        Ok(true)
    }

    /// Ends all calls with the error that has ended the connection.
    pub(super) fn fail(self, error: &io::Error) {
        for call in self.calls.values() {
            // An error: nobody reads this call any longer.
            let _ = call.incoming.send(Err(Status::unavailable(error.to_string())));
        }
    }
}

fn ends_call(frame: &Frame, is_from_server: bool) -> bool {
    matches!((frame, is_from_server), (Frame::End(_), true) | (Frame::Cancel, false))
}

fn data_bytes(frame: &Frame) -> u32 {
    let Frame::Data(bytes) = frame else { return 0 };
    u32::try_from(bytes.len()).unwrap_or(u32::MAX)
}
