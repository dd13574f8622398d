//! A small gRPC server over HTTP/2: frames, statuses and timeouts.
//!
//! Source: the gRPC project's "gRPC over HTTP2".

mod body;
mod frame;
mod lazy_message;
mod metadata;
mod requests;

pub use body::Body;
pub(crate) use body::{
    FrameStream, ResponseContent, into_content, lazy_response, status_response, stream_response,
    unary_response,
};
pub(crate) use frame::{PREFIX_LEN, append, decode, frame, unframe};
pub(crate) use lazy_message::LazyMessage;
pub(crate) use metadata::{require_leader, timeout};
pub(crate) use requests::{Requests, unary};
