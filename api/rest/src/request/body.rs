//! Request bodies: up to kube-apiserver's limit, within the request's time, and counted against the tenant's allowance.

use std::time::Instant;

use axum::body::Body;
use axum::extract::Request;
use bytes::{Bytes, BytesMut};
use http::header::CONTENT_TYPE;
use http_body::Body as _;
use http_body_util::BodyExt;

use super::allowance::{self, Held};
use super::header;
use crate::Status;

/// The largest body, as kube-apiserver's.
const BODY_BYTES_MAX: usize = 3 * 1024 * 1024;

/// A request extension: when the body must have arrived.
#[derive(Clone, Copy)]
pub(crate) struct BodyDeadline(pub(crate) Instant);

/// A request's body with its media type.
pub(crate) struct RequestBody {
    /// Without parameters; empty when the client names none.
    pub(crate) content_type: String,
    pub(crate) bytes: Bytes,
}

impl RequestBody {
    /// Reads the whole body of a request.
    pub(crate) async fn read(request: Request) -> Result<Self, Status> {
        let content_type = header::text(request.headers(), CONTENT_TYPE);
        let content_type = content_type.split(';').next().unwrap_or_default().trim().to_owned();
        // Only a request without a body lacks the extension.
        let deadline = request.extensions().get::<BodyDeadline>().map_or_else(Instant::now, |deadline| deadline.0);
        Ok(Self { content_type, bytes: Self::read_bytes(request.into_body(), deadline).await? })
    }

    /// Reads the bytes alone.
    pub(crate) async fn read_bytes(body: Body, deadline: Instant) -> Result<Bytes, Status> {
        read(body, BODY_BYTES_MAX, deadline, allowance::current()).await
    }
}

/// Reads a body. `held` grows with it, and lasts as long as the bytes.
pub(crate) async fn read(body: Body, bytes_max: usize, deadline: Instant, mut held: Held) -> Result<Bytes, Status> {
    let read = tokio::time::timeout_at(deadline.into(), collect(body, bytes_max, &mut held)).await;
    let late = |_| Status::timeout("Timeout: the body of the request did not arrive within the allotted timeout");
    Ok(held.attach(read.map_err(late)??))
}

async fn collect(mut body: Body, bytes_max: usize, held: &mut Held) -> Result<Bytes, Status> {
    let mut whole = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| Status::bad_request(format!("cannot read the body: {error}")))?;
        let data = frame.into_data().unwrap_or_default();
        if whole.len() + data.len() > bytes_max {
            return Err(Status::too_large(bytes_max));
        }
        if whole.is_empty() && body.is_end_stream() {
            return held.resize(data.len()).map(|()| data);
        }
        // Copied, for each small piece would keep a whole read buffer alive.
        whole.extend_from_slice(&data);
        held.resize(whole.capacity())?;
    }
    Ok(whole.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_body_over_the_limit_is_too_large() {
        let code = async |body: Body| {
            RequestBody::read(Request::new(body)).await.map_err(|status| status.code).map(|read| read.bytes.len())
        };
        assert_eq!(code(Body::from(vec![b' '; BODY_BYTES_MAX])).await, Ok(BODY_BYTES_MAX));
        assert_eq!(code(Body::from(vec![b' '; BODY_BYTES_MAX + 1])).await, Err(413));
        let broken = futures::stream::iter([Err::<Bytes, _>(std::io::Error::other("length limit exceeded"))]);
        assert_eq!(code(Body::from_stream(broken)).await, Err(400), "by type, not by text");
    }
}
