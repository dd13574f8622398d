//! The Endpoints object of a Service: the addresses of its primary family, for clients that read no EndpointSlices.

use api_json::{Value, json};
use api_kinds::core::endpoints::ENDPOINTS;
use api_kinds::path::{items, remove};

use super::backends::{self, Backend};
use crate::intent::merge_patch;
use crate::objects::Object;
use crate::{Intent, Key, Target, View};

/// The most addresses in one object, as in Kubernetes.
const ADDRESSES_MAX: usize = 1000;
/// The annotation of Endpoints that lack addresses because of that limit.
const OVER_CAPACITY: &str = "endpoints.kubernetes.io/over-capacity";
const MANAGED_BY: &str = "endpoints.kubernetes.io/managed-by";
const MANAGER: &str = "endpoint-controller";

/// Deletes the Endpoints that were written for a Service that is gone.
pub(super) fn delete_stale(view: &View, key: &Key) -> Option<Intent> {
    let meta =
        view.meta(&ENDPOINTS, key).filter(|meta| meta.labels.get(MANAGED_BY) == Some(MANAGER) && !meta.deleting)?;
    Some(Intent::delete(&ENDPOINTS, meta))
}

/// The write that the Endpoints of a Service need.
pub(super) fn reconcile(view: &View, service: Object<'_>, backends: &[Backend<'_>]) -> Option<Intent> {
    let mut listed: Vec<_> = backends.iter().filter(|backend| backend.is_ready || !backend.pod.meta.deleting).collect();
    listed.sort_by_key(|backend| (!backend.is_ready, backend.address));
    let over_capacity = (listed.len() > ADDRESSES_MAX).then_some("truncated");
    listed.truncate(ADDRESSES_MAX);
    let has_ports = !items(service.spec(), "ports").is_empty();
    let groups = backends::by_ports(service, listed).into_iter().filter(|(ports, _)| !has_ports || !ports.is_empty());
    let subsets: Vec<Value> = groups.map(|(ports, group)| subset(ports, &group)).collect();
    let mut labels = backends::labels(service);
    labels[MANAGED_BY] = MANAGER.into();
    let key = service.meta.key();
    let Some(stored) = view.object(&ENDPOINTS, &key) else {
        let object = json!({"metadata": {"name": key.name, "labels": labels}, "subsets": subsets});
        return Some(Intent::Create { target: Target::of(&ENDPOINTS, &key.namespace, &key.name), object });
    };
    let relabelled = merge_patch(&stored.json["metadata"]["labels"], &labels);
    let is_annotated = stored.annotation(OVER_CAPACITY) == over_capacity;
    if relabelled.is_none() && is_annotated && items(stored.json, "subsets") == subsets {
        return None;
    }
    let mut metadata = json!({"labels": relabelled.unwrap_or(labels)});
    if !is_annotated {
        metadata["annotations"] = json!({OVER_CAPACITY: over_capacity});
    }
    Some(stored.patch(json!({"metadata": metadata, "subsets": subsets})))
}

fn subset(mut ports: Vec<Value>, group: &[&Backend<'_>]) -> Value {
    for port in ports.iter_mut().filter(|port| port["name"] == "") {
        remove(port, "name");
    }
    let addresses = |is_ready: bool| {
        let chosen = group.iter().filter(|backend| backend.is_ready == is_ready);
        chosen.map(|backend| backend.describe(json!({"ip": backend.address}))).collect()
    };
    let mut subset = json!({});
    for (field, list) in [("ports", ports), ("addresses", addresses(true)), ("notReadyAddresses", addresses(false))] {
        if !list.is_empty() {
            subset[field] = list.into();
        }
    }
    subset
}
