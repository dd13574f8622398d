//! Watches over a WebSocket, one event a message, for clients that cannot read a stream (browsers).

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;

use api_memory::{Delivery, MemoryStage};
use axum::body::Body;
use axum::extract::ws::WebSocketUpgrade;
use axum::extract::{FromRequestParts, Request};
use axum::response::{IntoResponse, Response};
use futures::{SinkExt, StreamExt, stream};
use http::{StatusCode, header};
use http_body_util::BodyExt;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use panic_boundary::{Part, contain_future};
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

use super::watch::{WatchStart, begin};
use crate::authorization::watch_permit::WatchPermit;
use crate::request::{Context, Query, allowance};
use crate::response::negotiation::{Encoding, ResponseFormat};
use crate::response::stall::STALL_LIMIT;
use crate::{Api, Status};

/// The limit for a client's messages. It is ample: clients send only control frames, which have at
/// most 125 bytes.
const MESSAGE_BYTES_MAX: usize = 4096;
/// Events are sent in fragments of this size, because the socket's write buffer grows to the
/// largest frame and never shrinks.
const FRAGMENT_BYTES: usize = 32 << 10;
/// In a protobuf stream, each event follows its length.
const LENGTH_PREFIX_BYTES: usize = 4;

type Socket = WebSocketStream<TokioIo<Upgraded>>;

/// Whether a request asks for a WebSocket.
pub(crate) fn is_requested(request: &Request) -> bool {
    let upgrade = request.headers().get(header::UPGRADE).and_then(|value| value.to_str().ok());
    upgrade.is_some_and(|upgrade| upgrade.eq_ignore_ascii_case("websocket"))
}

pub(crate) async fn serve(
    api: Arc<Api>,
    context: Context,
    name: &str,
    query: &Query,
    format: ResponseFormat,
    request: Request,
) -> Result<Response, Status> {
    let (parts, _) = request.into_parts();
    // axum checks the handshake, but its socket cannot send fragments.
    let checked = WebSocketUpgrade::from_request_parts(&mut parts.clone(), &()).await;
    drop(checked.map_err(|refused| Status::bad_request(refused.to_string()))?);
    let accept = derive_accept_key(
        parts.headers.get(header::SEC_WEBSOCKET_KEY).map_or(&[], |key| key.as_bytes()),
    );

    let mut events = match begin(&api, &context, name, query, format).await? {
        WatchStart::Refused(event) => Body::from(event),
        WatchStart::Watcher(watcher) => {
            Body::from_stream(stream::unfold(watcher, |mut watcher| async move {
                Some((Ok::<_, Infallible>(watcher.next_event().await?), watcher))
            }))
        }
    };
    if let Some(permit) = parts.extensions.get::<WatchPermit>() {
        events = permit.clone().guard(events);
    }
    // Events count against the client's memory. Each stays in one piece, to become one message.
    let account = api.tenants.current();
    let events = Delivery::paced(events, account.empty(MemoryStage::Work)).unsplit();

    let open_request = allowance::current();
    let upgrade = hyper::upgrade::on(http::Request::from_parts(parts, ()));
    tokio::spawn(async move {
        let _counted_until_the_end = open_request;
        let Ok(upgraded) = upgrade.await else { return };
        let limit = Some(MESSAGE_BYTES_MAX);
        let config = WebSocketConfig::default()
            .read_buffer_size(MESSAGE_BYTES_MAX)
            .max_message_size(limit)
            .max_frame_size(limit);
        let socket =
            Socket::from_raw_socket(TokioIo::new(upgraded), Role::Server, Some(config)).await;

        let watch = pin!(async {
            tokio::select! {
                _ = run(socket, events, format.encoding) => {}
                () = account.evicted() => {}
            }
        });
        drop(contain_future(Part::Request, watch).await);
    });

    let headers = [
        (header::CONNECTION, "upgrade"),
        (header::UPGRADE, "websocket"),
        (header::SEC_WEBSOCKET_ACCEPT, &accept),
    ];
    Ok((StatusCode::SWITCHING_PROTOCOLS, headers).into_response())
}

/// Sends the events, until they end or the client leaves. The result only serves `?`.
async fn run(mut socket: Socket, mut events: Delivery<Body>, encoding: Encoding) -> Option<()> {
    loop {
        tokio::select! {
            frame = events.frame() => match frame {
                Some(Ok(frame)) => send_event(&mut socket, frame.into_data().ok()?, encoding).await?,
                _ => return send(&mut socket, Message::Close(None)).await,
            },
            // Clients send nothing but the closing frame.
            received = socket.next() => if received?.ok()?.is_close() {
                return None;
            },
        }
    }
}

/// Sends an event as a message. In protobuf the length prefix of a stream is dropped: messages have
/// their own length.
async fn send_event(socket: &mut Socket, event: bytes::Bytes, encoding: Encoding) -> Option<()> {
    let (mut opcode, mut rest) = match encoding {
        Encoding::Protobuf => (Data::Binary, event.slice(LENGTH_PREFIX_BYTES..)),
        Encoding::Cbor => (Data::Binary, event),
        _ => (Data::Text, event),
    };
    while !rest.is_empty() {
        let fragment = rest.split_to(rest.len().min(FRAGMENT_BYTES));
        let frame = Frame::message(fragment, OpCode::Data(opcode), rest.is_empty());
        send(socket, Message::Frame(frame)).await?;
        opcode = Data::Continue;
    }
    Some(())
}

/// Sends a message; `None` when the connection has failed or stalls.
async fn send(socket: &mut Socket, message: Message) -> Option<()> {
    timeout(STALL_LIMIT, socket.send(message)).await.ok()?.ok()
}
