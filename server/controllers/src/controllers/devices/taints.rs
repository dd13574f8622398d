//! The taints of allocated devices: from their driver's ResourceSlices, and from DeviceTaintRules.

use api_json::Value;
use api_kinds::path::{items, text};
use api_kinds::resource::device_taint_rule::DEVICE_TAINT_RULE;
use api_kinds::resource::slice::RESOURCE_SLICE;
use serde::Deserialize;

use crate::objects::{Pod, Toleration};
use crate::{Index, Key, View};

/// The devices that a claim has been allocated.
pub(super) fn allocated(claim: &Value) -> &[Value] {
    items(&claim["status"]["allocation"]["devices"], "results")
}

/// Driver, pool and name of an allocated device.
pub(super) fn id(device: &Value) -> [&str; 3] {
    ["driver", "pool", "device"].map(|field| text(device, field))
}

/// Whether a rule applies to a device. A rule without a selector applies to none.
pub(super) fn selects(rule: &Value, device: [&str; 3]) -> bool {
    let selector = &rule["spec"]["deviceSelector"];
    selector.is_object() && id(selector).into_iter().zip(device).all(|(wanted, own)| wanted.is_empty() || wanted == own)
}

/// All taints of an allocated device.
pub(super) fn of<'a>(view: &'a View, device: &'a Value) -> impl Iterator<Item = &'a Value> {
    let [driver, pool, name] = id(device);
    let published = view
        .objects(&RESOURCE_SLICE, Index::TaintedSlices(driver.to_owned()))
        .filter(move |slice| slice.spec()["pool"]["name"] == pool)
        .flat_map(|slice| items(slice.spec(), "devices"))
        .filter(move |published| published["name"] == name)
        .flat_map(|published| items(published, "taints"));
    let rules = view.list(&DEVICE_TAINT_RULE, "").filter(move |(_, rule)| selects(rule, id(device)));
    published.chain(rules.map(|(_, rule)| &rule["spec"]["taint"]))
}

/// How long the claim of an allocated device tolerates a taint with the effect NoExecute; `None` for ever.
pub(super) fn limit_us(device: &Value, taint: &Value) -> Option<i64> {
    Toleration::limit_us(&Vec::<Toleration>::deserialize(&device["tolerations"]).unwrap_or_default(), taint)
}

/// Whether a pod is on a node, and not on its way out.
pub(super) fn is_evictable(pod: &Pod) -> bool {
    pod.active() && !pod.node.is_empty()
}

/// The pods that use a claim.
pub(super) fn users<'a>(view: &'a View, claim: &Key) -> impl Iterator<Item = Key> + use<'a> {
    view.pods_by(Index::PodsOfResourceClaim(claim.clone())).filter(|pod| is_evictable(pod)).map(|pod| pod.meta.key())
}
