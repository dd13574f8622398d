//! PreBind of DynamicResources: protects a claim, writes its allocation and its consumer, and waits for devices that a driver
//! must attach first (KEP-5007).

use std::sync::Arc;
use std::time::Duration;

use api_json::{Value, json};
use api_kinds::path::{has, items, text};

use crate::cache::{Objects, Resource, key_of};
use crate::framework::{Action, Request, Reservation, Step};
use crate::model::{Pod, strings};

const FINALIZER: &str = "resource.kubernetes.io/delete-protection";

/// Reserves an allocated claim for a pod. With `pod_status` it is the claim for extended resources, which may not exist yet.
pub fn reserve(claim: Value, pod: &Arc<Pod>, pod_status: Option<Value>, timeout: Duration) -> Reservation {
    let mut binding = ClaimBinding { wanted: claim.clone(), pod: pod.clone(), pod_status, timeout };
    let pre_bind = Box::new(move |objects: &Objects, wall_us| binding.next(objects, wall_us));
    Reservation { plugin: "DynamicResources", resource: Resource::ResourceClaim, assumed: claim, timeout, pre_bind }
}

pub fn consumers(claim: &Value) -> &[Value] {
    items(&claim["status"], "reservedFor")
}

pub fn is_reserved_for(claim: &Value, pod: &Pod) -> bool {
    consumers(claim).iter().any(|consumer| text(consumer, "uid") == pod.uid)
}

/// Takes the devices from a claim that no other pod uses.
pub fn deallocate(claim: &Value, pod: &Pod) -> Option<Request> {
    let is_idle = has(&claim["status"], "allocation") && consumers(claim).iter().all(|one| text(one, "uid") == pod.uid);
    let patch = json!({"status": {"allocation": null, "reservedFor": null, "devices": null}});
    is_idle.then(|| Request::patch(Resource::ResourceClaim, claim, "status", patch))
}

/// For each condition that the claim's devices list in a field, whether the driver reports it true.
fn conditions<'a>(claim: &'a Value, field: &'a str) -> impl Iterator<Item = bool> {
    super::allocation::results(claim).iter().flat_map(move |result| {
        let status = items(&claim["status"], "devices").iter().find(|status| identity(status) == identity(result));
        let reported = items(status.unwrap_or_default(), "conditions");
        strings(result, field).map(|name| reported.iter().any(|one| one["type"] == name && one["status"] == "True"))
    })
}

/// Whether a driver has given up on attaching a device of the claim.
pub fn has_failed(claim: &Value) -> bool {
    conditions(claim, "bindingFailureConditions").any(|is_true| is_true)
}

fn identity(device: &Value) -> [&str; 4] {
    ["driver", "pool", "device", "shareID"].map(|field| text(device, field))
}

struct ClaimBinding {
    wanted: Value,
    pod: Arc<Pod>,
    /// Taken when it is written.
    pod_status: Option<Value>,
    timeout: Duration,
}

impl ClaimBinding {
    fn next(&mut self, objects: &Objects, wall_us: i64) -> Step {
        let (resource, key) = (Resource::ResourceClaim, key_of(&self.wanted["metadata"]));
        let claim = match objects.stored(resource, &key) {
            Some(claim) if self.is_as_assumed(claim) => claim,
            None if self.pod_status.is_some() => {
                return Step::Write(Request { resource, key, action: Action::Create(self.wanted.clone()) });
            }
            _ => return Step::Failed(format!("resourceclaim {key} was changed or deleted in the meantime")),
        };
        if !is_reserved_for(claim, &self.pod) {
            return Step::Write(self.write(claim, wall_us));
        }
        if let Some(status) = self.pod_status.take() {
            let patch = json!({"metadata": {"uid": self.pod.uid}, "status": {"extendedResourceClaimStatus": status}});
            let key = self.pod.class.key_of(&self.pod.name);
            return Step::Write(Request { resource: Resource::Pod, key, action: Action::Patch("status", patch) });
        }
        if has_failed(claim) {
            return Step::Failed(format!("resourceclaim {key}: device binding failed"));
        }
        if conditions(claim, "bindingConditions").all(|is_true| is_true) {
            return Step::Done;
        }
        let since_us = api_kinds::time::parse(text(&claim["status"]["allocation"], "allocationTimestamp"));
        let is_overdue =
            since_us.is_some_and(|since_us| i128::from(wall_us - since_us) > self.timeout.as_micros() as i128);
        match deallocate(claim, &self.pod).filter(|_| is_overdue) {
            Some(request) => {
                // An allocation with a timestamp is one that was stored: without it, the attempt ends.
                self.wanted = claim.clone();
                Step::Write(request)
            }
            None => Step::Wait,
        }
    }

    /// Whether the stored claim has the assumed devices, or is yet to get them.
    fn is_as_assumed(&self, claim: &Value) -> bool {
        let (metadata, wanted) = (&claim["metadata"], &self.wanted);
        let is_same = wanted["metadata"].get("uid").map_or_else(|| self.pod.owns(claim), |uid| metadata["uid"] == *uid);
        let devices = |claim| super::allocation::results(claim).iter().map(identity);
        let has_devices = if has(&claim["status"], "allocation") {
            devices(claim).eq(devices(wanted))
        } else {
            !has(&wanted["status"]["allocation"], "allocationTimestamp")
        };
        is_same && has_devices && !has(metadata, "deletionTimestamp")
    }

    fn write(&self, claim: &Value, wall_us: i64) -> Request {
        let finalizers = items(&claim["metadata"], "finalizers");
        if !finalizers.contains(&FINALIZER.into()) {
            let finalizers = [finalizers, &[FINALIZER.into()]].concat();
            return Request::patch(Resource::ResourceClaim, claim, "", json!({"metadata": {"finalizers": finalizers}}));
        }
        let consumer = json!({"resource": "pods", "name": self.pod.name, "uid": self.pod.uid});
        let consumers = [consumers(claim), &[consumer]].concat();
        let mut status = json!({"reservedFor": consumers});
        if !has(&claim["status"], "allocation") {
            status["allocation"] = self.wanted["status"]["allocation"].clone();
            status["allocation"]["allocationTimestamp"] = api_kinds::time::rfc3339(wall_us).into();
        }
        Request::patch(Resource::ResourceClaim, claim, "status", json!({"status": status}))
    }
}
