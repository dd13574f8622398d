//! Extended resources that a DeviceClass provides: the scheduler makes a claim for the containers' requests (KEP-5004).

use std::cmp::Reverse;

use api_json::{Value, json};
use api_kinds::path::text;

use crate::cache::{Objects, Resource};
use crate::model::{Node, Pod};

/// Leaves room for the suffix within the 253 bytes of a name.
const POD_NAME_BYTES_MAX: usize = 200;

/// The DeviceClass of an extended resource: of several the newest, then the first by name.
pub fn device_class<'a>(resource: &str, objects: &'a Objects) -> Option<&'a Value> {
    if let ("deviceclass.resource.kubernetes.io", name) = resource.split_once('/')? {
        return objects.get(Resource::DeviceClass, name);
    }
    let classes = objects.all(Resource::DeviceClass).filter(|class| class["spec"]["extendedResourceName"] == resource);
    classes.min_by_key(|class| Reverse(text(&class["metadata"], "creationTimestamp")))
}

/// The claim for a pod's extended resources.
pub struct ExtendedClaim {
    pub claim: Value,
    /// The pod's `status.extendedResourceClaimStatus`.
    pub pod_status: Value,
}

/// The name of a pod's claim. It is derived, so that a new leader finds the claim of an unfinished attempt.
pub fn claim_name(pod: &Pod) -> String {
    let stem = pod.name.get(..POD_NAME_BYTES_MAX).unwrap_or(&pod.name).trim_end_matches('.');
    format!("{stem}-extended-resources-{}", pod.uid.get(..8).unwrap_or(&pod.uid))
}

/// The claim for the resources that a node does not advertise itself; `None` when there are none.
pub fn claim_for(pod: &Pod, node: &Node, objects: &Objects) -> Option<ExtendedClaim> {
    let (mut requests, mut mappings) = (Vec::new(), Vec::new());
    for (number, resource) in pod.class.request.extended.keys().enumerate() {
        let Some(class) = device_class(resource, objects).filter(|_| node.allocatable.get(resource) == 0) else {
            continue;
        };
        // Backwards: an init container borrows the devices of containers that start after it has ended.
        let mut later: Vec<(String, i64)> = Vec::new();
        for (position, container) in pod.class.containers.iter().enumerate().rev() {
            let mut map = |name: &str| {
                mappings.push(json!({"containerName": container.name, "resourceName": resource, "requestName": name}))
            };
            let mut count = container.request.get(resource);
            for (name, lent) in later.iter().filter(|_| !container.keeps_running) {
                if count > 0 {
                    map(name);
                    count -= lent;
                }
            }
            if count > 0 {
                let name = format!("container-{position}-request-{number}");
                let exactly = json!({"deviceClassName": class["metadata"]["name"], "allocationMode": "ExactCount", "count": count});
                requests.push(json!({"name": name, "exactly": exactly}));
                map(&name);
                later.push((name, count));
            }
        }
    }
    (!requests.is_empty()).then(|| ExtendedClaim {
        claim: claim(pod, &requests),
        pod_status: json!({"resourceClaimName": claim_name(pod), "requestMappings": mappings}),
    })
}

fn claim(pod: &Pod, requests: &[Value]) -> Value {
    json!({
        "apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim",
        "metadata": {
            "name": claim_name(pod), "namespace": pod.namespace(),
            "annotations": {"resource.kubernetes.io/extended-resource-claim": "true"},
            "ownerReferences": [{"apiVersion": "v1", "kind": "Pod", "name": pod.name, "uid": pod.uid, "controller": true}],
        },
        "spec": {"devices": {"requests": requests}},
    })
}
