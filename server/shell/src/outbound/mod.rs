//! The API's dialer over real sockets: HTTP/1.1 with kept connections, TLS, upgrades, and tunnels through agents.

mod agent_tunnels;
mod dialer;
mod front_proxy;
mod pool;
#[cfg(test)]
mod tests;
mod tls;
mod tunnel;

pub use agent_tunnels::AgentTunnels;
pub use dialer::NetworkDialer;
