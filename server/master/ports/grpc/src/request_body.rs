//! Limits on the bodies of gRPC calls. tonic reads a message before any code of ours sees the call,
//! and waits for it without a limit.

use std::sync::Arc;
use std::time::Duration;

use api_memory::{Account, BodyError, MemoryStage};
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use tonic::Status;
use tonic::metadata::MetadataMap;

use crate::deadline::deadline;
use crate::rest_call::{no_room, refusal};
use crate::txn::check_operations;
use crate::{gzip, response_body, transact};

/// The largest message of an administrator, or of a user with a grant of keys: what a proposal may
/// hold, and a little for its envelope.
pub(super) const REQUEST_BYTES_MAX: usize = 17 << 20;
/// The copies of such a message: decoded, in the command, in the log entry, and on the way to
/// another member.
const REQUEST_COPIES: usize = 4;
/// The largest message about an object: gRPC's default, which is above the limit of a REST body,
/// and the message's prefix.
const OBJECT_BYTES_MAX: usize = (4 << 20) + gzip::HEAD_BYTES;
/// The largest message of a call that needs no credentials. A request to join has two certificate
/// requests of 1 to 2 KB.
pub(super) const SMALL_BYTES_MAX: usize = 16 << 10;
/// How long such a message may take: as long as the handshake before it.
const SMALL_TIME_LIMIT: Duration = Duration::from_secs(10);

/// The account of a call's connection.
pub(super) fn account(call: &http::Extensions) -> Account {
    call.get().cloned().expect("the server adds it to each request")
}

/// Reads the message of a call once its sender is known, against the sender's allowance.
pub(super) async fn read_authenticated(
    State(api): State<Arc<api_rest::Api>>,
    call: Request,
    next: Next,
) -> Response {
    let deadline = deadline(&MetadataMap::from_headers(call.headers().clone()));
    let is_transaction = call.uri().path() == transact::PATH;
    let read = match api.read_authenticated(call, OBJECT_BYTES_MAX, deadline).await {
        // A compressed body is read a second time, inflated. Its memory stays reserved meanwhile.
        Ok((call, _reservation)) if gzip::is_used(&call) => {
            let call = gzip::inflate(call, OBJECT_BYTES_MAX);
            api.read_authenticated(call, OBJECT_BYTES_MAX, deadline).await
        }
        read => read,
    };
    match read {
        Ok((call, reservation)) => {
            let account = reservation.account().clone();
            // The request to the Kubernetes API reserves its body itself.
            drop(reservation);
            serve(account, call, next).await
        }
        Err(status) if is_transaction && status.code == 413 => transact::too_large().into_http(),
        Err(status) => refusal(status).into_http(),
    }
}

/// Refuses a transaction over objects whose message, which has been read, has too many fields to be
/// decoded.
pub(super) async fn count_fields(call: Request, next: Next) -> Response {
    let (head, body) = call.into_parts();
    let checked = match to_bytes(body, OBJECT_BYTES_MAX).await {
        Ok(message) => transact::check_size(message.get(gzip::HEAD_BYTES..).unwrap_or_default())
            .map(|()| message),
        Err(error) => Err(Status::internal(error.to_string())),
    };
    match checked {
        Ok(message) => next.run(Request::from_parts(head, message.into())).await,
        Err(refusal) => refusal.into_http(),
    }
}

/// Reads the message of an administrator or a grantee, and waits for the memory to work on it.
pub(super) async fn read_large(
    account: Account,
    call: Request,
    next: Next,
) -> Result<Response, Status> {
    let deadline = deadline(&MetadataMap::from_headers(call.headers().clone()));
    let (head, body) = gzip::inflate(call, REQUEST_BYTES_MAX).into_parts();
    let mut reservation = account.empty(MemoryStage::Data);
    let read = tokio::time::timeout_at(
        deadline.into(),
        reservation.read_body(body, gzip::HEAD_BYTES + REQUEST_BYTES_MAX),
    )
    .await;
    let message = read
        .map_err(|_| Status::deadline_exceeded("the message did not arrive in time"))?
        .map_err(|error| match error {
            BodyError::TooLong => Status::out_of_range(format!(
                "the message is larger than {REQUEST_BYTES_MAX} bytes"
            )),
            BodyError::NoRoom(refusal) => no_room(refusal),
            BodyError::Broken(error) => Status::from_error(error.into()),
        })?;

    if head.uri.path() == "/trireme.v1.Store/Txn" {
        check_operations(message.get(gzip::HEAD_BYTES..).unwrap_or_default())?;
    }

    let _work = account
        .reserve(MemoryStage::Work, message.len() * REQUEST_COPIES, deadline)
        .await
        .map_err(no_room)?;
    drop(reservation);
    Ok(serve(account, Request::from_parts(head, Body::from(message)), next).await)
}

async fn serve(account: Account, call: Request, next: Next) -> Response {
    response_body::deliver(next.run(call).await, account)
}

/// Reads the message of a call that needs no credentials.
pub(super) async fn read_small(call: Request, next: Next) -> Response {
    let (head, body) = gzip::inflate(call, SMALL_BYTES_MAX).into_parts();
    match tokio::time::timeout(SMALL_TIME_LIMIT, to_bytes(body, SMALL_BYTES_MAX)).await {
        Ok(Ok(message)) => next.run(Request::from_parts(head, Body::from(message))).await,
        Ok(Err(error)) => {
            Status::resource_exhausted(format!("cannot read the message: {error}")).into_http()
        }
        Err(_) => Status::deadline_exceeded("the message did not arrive in time").into_http(),
    }
}
