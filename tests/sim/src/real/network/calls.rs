//! Calls over the network: from the client's request to the server's port, and back.

use std::sync::Arc;

use raft_node::environment::{BoxFuture, PeerRequest, PeerResponse};
use tokio::sync::{mpsc, oneshot};
use tonic::Status;
use tonic::body::Body;

use super::body::{ReceivedBody, ResetOnDrop, send_body};
use super::{Delivery, Direction, Frame, Network};
use crate::common::tasks::ProcessId;

impl Network {
    /// Makes a call. Has to be called on the runtime of the client.
    pub fn call(
        self: &Arc<Self>,
        client: ProcessId,
        server: u64,
        lane: usize,
        call: PeerRequest,
    ) -> BoxFuture<'static, Result<PeerResponse, Status>> {
        let (request, body) = call.into_parts();
        let (response, responded) = oneshot::channel();
        let (response_body, parts) = mpsc::unbounded_channel();
        let (stream, closed) =
            self.lock().open(client, server, lane, response_body, Some(response), request);
        tokio::spawn(send_body(self.clone(), stream, Direction::ToServer, body, closed));
        let reset = ResetOnDrop { network: self.clone(), stream };
        Box::pin(async move {
            match responded.await {
                Ok(Ok(response)) => Ok(PeerResponse::from_parts(
                    response,
                    Body::new(ReceivedBody::new(parts, Some(reset))),
                )),
                Ok(Err(status)) => Err(status),
                Err(_) => Err(Status::unavailable("the connection broke")),
            }
        })
    }

    /// Advances the time, and delivers all frames that are due.
    pub fn advance(self: &Arc<Self>, now_us: u64) -> Vec<Delivery> {
        self.lock().now_us = now_us;
        self.break_cut_connections(now_us);
        loop {
            let due = {
                let mut connections = self.lock();
                match connections.queue.first_entry() {
                    Some(entry) if entry.key().0 <= now_us => entry.remove(),
                    _ => break,
                }
            };
            let (stream, direction, frame) = due;
            self.deliver(stream, direction, frame);
        }
        std::mem::take(&mut self.lock().deliveries)
    }

    fn deliver(self: &Arc<Self>, number: u64, direction: Direction, frame: Frame) {
        let ended = {
            let mut connections = self.lock();
            let (what, size) = frame.summary();
            let Some(stream) = connections.streams.get_mut(&number) else { return };
            let (client, server) = (stream.client, stream.server);
            let at = if direction == Direction::ToServer { server.0 } else { client.0 };
            connections.deliveries.push((at, what, number, size));
            match frame {
                Frame::Request(request) => {
                    drop(connections);
                    return self.serve(number, server, *request);
                }
                Frame::Body(Direction::ToServer, part) => {
                    connections.deliver_to_server(number, part);
                    None
                }
                Frame::Body(Direction::ToClient, part) => {
                    connections.deliver_to_client(number, part)
                }
                Frame::Response(response) => {
                    connections.deliver_response(number, *response);
                    None
                }
                Frame::Refuse(why) => {
                    let mut stream = connections.streams.remove(&number);
                    if let Some(response) =
                        stream.as_mut().and_then(|stream| stream.response.take())
                    {
                        // The caller may have given up.
                        let _ = response.send(Err(Status::unavailable(why)));
                    }
                    stream
                }
                Frame::Reset => connections.streams.remove(&number),
            }
        };
        // Dropping a stream wakes tasks, and a dropped body may send: the lock must be free.
        drop(ended);
    }

    /// A request arrives: it is served on the runtime of the process that listens.
    fn serve(self: &Arc<Self>, number: u64, server: ProcessId, request: http::request::Parts) {
        let (port, handle, parts, closed) = {
            let mut connections = self.lock();
            let listener =
                connections.listeners.get(&server.0).filter(|listener| listener.start == server.1);
            let Some((port, handle)) =
                listener.map(|listener| (listener.port.clone(), listener.handle.clone()))
            else {
                connections.send(number, Direction::ToClient, Frame::Refuse("connection refused"));
                return;
            };
            let Some(stream) = connections.streams.get_mut(&number) else { return };
            let Some(parts) = stream.at_server.take() else { return };
            (port, handle, parts, stream.closed.clone())
        };
        let call = PeerRequest::from_parts(request, Body::new(ReceivedBody::new(parts, None)));
        let network = self.clone();
        handle.spawn(async move {
            let mut over = closed.clone();
            let answer = async {
                let (response, body) = port(call).await.into_parts();
                network.lock().send(
                    number,
                    Direction::ToClient,
                    Frame::Response(Box::new(response)),
                );
                send_body(network.clone(), number, Direction::ToClient, body, closed).await;
            };
            tokio::select! {
                biased;
                // Nothing is ever sent on it: it changes when it closes.
                _ = over.changed() => {}
                () = answer => {}
            }
        });
    }
}
