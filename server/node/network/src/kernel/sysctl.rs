//! The settings below `/proc/sys/net`.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result};
use api_kinds::networking::cidr::Family;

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
    // A segment out of the window would pass untranslated, and the client would reset the connection.
    if let Err(error) = write("netfilter/nf_conntrack_tcp_be_liberal", "1") {
        tracing::debug!("{error:#}");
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
