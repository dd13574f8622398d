//! The API's dialer over real sockets: HTTP/1.1 with kept connections, TLS, upgrades, and tunnels
//! through agents.

mod abrupt_close;
mod agent_tunnels;
mod dialer;
mod front_proxy;
mod pool;
mod signatures;
#[cfg(test)]
mod tests;
mod tls;
mod tunnel;

pub use agent_tunnels::{AgentTunnel, AgentTunnels};
pub use dialer::NetworkDialer;
