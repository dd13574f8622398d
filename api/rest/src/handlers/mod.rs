//! Handlers, one verb a file. Each works on a [`crate::request::Context`], so that HTTP and
//! controllers share it.

mod access_review;
pub(crate) mod component_status;
pub(crate) mod create;
pub(crate) mod decode;
pub(crate) mod delete;
pub(crate) mod delete_collection;
pub(crate) mod get;
pub(crate) mod list;
pub(crate) mod network_pods;
pub(crate) mod patch;
pub(crate) mod review;
mod selection;
pub(crate) mod update;
pub(crate) mod watch;
pub(crate) mod watch_websocket;
