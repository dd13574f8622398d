//! Mirrors Endpoints that people write for a Service without a selector to EndpointSlices, which are all that proxies read.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use api_json::{Map, Value, json};
use api_kinds::core::endpoints::ENDPOINTS;
use api_kinds::core::service::SERVICE;
use api_kinds::networking::endpoint_slice::ENDPOINT_SLICE;

use super::slices::{MANAGED_BY, SERVICE_NAME};
use crate::size::{PLAN_BYTES_MAX, bytes_of};
use crate::{Change, Controller, Deletion, Intent, Key, Now, Plan, Target, View};

pub(crate) static CONTROLLER: Controller =
    Controller::new("endpointslicemirroring-controller", wakes, reconcile).of(&ENDPOINTS);

/// What `endpointslice.kubernetes.io/managed-by` says of a mirrored slice.
const MIRRORING: &str = "endpointslicemirroring-controller.k8s.io";
/// Addresses of a subset that are mirrored (`--mirroring-max-endpoints-per-subset`): as many as a slice can hold.
const ADDRESSES_MAX: usize = 1000;

/// Says `true` on Endpoints that are to be left alone.
const SKIP: &str = "endpointslice.kubernetes.io/skip-mirror";
/// On Endpoints that are a lock and no addresses.
const LEADER: &str = "control-plane.alpha.kubernetes.io/leader";
/// Annotations of Endpoints that say nothing of their slices.
const OWN_ANNOTATIONS: [&str; 2] =
    ["endpoints.kubernetes.io/last-change-trigger-time", "kubectl.kubernetes.io/last-applied-configuration"];

fn wakes(_: &View, change: &Change) -> Vec<Key> {
    if change.is(&SERVICE) || change.is(&ENDPOINTS) {
        return vec![change.key.clone()];
    }
    if !change.is(&ENDPOINT_SLICE) {
        return Vec::new();
    }
    let mirrored = change.both().filter(|meta| meta.labels.get(MANAGED_BY) == Some(MIRRORING));
    let mut keys: Vec<Key> =
        mirrored.filter_map(|meta| Some(Key::new(&meta.namespace, meta.labels.get(SERVICE_NAME)?))).collect();
    keys.dedup();
    keys
}

fn reconcile(view: &View, key: &Key, _now: &Now) -> Plan {
    let mut plan = Plan::default();
    // Slices of Endpoints that are gone are the garbage collector's.
    let Some(endpoints) = view.get(&ENDPOINTS, key) else { return plan };
    let uid = endpoints["metadata"]["uid"].as_str().unwrap_or_default();
    let slices = view.dependents(uid).filter(|(id, _)| std::ptr::eq(id.kind(), &ENDPOINT_SLICE));
    let slices = slices.filter_map(|(_, key)| Some((key.clone(), &**view.get(&ENDPOINT_SLICE, key)?)));
    let mut existing: Vec<(Key, &Value)> =
        slices.filter(|(_, slice)| slice["metadata"]["labels"][MANAGED_BY] == MIRRORING).collect();
    let mirror = if is_mirrored(view, key, endpoints) { Mirror::of(endpoints) } else { Mirror::default() };
    let mut wanted = Vec::new();
    for ((family, _), Slice { ports, endpoints: there }) in mirror.slices {
        let has_ports = |held: &Value| held["addressType"] == family && list(&held["ports"]) == list(&ports);
        let held = take(&mut existing, has_ports);
        wanted.push((held, family, ports, there));
    }
    let mut bytes = 0;
    for (held, family, ports, there) in wanted {
        // Each slice has all labels and annotations of the Endpoints.
        if bytes >= PLAN_BYTES_MAX {
            return plan;
        }
        let mut object = slice(endpoints, family, &ports, there.into_values().take(ADDRESSES_MAX).collect());
        // One that would go serves as well as a new one. The family of a slice never changes.
        let held = held.or_else(|| take(&mut existing, |held| held["addressType"] == object["addressType"]));
        let Some((slice, held)) = held else {
            bytes += bytes_of(&object);
            plan.push(Intent::Create { target: Target::of(&ENDPOINT_SLICE, &key.namespace, ""), object });
            continue;
        };
        if !is_same(held, &object) {
            bytes += bytes_of(&object);
            object["metadata"]["name"] = slice.name.clone().into();
            let target = Target::of(&ENDPOINT_SLICE, &slice.namespace, &slice.name);
            let at = view.meta(&ENDPOINT_SLICE, &slice).map_or(0, |meta| meta.revision);
            plan.push(Intent::Update { target, at, object });
        }
    }
    for (slice, held) in existing {
        let uid = held["metadata"]["uid"].as_str().map(str::to_owned);
        let deletion = Deletion { uid, ..Deletion::default() };
        plan.push(Intent::Delete { target: Target::of(&ENDPOINT_SLICE, &slice.namespace, &slice.name), deletion });
    }
    // Told with what was done, so that it is not told with every look.
    if !plan.intents.is_empty() && mirror.skipped > 0 {
        plan.push(too_many(key, uid, mirror.skipped));
    }
    plan
}

/// Takes the first slice out that fits.
fn take<'a>(slices: &mut Vec<(Key, &'a Value)>, fits: impl Fn(&Value) -> bool) -> Option<(Key, &'a Value)> {
    let place = slices.iter().position(|(_, slice)| fits(slice))?;
    Some(slices.remove(place))
}

