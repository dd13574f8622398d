//! Conditional requests for documents: a client that has one is not sent it again.

use axum::body::Body;
use axum::response::Response;
use http::{HeaderMap, HeaderValue, StatusCode, header};

use crate::request::header::text;
use crate::response::typed;

/// Whether the client has the document of this hash.
pub(super) fn is_known(request: &HeaderMap, hash: &str) -> bool {
    text(request, header::IF_NONE_MATCH).trim_matches('"') == hash
}

/// The response with a document, or 304 without one.
pub(super) fn respond(media_type: &'static str, hash: &str, body: Option<Body>) -> Response {
    let code = if body.is_some() { StatusCode::OK } else { StatusCode::NOT_MODIFIED };
    let mut response = typed(code, media_type, body.unwrap_or_default(), &[]);
    if let Ok(tag) = HeaderValue::try_from(format!("\"{hash}\"")) {
        response.headers_mut().insert(header::ETAG, tag);
    }
    response.headers_mut().insert(header::VARY, HeaderValue::from_static("Accept"));
    response
}
