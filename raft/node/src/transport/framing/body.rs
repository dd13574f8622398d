//! Bodies of requests and responses, as the frames of a call.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::task::AtomicWaker;
use futures::{Stream, stream};
use http::HeaderMap;
use http_body_util::BodyExt;
use tokio::sync::mpsc;
use tonic::Status;
use tonic::body::Body;

use super::WINDOW_BYTES;
use super::frame::Frame;

/// So many bytes are worth a window update.
const UPDATE_BYTES: u32 = WINDOW_BYTES / 8;

/// The bytes that have left a connection's queues since its last window update.
#[derive(Default)]
pub(super) struct ReadBytes {
    count: AtomicU32,
    connection: AtomicWaker,
}

impl ReadBytes {
    /// Takes the count when it is worth a window update.
    pub(super) fn poll_update(&self, context: &Context<'_>) -> Poll<u32> {
        self.connection.register(context.waker());
        if self.count.load(Ordering::Acquire) < UPDATE_BYTES {
            return Poll::Pending;
        }
        Poll::Ready(self.count.swap(0, Ordering::AcqRel))
    }
}

/// The part of the window that a queued frame takes, until it is read or dropped.
pub(super) struct WindowShare {
    pub(super) bytes: u32,
    pub(super) read: Arc<ReadBytes>,
}

impl Drop for WindowShare {
    fn drop(&mut self) {
        if self.read.count.fetch_add(self.bytes, Ordering::AcqRel) + self.bytes >= UPDATE_BYTES {
            self.read.connection.wake();
        }
    }
}

/// A frame for a call, or why the connection has failed.
pub(super) type Received = Result<(Frame, WindowShare), Status>;

/// The frames that arrive for a call.
pub(super) struct IncomingBody {
    frames: mpsc::UnboundedReceiver<Received>,
    has_ended: bool,
}

impl IncomingBody {
    pub(super) fn channel() -> (mpsc::UnboundedSender<Received>, Self) {
        let (sender, frames) = mpsc::unbounded_channel();
        (sender, Self { frames, has_ended: false })
    }

    /// Waits for the headers of a response.
    pub(super) async fn headers(&mut self) -> Result<HeaderMap, Status> {
        match std::future::poll_fn(|context| self.poll_next(context)).await? {
            Frame::Headers(headers) => Ok(headers),
            _ => Err(Status::internal("a response without headers")),
        }
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Frame, Status>> {
        let received = ready!(self.frames.poll_recv(context));
        Poll::Ready(received.unwrap_or_else(|| Err(Status::unavailable("the connection is closed"))).map(|it| it.0))
    }
}

impl http_body::Body for IncomingBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<http_body::Frame<Bytes>, Status>>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        let frame = ready!(self.poll_next(context));
        self.has_ended = !matches!(frame, Ok(Frame::Data(_)));
        Poll::Ready(match frame {
            Ok(Frame::Data(bytes)) => Some(Ok(http_body::Frame::data(bytes))),
            Ok(Frame::End(trailers)) if !trailers.is_empty() => Some(Ok(http_body::Frame::trailers(trailers))),
            Ok(Frame::End(_)) => None,
            Ok(Frame::Cancel) => Some(Err(Status::cancelled("the caller has given up"))),
            Ok(_) => Some(Err(Status::internal("headers inside of a body"))),
            Err(status) => Some(Err(status)),
        })
    }
}

/// The data of a body, and then its end. That of a body which fails has the status.
pub(super) fn frames_of(body: Body) -> impl Stream<Item = Frame> {
    stream::unfold(Some(body), |body| async move {
        let mut body = body?;
        let trailers = match body.frame().await.map(|frame| frame.map(http_body::Frame::into_data)) {
            Some(Ok(Ok(bytes))) => return Some((Frame::Data(bytes), Some(body))),
            Some(Ok(Err(frame))) => frame.into_trailers().unwrap_or_default(),
            Some(Err(status)) => status.into_http::<()>().into_parts().0.headers,
            None => HeaderMap::new(),
        };
        Some((Frame::End(trailers), None))
    })
}
