//! Wire formats that masters and nodes parse without a library.
//!
//! They have a crate of their own so that `tests/fuzz` reaches them without building the servers.

pub mod rewrite;
pub mod spdy;
