//! Rewrites of what clients send, made before hyper reads it: requests that it refuses and the
//! servers of Kubernetes and etcd take.

pub mod authority;
#[cfg(test)]
mod chunked_reader;
mod hpack;
mod http2_frame;
mod huffman;
pub mod long_uri;

pub use http2_frame::PREFACE as HTTP2_PREFACE;
