//! Objects of the API, reduced to what the network depends on. Only parsed values reach a rule,
//! never an object's text.

mod endpoint_slice;
mod name;
mod network_policy;
mod node;
mod pod;
mod port;
mod service;

pub(crate) use endpoint_slice::{Endpoint, EndpointSlice};
pub use name::Name;
pub(crate) use network_policy::{Direction, NetworkPolicy, Peer, PolicyPort, PolicyRule};
pub use node::{Node, WIREGUARD_KEY};
pub(crate) use pod::Pod;
pub(crate) use port::Port;
pub use port::Protocol;
pub(crate) use service::Service;
