//! The messages of `proto/plugins.proto`.

include!(concat!(env!("OUT_DIR"), "/plugins.rs"));
