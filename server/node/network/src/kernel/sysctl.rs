//! The settings below `/proc/sys/net`.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result};
use api_kinds::networking::cidr::Family;

/// Settings of connection tracking. A node works without them, so one that cannot be written is no error.
const CONNTRACK: [(&str, &str); 2] = [
    // A segment out of the window would pass untranslated, and the client would reset the connection.
    ("netfilter/nf_conntrack_tcp_be_liberal", "1"),
    // An hour, as kube-proxy sets it. After the kernel's minute, the answer to a client that has closed its half is lost.
    ("netfilter/nf_conntrack_tcp_timeout_close_wait", "3600"),
];

pub fn enable_forwarding(families: &BTreeSet<Family>, uplink: &str) -> Result<()> {
    write("ipv4/ip_forward", "1")?;
    if families.contains(&Family::V6) {
        // A router ignores advertisements unless it is told otherwise, and the machine would lose its default route.
        let advertisements = format!("ipv6/conf/{uplink}/accept_ra");
        if is(&advertisements, "1") {
            write(&advertisements, "2")?;
        }
        write("ipv6/conf/all/forwarding", "1")?;
    }
    for (name, value) in CONNTRACK {
        if let Err(error) = write(name, value) {
            tracing::debug!("{error:#}");
        }
    }
    Ok(())
}

/// Writes a setting unless it has the value: in a container it may be right, and read-only.
pub fn write(name: &str, value: &str) -> Result<()> {
    if is(name, value) {
        return Ok(());
    }
    fs::write(format!("/proc/sys/net/{name}"), value)
        .with_context(|| format!("setting /proc/sys/net/{name} to {value}"))
}

fn is(name: &str, value: &str) -> bool {
    fs::read_to_string(format!("/proc/sys/net/{name}")).is_ok_and(|present| present.trim() == value)
}
