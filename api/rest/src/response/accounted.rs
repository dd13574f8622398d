//! Responses that count against their tenant's allowance until the client has taken them.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use http::header::CONTENT_ENCODING;
use http_body::{Body as _, Frame, SizeHint};

use crate::request::allowance::Held;

/// A whole body up to this size is sent without being counted: it is no more than what its stream takes anyway.
const UNCOUNTED_BYTES_MAX: u64 = 16 << 10;
/// The tables and the window of a gzip encoder.
const ENCODER_BYTES: usize = 320 << 10;

/// An extension of a response: the share of its request, and the bytes that its body has made already.
#[derive(Clone)]
struct ResponseShare(Arc<Held>);

/// Passes a request's share on to its response, unless that is small.
pub(crate) fn mark(mut held: Held, response: &mut Response) {
    let bytes = response.body().size_hint().exact();
    if held.is_counted() && bytes.is_none_or(|bytes| bytes > UNCOUNTED_BYTES_MAX) {
        // The work is done, so the response is sent even beyond the limit. The tenant's next request is refused.
        held.force(usize::try_from(bytes.unwrap_or(0)).unwrap_or(0));
        response.extensions_mut().insert(ResponseShare(Arc::new(held)));
    }
}

/// Counts the body of a marked response in its last form, chunk by chunk.
pub(crate) fn count(mut response: Response) -> Response {
    let Some(ResponseShare(request)) = response.extensions_mut().remove() else { return response };
    let mut encoder = request.sibling();
    if response.headers().contains_key(CONTENT_ENCODING) {
        encoder.force(ENCODER_BYTES);
    }
    response.map(|body| Body::new(CountedBody { body, request, _encoder: encoder, is_first: true }))
}

struct CountedBody {
    body: Body,
    request: Arc<Held>,
    _encoder: Held,
    is_first: bool,
}

impl http_body::Body for CountedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let is_whole = std::mem::take(&mut self.is_first) && self.body.size_hint().exact().is_some();
        let data = match ready!(Pin::new(&mut self.body).poll_frame(context)) {
            Some(Ok(frame)) if frame.is_data() => frame.into_data().unwrap_or_default(),
            other => return Poll::Ready(other),
        };
        let mut share = self.request.sibling();
        if is_whole {
            share.force(data.len());
        } else if let Err(status) = share.grow(data.len()) {
            return Poll::Ready(Some(Err(axum::Error::new(status.message))));
        }
        Poll::Ready(Some(Ok(Frame::data(share.attach(data)))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
