//! The EndpointSlices of a Service. An endpoint stays in its slice, so that a change of one pod rewrites one slice: every
//! node reads each write.

use std::collections::BTreeMap;

use api_json::{Value, json};
use api_kinds::networking::endpoint_slice::ENDPOINT_SLICE;
use api_kinds::path::{items, text};

use super::backends::{self, Backend, Family};
use crate::controllers::ownership::managed_by;
use crate::intent::merge_patch;
use crate::objects::Object;
use crate::view::id_of;
use crate::{Intent, Plan, Target, View};

/// Endpoints of one slice (`--max-endpoints-per-slice`).
const PER_SLICE: usize = 100;
/// The label of a slice that names its Service.
pub(super) const SERVICE_NAME: &str = "kubernetes.io/service-name";
/// The label of a slice that names its controller.
pub(super) const MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";
const MANAGER: &str = "endpointslice-controller.k8s.io";

/// A slice as it should be.
#[derive(Default)]
struct Slice<'a> {
    stored: Option<Object<'a>>,
    ports: Vec<Value>,
    endpoints: Vec<Value>,
}

/// Plans the writes of a Service's slices.
pub(super) fn reconcile(view: &View, service: Object<'_>, families: &[Family<'_>], plan: &mut Plan) {
    let mut spare: Vec<Object<'_>> = view
        .dependents(&service.meta.uid)
        .filter(|(id, _)| *id == id_of(&ENDPOINT_SLICE))
        .filter_map(|(_, key)| view.object(&ENDPOINT_SLICE, key))
        .filter(|slice| slice.meta.labels.get(MANAGED_BY) == Some(MANAGER) && !slice.meta.deleting)
        .collect();
    for family in families {
        let groups = backends::by_ports(service, &family.backends).into_iter();
        let mut slices: Vec<_> =
            groups.flat_map(|(ports, group)| pack(family.name, &ports, &group, &mut spare)).collect();
        if slices.is_empty() {
            // A placeholder tells a Service without pods from one that was not reconciled yet.
            slices.push(Slice::default());
        }
        for mut slice in slices {
            // One update is cheaper than a deletion and a creation. The family of a slice is immutable.
            let reusable = spare.iter().position(|stored| stored.json["addressType"] == family.name);
            slice.stored = slice.stored.or_else(|| reusable.map(|at| spare.remove(at)));
            plan.intents.extend(write(service, family.name, slice));
        }
    }
    plan.intents.extend(spare.iter().map(|slice| Intent::delete(slice.kind, slice.meta)));
}

/// Distributes backends with equal ports over slices. Stored slices that keep an endpoint are taken from `spare`.
fn pack<'a>(family: &str, ports: &[Value], group: &[&Backend<'_>], spare: &mut Vec<Object<'a>>) -> Vec<Slice<'a>> {
    let mut unplaced: BTreeMap<&str, Value> = group.iter().map(|one| (&*one.pod.meta.name, endpoint(one))).collect();
    let mut slices = Vec::new();
    spare.retain(|stored| {
        if stored.json["addressType"] != family || items(stored.json, "ports") != ports {
            return true;
        }
        let held = items(stored.json, "endpoints").iter();
        let endpoints: Vec<Value> = held.filter_map(|held| unplaced.remove(text(&held["targetRef"], "name"))).collect();
        let is_spare = endpoints.is_empty();
        slices.extend((!is_spare).then(|| Slice { stored: Some(*stored), ports: ports.to_vec(), endpoints }));
        is_spare
    });
    // Slices that are written anyway are filled first.
    slices.sort_by_cached_key(|slice| {
        slice.stored.is_some_and(|stored| items(stored.json, "endpoints") == slice.endpoints)
    });
    let mut new = unplaced.into_values();
    for slice in &mut slices {
        slice.endpoints.extend(new.by_ref().take(PER_SLICE.saturating_sub(slice.endpoints.len())));
    }
    while new.len() > 0 {
        slices.push(Slice { stored: None, ports: ports.to_vec(), endpoints: new.by_ref().take(PER_SLICE).collect() });
    }
    slices
}

fn endpoint(backend: &Backend<'_>) -> Value {
    let (serving, terminating) = (backend.pod.ready_since_us.is_some(), backend.pod.meta.deleting);
    let mut endpoint = backend.describe(json!({
        "addresses": [backend.address], "conditions": {"ready": backend.is_ready, "serving": serving, "terminating": terminating},
    }));
    if let Some(zone) = backend.zone {
        endpoint["zone"] = zone.into();
    }
    for (field, hint) in [("forZones", backend.for_zone), ("forNodes", backend.for_node)] {
        if let Some(name) = hint {
            endpoint["hints"][field] = json!([{"name": name}]);
        }
    }
    endpoint
}

fn write(service: Object<'_>, family: &str, Slice { stored, ports, endpoints }: Slice<'_>) -> Option<Intent> {
    let mut labels = backends::labels(service);
    labels[SERVICE_NAME] = service.meta.name.as_str().into();
    labels[MANAGED_BY] = MANAGER.into();
    let Some(stored) = stored else {
        let metadata = json!({
            "generateName": format!("{}-", service.meta.name), "labels": labels,
            "ownerReferences": [managed_by(service.kind, service.meta)],
        });
        let object = json!({"metadata": metadata, "addressType": family, "ports": ports, "endpoints": endpoints});
        return Some(Intent::Create { target: Target::of(&ENDPOINT_SLICE, &service.meta.namespace, ""), object });
    };
    let relabelled = merge_patch(&stored.json["metadata"]["labels"], &labels);
    if relabelled.is_none() && items(stored.json, "endpoints") == endpoints && items(stored.json, "ports") == ports {
        return None;
    }
    Some(
        stored.patch(
            json!({"metadata": {"labels": relabelled.unwrap_or(labels)}, "endpoints": endpoints, "ports": ports}),
        ),
    )
}
