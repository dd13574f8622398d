//! The server side of the peer protocol: the listener, the gRPC service, and what a member answers.

pub(crate) mod append;
pub(crate) mod forward;
pub(crate) mod grpc;
pub(crate) mod handlers;
pub(crate) mod listener;
pub(crate) mod read_index;
