//! The end of a connection that makes calls.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::{StreamExt, stream};
use http::uri::PathAndQuery;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tonic::Status;
use tonic::body::Body;

use super::body::{IncomingBody, Received, frames_of};
use super::connection::{Connection, Side};
use super::frame::{CallId, Frame};
use crate::environment::{PeerRequest, PeerResponse};

/// Pings find a process that has stopped with a call open.
#[derive(Clone, Copy)]
pub(crate) struct KeepAlive {
    /// After so much silence a ping is sent.
    pub(crate) interval: Duration,
    /// How long its answer may take.
    pub(crate) timeout: Duration,
}

type NewCall = (PeerRequest, mpsc::UnboundedSender<Received>);

/// Makes calls on one connection. That is closed when all clones are dropped and no call is open.
#[derive(Clone)]
pub(crate) struct Caller(mpsc::UnboundedSender<NewCall>);

impl Caller {
    /// Starts the task of a connection.
    pub(crate) fn start(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, keep_alive: KeepAlive) -> Self {
        let (sender, new_calls) = mpsc::unbounded_channel();
        let connection = Connection::new(Side::Client, stream);
        tokio::spawn(Client { connection, new_calls, last_id: 0 }.run(keep_alive));
        Self(sender)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    /// Makes a call, whose metadata are not sent. Dropping this future or the body of the response cancels it.
    pub(crate) async fn call(self, request: PeerRequest) -> Result<PeerResponse, Status> {
        let (incoming, mut body) = IncomingBody::channel();
        // An error drops the sender, which tells the body.
        let _ = self.0.send((request, incoming));
        let headers = body.headers().await?;
        let mut response = PeerResponse::new(Body::new(body));
        *response.headers_mut() = headers;
        Ok(response)
    }
}

struct Client<S> {
    connection: Connection<S>,
    new_calls: mpsc::UnboundedReceiver<NewCall>,
    last_id: CallId,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Client<S> {
    async fn run(mut self, keep_alive: KeepAlive) {
        let (mut timer, mut pinged_at) = (pin!(sleep(keep_alive.interval)), None);
        let ended = poll_fn(|context| {
            if self.connection.poll_receive(context)?.is_ready() {
                return Poll::Ready(Err(io::Error::other("the server makes a call")));
            }
            while timer.as_mut().poll(context).is_ready() {
                let (now, received_at) = (Instant::now(), self.connection.received_at);
                if pinged_at.take().is_some_and(|at| received_at < at) {
                    return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "no answer to a ping")));
                }
                let next = if now < received_at + keep_alive.interval {
                    received_at + keep_alive.interval
                } else if self.connection.has_calls() {
                    self.connection.queue(0, Frame::Ping)?;
                    pinged_at = Some(now);
                    now + keep_alive.timeout
                } else {
                    now + keep_alive.interval
                };
                timer.as_mut().reset(next);
            }
            let has_callers = self.take_new_calls(context);
            std::task::ready!(self.connection.poll_send(context))?;
            if has_callers || self.connection.has_calls() { Poll::Pending } else { Poll::Ready(Ok(())) }
        });
        if let Err(error) = ended.await {
            // First, so that who learns of the failure finds the connection closed.
            drop(self.new_calls);
            self.connection.fail(&error);
        }
    }

    /// False when all callers are gone.
    fn take_new_calls(&mut self, context: &mut Context<'_>) -> bool {
        while let Poll::Ready(call) = self.new_calls.poll_recv(context) {
            let Some((request, incoming)) = call else { return false };
            let path = request.uri().path_and_query().cloned().unwrap_or_else(|| PathAndQuery::from_static("/"));
            let reader = incoming.clone();
            let frames = stream::iter([Frame::Open(path)]).chain(frames_of(request.into_body()));
            let until_dropped = frames.chain(stream::pending()).take_until(async move { reader.closed().await });
            self.last_id += 1;
            self.connection.add(self.last_id, incoming, until_dropped.chain(stream::iter([Frame::Cancel])));
        }
        true
    }
}
