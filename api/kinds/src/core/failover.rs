//! Failover of pods by self-fencing: the names and times that nodes and the leader agree on.
//!
//! A node stops a pod with the annotation [`WITHIN`] when it cannot renew its Lease. The leader
//! waits for longer than that, and deletes the pod. `docs/decisions/project/self-fencing.md` has
//! the argument.

use std::ops::RangeInclusive;

use api_duration::{HOUR_NS, SECOND_NS};

/// A pod's annotation: the time after its node's failure within which the pod must run elsewhere.
pub const WITHIN: &str = "trireme.io/failover-within";
/// The condition of such a pod. It is true when the node has promised to stop the pod in time.
pub const CONDITION: &str = "trireme.io/SelfFencing";
/// The annotation of a node's Lease that repeats its `renewTime`. It differs when the last renewal
/// came from an agent that keeps no such promise, such as a stock kubelet.
pub const RENEWED: &str = "trireme.io/self-fencing";
/// The annotation of a node's Lease with a lower bound, in microseconds, on the time since its last
/// renewal. The leader writes it, and every renewal removes it.
pub const SILENT_US: &str = "trireme.io/silent-microseconds";
/// The name of the leader's controller, which alone may write [`SILENT_US`].
pub const CONTROLLER_NAME: &str = "pod-failover-controller";
/// The NoSchedule taint of a node whose pods were failed over, until it renews its Lease.
pub const TAINT: &str = "trireme.io/lease-expired";

/// With less than 15 s, a restart of the agent or the loss of one master would stop pods.
const ALLOWED_NS: RangeInclusive<i64> = 15 * SECOND_NS..=24 * HOUR_NS;

/// The time of the annotation [`WITHIN`]. The steps of a failover are fifteenths of it, counted
/// from a renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Failover {
    within_ms: u32,
}

impl Failover {
    /// What [`Failover::parse`] takes, for error messages.
    pub const EXPECTED: &str = "must be a duration from 15s to 24h, such as 30s or 2m";

    /// Reads the value of the annotation.
    pub fn parse(text: &str) -> Option<Self> {
        let ns = api_duration::parse_ns(text).filter(|ns| ALLOWED_NS.contains(ns))?;
        Some(Self { within_ms: u32::try_from(ns / 1_000_000).ok()? })
    }

    /// The interval at which the node renews its Lease.
    pub fn renew_us(self) -> i64 {
        self.fifteenths_us(1)
    }

    /// When the agent signals the pod's containers to stop.
    pub fn stop_us(self) -> i64 {
        self.fifteenths_us(7)
    }

    /// When the watchdog kills the pod's processes.
    pub fn kill_us(self) -> i64 {
        self.fifteenths_us(9)
    }

    /// When the leader deletes the pod. The margin allows for a node's clock that runs a tenth too
    /// slowly, and for the kill to take effect. The rest of the time is for the replacement's
    /// start.
    pub fn release_us(self) -> i64 {
        self.fifteenths_us(11)
    }

    fn fifteenths_us(self, count: i64) -> i64 {
        i64::from(self.within_ms) * 1000 * count / 15
    }
}

impl std::fmt::Display for Failover {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}s", f64::from(self.within_ms) / 1000.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_has_a_unit_and_is_from_15_s_to_a_day() {
        for (text, shown) in
            [("15s", "15s"), ("1m30s", "90s"), ("15500ms", "15.5s"), ("24h", "86400s")]
        {
            let failover = Failover::parse(text).expect(text);
            assert_eq!((&*failover.to_string(), Failover::parse(shown)), (shown, Some(failover)));
        }
        for text in ["", "15", "14.9s", "-20s", "25h", "1d", "true", "99999999999999999999h"] {
            assert_eq!(Failover::parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_slow_node_kills_a_second_before_the_leader_deletes() {
        for text in ["15s", "17s", "5m", "24h"] {
            let failover = Failover::parse(text).unwrap();
            assert!(failover.kill_us() * 10 / 9 + 1_000_000 <= failover.release_us(), "{text}");
        }
    }
}
