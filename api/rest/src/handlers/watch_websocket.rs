//! Watches over a WebSocket, one event a message, for clients that cannot read a stream (browsers).

use std::pin::pin;
use std::sync::Arc;

use api_memory::{Reservation, SMALL_BYTES_MAX, Stage};
use axum::extract::ws::{Message, WebSocket, WebSocketUpgrade};
use axum::extract::{FromRequestParts, Request};
use axum::response::Response;
use bytes::Bytes;
use http::header;
use panic_boundary::{Part, contain_future};
use tokio::time::timeout;

use super::watch::{WatchStart, begin};
use crate::authorization::watch_permit::WatchPermit;
use crate::request::{Context, Query, allowance};
use crate::response::negotiation::{Encoding, ResponseFormat};
use crate::response::stall::STALL_LIMIT;
use crate::{Api, Status};

/// Clients send only control frames, which have at most 125 bytes.
const MESSAGE_BYTES_MAX: usize = 4096;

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
    let (mut parts, _) = request.into_parts();
    let upgrade = WebSocketUpgrade::from_request_parts(&mut parts, &()).await;
    let upgrade = upgrade.map_err(|refused| Status::bad_request(refused.to_string()))?;
    let upgrade = upgrade.read_buffer_size(MESSAGE_BYTES_MAX).max_message_size(MESSAGE_BYTES_MAX);
    let upgrade = upgrade.max_frame_size(MESSAGE_BYTES_MAX);
    let start = begin(&api, &context, name, query, format).await?;
    let open_request = allowance::current();
    let buffer = api.tenants.current().empty(Stage::Selection);
    let permit = parts.extensions.remove::<WatchPermit>();
    Ok(upgrade.on_upgrade(move |socket| async move {
        let _counted_until_the_end = open_request;
        let watch = pin!(async {
            tokio::select! {
                () = run(socket, start, format.encoding, buffer) => {}
                () = WatchPermit::revoked(permit) => {}
            }
        });
        drop(contain_future(Part::Request, watch).await);
    }))
}

/// `buffer` covers the socket's buffer, which keeps the size of the largest message. Without room for that the watch ends.
async fn run(mut socket: WebSocket, start: WatchStart, encoding: Encoding, mut buffer: Reservation) {
    let mut watcher = match start {
        WatchStart::Watcher(watcher) => watcher,
        WatchStart::Refused(event) => {
            let _ = socket.send(message(event, encoding)).await;
            return;
        }
    };
    loop {
        let sent = tokio::select! {
            event = watcher.next_event() => match event {
                Some(event) if event.len() <= SMALL_BYTES_MAX || buffer.try_grow_to(event.len()).is_ok() => {
                    let Ok(sent) = timeout(STALL_LIMIT, socket.send(message(event, encoding))).await else { return };
                    sent
                }
                _ => return drop(timeout(STALL_LIMIT, socket.send(Message::Close(None))).await),
            },
            // Clients send nothing but the closing frame.
            said = socket.recv() => match said {
                None | Some(Err(_) | Ok(Message::Close(_))) => return,
                Some(Ok(_)) => Ok(()),
            },
        };
        if sent.is_err() {
            return;
        }
    }
}

/// An event as a message. In protobuf the length prefix of a stream is dropped: messages have their own length.
fn message(event: Bytes, encoding: Encoding) -> Message {
    match encoding {
        Encoding::Protobuf => Message::Binary(event.slice(4..)),
        Encoding::Cbor => Message::Binary(event),
        _ => axum::extract::ws::Utf8Bytes::try_from(event).map_or(Message::Close(None), Message::Text),
    }
}
