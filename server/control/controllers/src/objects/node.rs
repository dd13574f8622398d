//! The fields of a Node that several controllers read.

use api_kinds::core::failover;
use api_kinds::core::serving::SUSPECTED;
use api_types::ConditionStatus;
use api_types::core::Node;

/// The label with a node's zone.
pub const ZONE: &str = "topology.kubernetes.io/zone";

/// What controllers conclude from a Node.
pub trait NodeExt {
    /// The status of the condition Ready; `None` before the node has reported one.
    fn readiness(&self) -> Option<ConditionStatus>;

    /// Whether it is Unknown although its grace period has not ended. Nothing irreversible may
    /// follow from that.
    fn is_suspected(&self) -> bool;

    /// Whether it has reported that it is not ready, or has been silent for its grace period.
    fn is_unready(&self) -> bool {
        matches!(self.readiness(), Some(ConditionStatus::False | ConditionStatus::Unknown))
            && !self.is_suspected()
    }

    /// Whether an administrator has declared that it is shut down: nothing has to wait for its
    /// kubelet.
    fn is_out_of_service(&self) -> bool;

    /// Whether it has been silent for so long that pods of it were failed over.
    fn is_lease_expired(&self) -> bool;

    /// The region and zone within which evictions are limited.
    fn failure_domain(&self) -> String;
}

impl NodeExt for Node {
    fn readiness(&self) -> Option<ConditionStatus> {
        self.status().conditions().status_of("Ready")
    }

    fn is_suspected(&self) -> bool {
        let ready = self.status().conditions().condition("Ready");
        ready.is_some_and(|ready| {
            ready.status() == Some(ConditionStatus::Unknown) && ready.reason() == SUSPECTED
        })
    }

    fn is_out_of_service(&self) -> bool {
        self.spec().taints().iter().any(|taint| taint.key() == "node.kubernetes.io/out-of-service")
    }

    fn is_lease_expired(&self) -> bool {
        self.spec().taints().iter().any(|taint| taint.key() == failover::TAINT)
    }

    fn failure_domain(&self) -> String {
        let labels = self.metadata().labels();
        let either = |beta: &str, name: &str| labels.get(beta).unwrap_or_else(|| labels.at(name));
        let region =
            either("failure-domain.beta.kubernetes.io/region", "topology.kubernetes.io/region");
        format!("{region}/{}", either("failure-domain.beta.kubernetes.io/zone", ZONE))
    }
}
