//! The ServiceCIDR controller: a deleted range stays for as long as a Service has an address that no other range holds.

use api_json::json;
use api_kinds::networking::cidr::{IpNet, has_host, parse_all};
use api_kinds::networking::ip_address::IP_ADDRESS;
use api_kinds::networking::service_cidr::SERVICE_CIDR;
use api_kinds::path::{has, items};
use api_kinds::time::rfc3339;

use crate::objects::Object;
use crate::{Change, Controller, Intent, Key, Now, Plan, View};

pub(crate) static CONTROLLER: Controller =
    Controller::new("service-cidr-controller", wakes, reconcile).of(&SERVICE_CIDR);

const FINALIZER: &str = "networking.k8s.io/service-cidr-finalizer";
/// A deleted range is looked at after this, and then so often: a master that lags may still allocate from it.
const GRACE_US: i64 = 5_000_000;
const IN_USE: &str =
    "There are still IPAddresses referencing the ServiceCIDR, please remove them or create a new ServiceCIDR";

fn wakes(_: &View, change: &Change) -> Vec<Key> {
    Vec::from_iter(change.is(&SERVICE_CIDR).then(|| change.key.clone()))
}

fn reconcile(view: &View, key: &Key, now: &Now) -> Plan {
    let Some(range) = view.object(&SERVICE_CIDR, key) else { return Plan::default() };
    match (range.meta.deleting, range.meta.has_finalizer(FINALIZER)) {
        (false, false) => Plan::of([Intent::add_finalizer(&SERVICE_CIDR, range.meta, FINALIZER)]),
        (false, true) => Plan::of(set_ready(range, "True", "", "Kubernetes Service CIDR is ready", now)),
        (true, true) => release(view, range, now),
        (true, false) => Plan::default(),
    }
}

fn release(view: &View, range: Object<'_>, now: &Now) -> Plan {
    let deleted = now.observe(range.meta.uid.clone());
    let grace_ends = now.until(&deleted, GRACE_US);
    let intent = match is_needed(view, range) {
        true => set_ready(range, "False", "Terminating", IN_USE, now),
        false => grace_ends.is_none().then(|| Intent::remove_finalizer(&SERVICE_CIDR, range.meta, FINALIZER)),
    };
    Plan { again_at_us: grace_ends.or(Some(now.wall_us + GRACE_US)), observation: Some(deleted), ..Plan::of(intent) }
}

fn is_needed(view: &View, range: Object<'_>) -> bool {
    let staying = view.list(&SERVICE_CIDR, "").filter(|(_, other)| !has(&other["metadata"], "deletionTimestamp"));
    let others: Vec<_> = staying.flat_map(|(_, other)| parse_all(&other["spec"], "cidrs")).collect();
    let own = parse_all(range.spec(), "cidrs");
    let holds = |ranges: &[IpNet], address| ranges.iter().any(|range| has_host(*range, address));
    let mut addresses = view.entries(&IP_ADDRESS, "").filter_map(|(key, _)| key.name.parse().ok());
    addresses.any(|address| holds(&own, address) && !holds(&others, address))
}

fn set_ready(range: Object<'_>, status: &str, reason: &str, message: &str, now: &Now) -> Option<Intent> {
    let (ready, mut conditions): (Vec<_>, Vec<_>) =
        items(range.status(), "conditions").iter().cloned().partition(|condition| condition["type"] == "Ready");
    let time = rfc3339(now.wall_us);
    conditions.push(
        json!({"type": "Ready", "status": status, "reason": reason, "message": message, "lastTransitionTime": time}),
    );
    ready.iter().all(|ready| ready["status"] != status).then(|| range.set_status(json!({"conditions": conditions})))
}
