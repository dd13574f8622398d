//! Node-pressure eviction: the choice of the pod to evict, and limits of local storage.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use api_types::View;
use api_types::core::{Pod, Volume};
use api_types::quantity::Quantity;

use super::pressure::Signal;
use crate::spec::containers;
use crate::spec::limits::{amounts, is_critical, pod_limits, pod_requests};
use crate::sync::Kill;

/// The pod to evict, of pods with their usage: first those above their request, then by priority,
/// then by the excess.
pub fn victim(signal: Signal, pods: &[(Pod, i64)]) -> Option<(&Pod, Kill)> {
    let resource = signal.resource();
    let (pod, _) =
        pods.iter().filter(|(pod, _)| !is_critical(pod)).min_by_key(|(pod, usage)| {
            let excess =
                usage.saturating_sub(pod_requests(pod).get(resource).copied().unwrap_or(0));
            (excess <= 0, pod.spec().priority().unwrap_or(0), Reverse(excess))
        })?;
    Some((
        pod,
        Kill { disruption: true, ..evicted(format!("The node was low on resource: {resource}.")) },
    ))
}

/// Bytes that a pod has on the node's disk.
#[derive(Clone, Debug, Default)]
pub struct StorageUsage {
    /// In each emptyDir.
    pub volumes: BTreeMap<String, i64>,
    /// In the writable layer and logs of each container.
    pub containers: BTreeMap<String, i64>,
}

impl StorageUsage {
    /// Whether a pod has a limit that makes it worth measuring.
    pub fn is_limited(pod: &Pod) -> bool {
        pod_limits(pod).contains_key(Signal::Disk.resource())
            || pod.spec().volumes().iter().any(|volume| size_limit(volume).is_some())
    }

    /// The sum.
    pub fn total(&self) -> i64 {
        self.volumes.values().chain(self.containers.values()).sum()
    }

    /// The eviction of a pod that uses more than one of its limits.
    pub fn violation(&self, pod: &Pod) -> Option<Kill> {
        let resource = Signal::Disk.resource();
        let of_volume = pod.spec().volumes().iter().find_map(|volume| {
            let (name, limit) = (volume.name(), volume.empty_dir().size_limit().json());
            (*self.volumes.get(name)? > size_limit(volume)?)
                .then(|| format!("Usage of EmptyDir volume {name:?} exceeds the limit {limit}."))
        });
        let of_container = containers::all(pod).find_map(|container| {
            (self.containers.get(container.name)?
                > amounts(container.spec.resources().limits()).get(resource)?)
            .then(|| {
                format!("Container {} exceeded its local ephemeral storage limit.", container.name)
            })
        });
        let of_pod = pod_limits(pod)
            .get(resource)
            .filter(|limit| self.total() > **limit)
            .map(|limit| format!("Pod ephemeral local storage usage exceeds the total limit of containers {limit}."));
        of_volume.or(of_container).or(of_pod).map(evicted)
    }
}

/// The `sizeLimit` of an emptyDir, in bytes.
pub fn size_limit(volume: &Volume) -> Option<i64> {
    volume.empty_dir().size_limit().quantity().map(Quantity::value).filter(|bytes| *bytes > 0)
}

/// The reason in the status of an evicted pod.
pub const EVICTED: &str = "Evicted";

fn evicted(message: String) -> Kill {
    Kill { grace_max_s: Some(0), ..Kill::new(EVICTED, message) }
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn pods_above_their_request_go_first_and_critical_ones_never() {
        let pod = |(name, priority, usage): (&str, i64, i64)| {
            let containers = json!([{"resources": {"requests": {"memory": "10"}}}]);
            (
                Pod::from_json(
                    json!({"name": name, "spec": {"priority": priority, "containers": containers}}),
                ),
                usage,
            )
        };
        let mut pods = [
            ("critical", 2_000_000_000, 99),
            ("within", 0, 5),
            ("high", 9, 99),
            ("small", 1, 11),
            ("large", 1, 50),
        ]
        .map(pod)
        .to_vec();
        while pods.len() > 1 {
            let chosen = victim(Signal::Memory, &pods).unwrap().0.clone();
            assert_eq!(chosen, pods.pop().unwrap().0);
        }
        assert!(victim(Signal::Memory, &pods).is_none());
    }
}
