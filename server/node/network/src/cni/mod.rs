//! The CNI plugin. The runtime starts this binary as `plugin`, which passes the call to the
//! `server` in the running agent.

mod call;
pub mod install;
pub mod plugin;
mod sandboxes;
pub mod server;
pub mod test_pod;
mod veth;

pub use sandboxes::{Sandboxes, remove_links};