/// Whether Endpoints are what slices are to show: of a Service without a selector, and neither a lock nor left alone on purpose.
fn is_mirrored(view: &View, key: &Key, endpoints: &Value) -> bool {
    let metadata = &endpoints["metadata"];
    let selects =
        |service: &Value| service["spec"]["selector"].as_object().is_some_and(|selector| !selector.is_empty());
    view.get(&SERVICE, key).is_some_and(|service| !selects(service))
        && metadata["labels"][SKIP] != "true"
        && metadata["annotations"][LEADER].is_null()
        && metadata["deletionTimestamp"].is_null()
}

/// What one slice is to hold.
#[derive(Default)]
struct Slice {
    ports: Value,
    /// By what tells them apart.
    endpoints: BTreeMap<String, Value>,
}

/// What slices are to hold.
#[derive(Default)]
struct Mirror {
    /// By family and ports.
    slices: BTreeMap<(&'static str, Arc<str>), Slice>,
    /// Addresses beyond what can be mirrored.
    skipped: usize,
}

impl Mirror {
    fn of(endpoints: &Value) -> Self {
        let mut mirror = Self::default();
        for subset in endpoints["subsets"].as_array().into_iter().flatten() {
            let ports = ports(subset);
            let ports_text = Arc::<str>::from(ports.to_string());
            let of = |field: &str, ready: bool| {
                subset[field].as_array().into_iter().flatten().map(move |address| (address, ready))
            };
            let all = of("addresses", true).chain(of("notReadyAddresses", false));
            for (index, (address, ready)) in all.enumerate() {
                if index >= ADDRESSES_MAX {
                    mirror.skipped += 1;
                    continue;
                }
                let ip = address["ip"].as_str().and_then(|ip| ip.parse::<IpAddr>().ok());
                let Some(ip) = ip.map(|ip| ip.to_canonical()) else { continue };
                let family = if ip.is_ipv4() { "IPv4" } else { "IPv6" };
                let slice = mirror.slices.entry((family, ports_text.clone()));
                let slice = slice.or_insert_with(|| Slice { ports: ports.clone(), ..Slice::default() });
                slice.endpoints.insert(address.to_string(), endpoint(address, ip, ready));
            }
        }
        mirror
    }
}

fn ports(subset: &Value) -> Value {
    let all = subset["ports"].as_array().into_iter().flatten().map(|port| {
        let mut mirrored = json!({
            "name": port["name"].as_str().unwrap_or_default(), "port": port["port"], "protocol": port["protocol"],
        });
        if !port["appProtocol"].is_null() {
            mirrored["appProtocol"] = port["appProtocol"].clone();
        }
        mirrored
    });
    all.collect()
}

fn endpoint(address: &Value, ip: IpAddr, ready: bool) -> Value {
    let mut endpoint = json!({"addresses": [ip.to_string()], "conditions": {"ready": ready}});
    for field in ["hostname", "nodeName", "targetRef"] {
        if !address[field].is_null() {
            endpoint[field] = address[field].clone();
        }
    }
    endpoint
}

fn slice(endpoints: &Value, family: &str, ports: &Value, there: Vec<Value>) -> Value {
    let metadata = &endpoints["metadata"];
    let map = |field: &str| metadata[field].as_object().cloned().unwrap_or_default();
    let mut labels = map("labels");
    labels.insert(SERVICE_NAME.to_owned(), metadata["name"].clone());
    labels.insert(MANAGED_BY.to_owned(), MIRRORING.into());
    let annotations: Map =
        map("annotations").into_iter().filter(|(name, _)| !OWN_ANNOTATIONS.contains(&name.as_str())).collect();
    let name = metadata["name"].as_str().unwrap_or_default();
    let mut slice = json!({
        "metadata": {
            "generateName": format!("{name}-"), "namespace": metadata["namespace"], "labels": labels,
            "ownerReferences": [{
                "apiVersion": "v1", "kind": "Endpoints", "name": name, "uid": metadata["uid"],
                "controller": true, "blockOwnerDeletion": true,
            }],
        },
        "addressType": family, "ports": ports, "endpoints": there,
    });
    if !annotations.is_empty() {
        slice["metadata"]["annotations"] = annotations.into();
    }
    slice
}

/// Whether a slice is as it is wanted.
fn is_same(held: &Value, wanted: &Value) -> bool {
    ["labels", "annotations"].iter().all(|field| held["metadata"][*field] == wanted["metadata"][*field])
        && ["ports", "endpoints"].iter().all(|field| list(&held[*field]) == list(&wanted[*field]))
}

/// A list; an empty one need not be there.
fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn too_many(key: &Key, uid: &str, skipped: usize) -> Intent {
    Intent::Event {
        regarding: Target::of(&ENDPOINTS, &key.namespace, &key.name),
        kind: "Endpoints",
        api_version: "v1".into(),
        uid: uid.to_owned(),
        severity: "Warning",
        reason: "TooManyAddressesToMirror",
        message: format!(
            "A max of {ADDRESSES_MAX} addresses can be mirrored to EndpointSlices per Endpoints subset. {skipped} addresses were skipped"
        ),
    }
}
