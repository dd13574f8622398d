//! Audit of gRPC calls that are served beside the API. Each is recorded as a request for its path.

use std::sync::Arc;

use axum::extract::Request;
use axum::response::Response;
use http::HeaderName;
use percent_encoding::percent_decode_str;

use super::record::Record;
use crate::authorization::Attributes;
use crate::request::header;
use crate::{Api, Identity, Status, StatusReason};

const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
const GRPC_MESSAGE: HeaderName = HeaderName::from_static("grpc-message");

/// The metadata of a failed transaction that has the index of its failed write.
pub const FAILED_WRITE: &str = "trireme-write";

/// A request extension: the call is audited.
#[derive(Clone, Copy, Debug)]
pub struct AuditedCall {
    /// Its verb, for the policy and the event.
    pub verb: &'static str,
}

/// Begins the record of a request, if it is an [`AuditedCall`] and the policy wants one.
pub(crate) fn begin(
    api: &Arc<Api>,
    sender: Option<&Identity>,
    request: &Request,
) -> Option<Box<Record>> {
    let AuditedCall { verb } = request.extensions().get()?;
    Record::begin(
        api,
        sender,
        Attributes { verb, path: request.uri().path(), ..Attributes::default() },
        request,
    )
}

/// Records a call whose authentication failed. Its message has not been read, so the event lacks
/// the call's own verb and object.
pub(crate) fn record_failed_login(api: &Arc<Api>, request: &Request, status: &Status) {
    let attributes =
        Attributes { verb: "post", path: request.uri().path(), ..Attributes::default() };
    if let Some(record) = Record::begin(api, None, attributes, request) {
        drop(record.respond(Err(status.clone())));
    }
}

/// Ends a record. A gRPC error is sent in the headers of a 200 response, and is recorded with the
/// equivalent HTTP status.
pub(crate) fn end(record: Record, answer: Result<Response, Status>) -> Response {
    match answer {
        Ok(response) => match refusal(&response) {
            Some(status) => {
                drop(record.respond(Err(status)));
                response
            }
            None => record.respond(Ok(response)),
        },
        refused => record.respond(refused),
    }
}

/// The gRPC error of a response, mapped to HTTP as in `google/rpc/code.proto`.
fn refusal(response: &Response) -> Option<Status> {
    let (code, reason) = match header::text(response.headers(), GRPC_STATUS) {
        "" | "0" => return None, // OK
        // INVALID_ARGUMENT, FAILED_PRECONDITION, OUT_OF_RANGE
        "3" | "9" | "11" => (400, StatusReason::BadRequest),
        "16" => (401, StatusReason::Unauthorized), // UNAUTHENTICATED
        "7" => (403, StatusReason::Forbidden),     // PERMISSION_DENIED
        "5" => (404, StatusReason::NotFound),      // NOT_FOUND
        "6" | "10" => (409, StatusReason::Conflict), // ALREADY_EXISTS, ABORTED
        "8" => (429, StatusReason::Unknown),       // RESOURCE_EXHAUSTED
        "12" => (501, StatusReason::Unknown),      // UNIMPLEMENTED
        "14" => (503, StatusReason::Unknown),      // UNAVAILABLE
        "4" => (504, StatusReason::Unknown),       // DEADLINE_EXCEEDED
        _ => (500, StatusReason::Unknown),
    };
    // The message may quote a Secret. The write's own event has it, unless it does.
    if let Some(index) = response.headers().get(FAILED_WRITE).and_then(|index| index.to_str().ok())
    {
        return Some(Status::new(code, reason, format!("write {index} has failed")));
    }
    let message =
        percent_decode_str(header::text(response.headers(), GRPC_MESSAGE)).decode_utf8_lossy();
    Some(Status::new(code, reason, message))
}
