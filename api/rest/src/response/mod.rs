//! Responses: the form and encoding that the client accepts, compression, and warnings.

pub(crate) mod accounted;
pub(crate) mod compression;
pub(crate) mod items;
pub(crate) mod list;
pub(crate) mod negotiation;
pub(crate) mod pretty;
pub(crate) mod stall;
pub(crate) mod table;
pub(crate) mod warning;
mod writer;
mod yaml;

pub(crate) use writer::{json, typed};
