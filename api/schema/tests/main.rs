//! Tests of decoding, patches and server-side apply.

mod decoding;
mod properties;
mod protobuf;
mod replay;
mod yaml;
