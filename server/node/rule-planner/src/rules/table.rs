//! The constant part of the nftables table `trireme`, and the keywords that differ between IP
//! families.

use api_kinds::networking::cidr::Family;

use crate::local_node::{DNS_PORT, POD_LINK_PREFIX, VXLAN_PORT};

/// The first byte in the mark of a connection whose endpoint may be on any node. It is arbitrary,
/// and tells our marks from others'.
pub const CLUSTER_SCOPE: u32 = 0x5400_0000;
/// The first byte in the mark of a connection whose endpoint is on this node, and sees the client's
/// address.
pub(super) const LOCAL_SCOPE: u32 = 0x5500_0000;

/// The name of a family's tables and headers.
pub(super) fn keyword(family: Family) -> &'static str {
    if family == Family::V4 { "ip" } else { "ip6" }
}

pub(super) fn address_type(family: Family) -> &'static str {
    if family == Family::V4 { "ipv4_addr" } else { "ipv6_addr" }
}

/// An element of an interval set. Some versions of `nft` refuse a range of one port.
pub(super) fn port_range(first: u16, last: u16) -> String {
    if first == last { first.to_string() } else { format!("{first}-{last}") }
}

pub(super) fn creation_script(family: Family) -> String {
    include_str!("table.nft")
        .replace("$dns_refusals", &dns_refusals_chain(family))
        .replace("$ip", keyword(family))
        .replace("$addr", address_type(family))
        .replace("$loopback", if family == Family::V4 { "127.0.0.0/8" } else { "::1/128" })
        .replace("$pod_link", POD_LINK_PREFIX)
        .replace("$vxlan_port", &VXLAN_PORT.to_string())
        .replace("$cluster_scope", &CLUSTER_SCOPE.to_string())
        .replace("$local_scope", &LOCAL_SCOPE.to_string())
}

/// The chain that drops the kernel's refusals of DNS queries.
fn dns_refusals_chain(family: Family) -> String {
    let (icmp, ip_header_bytes) = if family == Family::V4 { ("icmp", 20) } else { ("icmpv6", 40) };
    // The refused packet's destination port follows the ICMP header, its IP header and its source
    // port.
    let quoted_port_bit = (8 + ip_header_bytes + 2) * 8;
    include_str!("dns_refusals.nft")
        .replace("$icmp", icmp)
        .replace("$quoted_port_bit", &quoted_port_bit.to_string())
        .replace("$dns_port", &DNS_PORT.to_string())
}

/// The script for `nft -f` that deletes the table of a family, if it exists.
pub fn deletion_script(family: Family) -> String {
    format!("add table {0} trireme\ndelete table {0} trireme\n", keyword(family))
}

/// A script that changes nothing, and fails when the table of a family is missing. Listing the
/// tables instead would make nft read all their elements.
pub fn probe_script(family: Family) -> String {
    format!("add chain {} trireme refuse\n", keyword(family))
}

/// Whether the mark of a connection says that these rules have translated it.
pub fn is_translated(mark: u32) -> bool {
    matches!(mark & 0xff00_0000, CLUSTER_SCOPE | LOCAL_SCOPE)
}
