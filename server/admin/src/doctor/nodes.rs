//! Checks of the nodes, by what they report: conditions and clocks.

use api_json::Value;
use api_types::View;
use api_types::coordination::Lease;
use api_types::core::Node;

use super::findings::Findings;
use super::masters::SKEW_MAX_MS;

/// The conditions that are bad when true, and what to do.
const PRESSURES: [(&str, &str); 4] = [
    ("DiskPressure", "free space on it: it evicts pods"),
    ("MemoryPressure", "lower the pods' use of memory, or add some: it evicts pods"),
    ("PIDPressure", "find the pod that starts so many processes"),
    ("NetworkUnavailable", "`journalctl -u trireme-node` there says why"),
];
/// A node that has not renewed its lease for so long is not ready, so an older time on a ready node comes from its clock.
const LEASE_AGE_MAX_US: i64 = 60_000_000;

pub fn check(nodes: &[Value], leases: &[Value], now_us: i64, findings: &mut Findings) {
    for node in nodes.iter().map(Node::of) {
        let (name, conditions) = (node.metadata().name(), node.status().conditions());
        if !conditions.is_true("Ready") {
            let why = conditions.condition("Ready").map_or("", |it| it.message());
            findings.problem("nodes", format!("{name} is not ready: {why}"), "run `trireme doctor` on it");
            continue;
        }
        for (condition, advice) in PRESSURES.into_iter().filter(|(condition, _)| conditions.is_true(condition)) {
            findings.problem("nodes", format!("{name} has {condition}"), advice);
        }
        let lease = leases.iter().map(Lease::of).find(|lease| lease.metadata().name() == name);
        let age_us = lease.and_then(|lease| lease.spec().renew_time().us()).map(|renewed_us| now_us - renewed_us);
        if let Some(age_us) = age_us.filter(|age_us| !(-SKEW_MAX_MS * 1000..LEASE_AGE_MAX_US).contains(age_us)) {
            let text = format!("the clock of {name} differs from this machine's by about {} s", -age_us / 1_000_000);
            findings.problem("nodes", text, "timedatectl set-ntp true, on both");
        }
    }
    findings.otherwise("nodes", format!("{} ready", nodes.len()));
}
