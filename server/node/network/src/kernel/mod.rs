//! The kernel's interfaces.

pub mod arp;
pub mod challenge_ack;
pub mod conntrack;
pub mod firewall;
mod framing;
pub mod netlink;
pub mod nft;
pub mod nft_monitor;
pub mod route_monitor;
pub mod sysctl;
#[cfg(test)]
mod tests;
pub mod wireguard;
