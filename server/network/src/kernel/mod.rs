//! The kernel's interfaces.

pub mod arp;
pub mod conntrack;
pub mod netlink;
pub mod nft;
pub mod sysctl;
