//! Rewrites of requests that hyper refuses and the servers of Kubernetes and etcd take, made before hyper reads them.

pub mod authority;
#[cfg(test)]
mod chunked_reader;
mod hpack;
mod http2_frame;
pub mod long_uri;

pub use http2_frame::PREFACE as HTTP2_PREFACE;
