//! Bodies of requests and responses: sent part by part, and received part by part.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::Body as _;
use tokio::sync::{mpsc, watch};
use tonic::Status;
use tonic::body::Body;

use super::{BodyPart, Direction, Frame, Network};

/// A body whose parts arrive one by one. It fails when the stream closes before the end.
pub(super) struct ReceivedBody {
    parts: mpsc::UnboundedReceiver<BodyPart>,
    ended: bool,
    /// Resets the stream when the body is dropped before its end.
    reset: Option<ResetOnDrop>,
}

impl ReceivedBody {
    /// A body that receives these parts.
    pub(super) fn new(
        parts: mpsc::UnboundedReceiver<BodyPart>,
        reset: Option<ResetOnDrop>,
    ) -> Self {
        Self { parts, ended: false, reset }
    }
}

impl http_body::Body for ReceivedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<http_body::Frame<Bytes>, Status>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        let part = std::task::ready!(self.parts.poll_recv(context));
        Poll::Ready(match part {
            Some(BodyPart::Data(data)) => Some(Ok(http_body::Frame::data(data))),
            Some(BodyPart::Trailers(trailers)) => Some(Ok(http_body::Frame::trailers(trailers))),
            Some(BodyPart::End) => {
                self.ended = true;
                self.reset = None;
                None
            }
            None => {
                self.ended = true;
                self.reset = None;
                Some(Err(Status::unavailable("the connection broke")))
            }
        })
    }
}

/// Tells the server that the client no longer waits for the response.
pub(super) struct ResetOnDrop {
    pub(super) network: Arc<Network>,
    pub(super) stream: u64,
}

impl Drop for ResetOnDrop {
    fn drop(&mut self) {
        self.network.lock().send(self.stream, Direction::ToServer, Frame::Reset);
    }
}

/// Sends a body part by part, until it ends or the stream closes.
pub(super) async fn send_body(
    network: Arc<Network>,
    stream: u64,
    direction: Direction,
    mut body: Body,
    mut closed: watch::Receiver<()>,
) {
    loop {
        let frame = tokio::select! {
            biased;
            // Nothing is ever sent on it: it changes when it closes.
            _ = closed.changed() => return,
            frame = std::future::poll_fn(|context| Pin::new(&mut body).poll_frame(context)) => frame,
        };
        let part = match frame {
            None => BodyPart::End,
            Some(Ok(frame)) => match frame.into_data() {
                Ok(data) => BodyPart::Data(data),
                Err(frame) => match frame.into_trailers() {
                    Ok(trailers) => BodyPart::Trailers(trailers),
                    Err(_) => continue,
                },
            },
            Some(Err(_)) => return network.lock().send(stream, direction, Frame::Reset),
        };
        let is_end = matches!(part, BodyPart::End);
        network.lock().send(stream, direction, Frame::Body(direction, part));
        if is_end {
            return;
        }
    }
}
