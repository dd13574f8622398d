//! The controller of a Service's EndpointSlices and Endpoints. One selection of its pods serves
//! both.

use std::collections::BTreeSet;

use api_kinds::core::endpoints::ENDPOINTS;
use api_kinds::core::service::SERVICE;
use api_kinds::core::serving;
use api_kinds::networking::endpoint_slice::ENDPOINT_SLICE;
use api_types::core::{Node, Service, ServiceType};

use super::full_slices::FullSlices;
use super::{backends, hints, slices, subsets};
use crate::objects::service::SERVICE_NAME;
use crate::objects::{Pod, node};
use crate::{Change, Controller, Index, Key, Now, Plan, View};

pub(crate) static CONTROLLER: Controller =
    Controller::new("endpointslice-controller", wakes, reconcile).of(&SERVICE);
static SLICES_ALONE: Controller =
    Controller::new("endpointslice-controller", wakes, reconcile_slices).of(&SERVICE);
static ENDPOINTS_ALONE: Controller =
    Controller::new("endpoint-controller", wakes, reconcile_endpoints).of(&SERVICE);

/// The controller that writes EndpointSlices, Endpoints or both. Kubernetes has one for each, and
/// either can be turned off.
pub(crate) fn writer_of(slices: bool, endpoints: bool) -> Option<&'static Controller> {
    match (slices, endpoints) {
        (true, true) => Some(&CONTROLLER),
        (true, false) => Some(&SLICES_ALONE),
        (false, true) => Some(&ENDPOINTS_ALONE),
        (false, false) => None,
    }
}

/// The most ports of a Service times the distinct lists of named ports among its pods: each such
/// list can need a slice of its own with all ports. This allows the most ports that a slice can
/// have, during a rollout of five versions.
const SLICE_PORTS_MAX: usize = 100_000;

fn wakes(view: &View, change: &Change) -> Vec<Key> {
    if change.is(&SERVICE) || change.is(&ENDPOINTS) {
        return vec![change.key.clone()];
    }
    if change.is(&ENDPOINT_SLICE) {
        return change
            .both()
            .filter_map(|m| Some(Key::new(&m.namespace, m.labels.get(SERVICE_NAME)?)))
            .collect();
    }
    let has_address = |pod: &&Pod| !pod.ip.is_empty();
    let addressed = change.both_pods().filter(has_address);
    let mut keys: Vec<Key> =
        addressed.flat_map(|pod| view.selecting(&SERVICE, &pod.meta)).collect();
    // An endpoint does not state its pod's revision.
    if !keys.is_empty() && change.leaves_pod_equal() {
        return Vec::new();
    }
    if change.differs(hints::weight) {
        keys.extend(view.keys(Index::TopologyAwareServices).cloned());
    }
    if change.differs(|node: &Node| {
        (node.metadata().labels().get(node::ZONE), serving::is_unreachable(node))
    }) {
        keys.extend(
            view.pods
                .on_node(&change.key.name)
                .map(|pod| &**pod)
                .filter(has_address)
                .flat_map(|pod| view.selecting(&SERVICE, &pod.meta)),
        );
    }
    keys
}

/// What a controller writes for a Service.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Output {
    Slices,
    Endpoints,
    Both,
}

fn reconcile(view: &View, key: &Key, now: &Now) -> Plan {
    plan_output(view, key, now, Output::Both)
}

fn reconcile_slices(view: &View, key: &Key, now: &Now) -> Plan {
    plan_output(view, key, now, Output::Slices)
}

fn reconcile_endpoints(view: &View, key: &Key, now: &Now) -> Plan {
    plan_output(view, key, now, Output::Endpoints)
}

fn plan_output(view: &View, key: &Key, now: &Now, output: Output) -> Plan {
    let Some(service) = view.find::<Service>(key) else {
        return if output == Output::Slices {
            Plan::default()
        } else {
            subsets::delete_stale(view, key, now)
        };
    };
    let selector = match view.selector(&SERVICE, key) {
        Some(selector) if service.spec().type_() != Some(ServiceType::ExternalName) => selector,
        _ => return subsets::remember_manual(view, key),
    };
    let mut pods = view.pods.matching(&key.namespace, &selector);
    pods.retain(|pod| !pod.ip.is_empty() && !pod.finished());
    if has_too_many_ports(&service, &pods) {
        let message = format!(
            "The slices of the Service would have more than {SLICE_PORTS_MAX} ports in all"
        );
        return Plan::report_once(now, [service.warning("FailedToUpdateEndpointSlices", message)]);
    }
    let mut families = backends::by_family(view, service, &pods);
    let primary = families.first().filter(|_| output != Output::Slices);
    let endpoints =
        primary.and_then(|primary| subsets::reconcile(view, service, &primary.backends));
    if output == Output::Endpoints {
        return Plan::of(endpoints);
    }
    let mut plan = Plan::report_once(
        now,
        families.iter_mut().filter_map(|family| hints::assign(view, service, family)),
    );
    if let Some(refusal) = &now.refusal {
        let message = format!(
            "Error updating Endpoint Slices for Service {}/{}: {}",
            key.namespace, key.name, refusal.message
        );
        plan.push(service.warning("FailedToUpdateEndpointSlices", message));
    }
    let mut full = FullSlices::take_unchanged(view, service.meta, &mut families, now);
    slices::reconcile(view, service, &families, &mut full, &mut plan);
    if !full.is_empty() {
        plan.remember(full);
    }
    // The garbage collector would delete a new slice of a Service that is deleted in the
    // foreground.
    plan.drop_creations(|_| service.meta.deleting);
    plan.desired_count = i64::try_from(pods.len()).unwrap_or(i64::MAX);
    plan.intents.extend(endpoints);
    plan
}

fn has_too_many_ports(service: &Service, pods: &[&Pod]) -> bool {
    let ports = service.spec().ports();
    // The view keeps one copy of equal lists.
    let lists = || pods.iter().map(|pod| pod.ports.as_ptr()).collect::<BTreeSet<_>>().len();
    ports.len() * pods.len() > SLICE_PORTS_MAX
        && ports.iter().any(|port| port.target_port().as_str().is_some())
        && ports.len() * lists() > SLICE_PORTS_MAX
}
