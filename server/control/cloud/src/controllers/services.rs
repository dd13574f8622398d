//! The service controller: a load balancer for each Service of that type without a class, and its
//! addresses in the status.

use std::collections::{BTreeSet, HashMap};

use api_kinds::core::service::{SERVICE, has_health_check};
use api_kinds::networking::cidr::ANNOUNCED_CONDITION;
use api_kinds::networking::endpoint_slice::ENDPOINT_SLICE;
use api_types::core::{
    self, LoadBalancerIngress, Service, ServicePort, ServiceSpec, ServiceStatus, ServiceType,
};
use api_types::discovery::EndpointSlice;
use api_types::meta::Condition;
use api_types::{ConditionStatus, ListOf, View, typed};
use tonic::{Code, Result};

use super::attempts::{Attempts, RESYNC_PERIOD};
use super::objects::describe;
use super::set_aside::SetAside;
use crate::cluster::{BALANCED_SERVICES, Cluster, MACHINES, Selection};
use crate::provider::load_balancer_status::Delivery;
use crate::provider::{LoadBalancer, LoadBalancerStatus, Node, Port, Provider};

/// Keeps a Service until its load balancer is deleted.
const FINALIZER: &str = "service.kubernetes.io/load-balancer-cleanup";
const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
const SERVICE_NAME: &str = "kubernetes.io/service-name";
/// Where every node's service proxy answers health checks.
const PROXY_HEALTH_PORT: u32 = 10256;
const CONFLICT: &str = "another controller sets this Service's addresses: \
    if it is MetalLB or a cloud controller manager, give all masters --cloud-provider=external";
static SLICES: Selection = Selection { kind: &ENDPOINT_SLICE, words: &[SERVICE_NAME] };

/// The load balancer that a Service wants, and the status that it has.
type Inputs = (Option<LoadBalancer>, ServiceStatus);

/// The nodes that have a ready endpoint, by the namespace and name of its Service.
type Hosts<'a> = HashMap<(&'a str, &'a str), BTreeSet<&'a str>>;

/// The warnings about ignored settings that each Service has got, by uid.
pub type Warnings = HashMap<String, Vec<String>>;

/// Returns the objects that the outcome depends on; `None` when no Service has a load balancer.
pub async fn pass(
    cluster: &Cluster,
    provider: &dyn Provider,
    attempts: &mut Attempts<Inputs>,
    set_aside: &mut SetAside,
    warnings: &mut Warnings,
) -> Option<Vec<Selection>> {
    attempts.prune();
    let mut services = cluster.list::<Service>(BALANCED_SERVICES, "");
    services.retain(|service| !service.spec().has(ServiceSpec::LOAD_BALANCER_CLASS));
    if services.is_empty() {
        return None;
    }

    let mut selections = vec![BALANCED_SERVICES, MACHINES];
    let checked = services.iter().filter(|service| has_health_check(service.json()));
    let namespaces: BTreeSet<_> = checked.map(|service| service.metadata().namespace()).collect();
    if !namespaces.is_empty() {
        selections.push(SLICES);
    }
    let slices: Vec<_> = namespaces.iter().flat_map(|name| cluster.list(SLICES, name)).collect();
    let hosts = hosts(&slices);

    let mut nodes = cluster.list::<core::Node>(MACHINES, "");
    nodes.retain(|node| node.is_ready() && !node.metadata().labels().contains_key(EXCLUDED));
    let ignored_settings = provider.ignored_settings(&services);
    let mut earlier = std::mem::take(warnings);
    for service in &services {
        let uid = service.metadata().uid();
        let mut given = earlier.remove(uid).unwrap_or_default();
        let work = Box::pin(async {
            let mut service = service.clone();
            let backends = backends(&service, &nodes, &hosts);
            attempt(cluster, provider, attempts, &mut service, backends).await;
            // Otherwise the status may still be that of an earlier spec.
            if attempts.answered(uid).is_some() {
                warn_of_ignored(cluster, &service, ignored_settings(&service), &mut given).await;
            }
        });
        set_aside.run(cluster, &SERVICE, service.metadata(), work).await;
        warnings.insert(uid.to_owned(), given);
        // A refusal waits for nothing, and this thread also serves the API.
        tokio::task::yield_now().await;
    }
    Some(selections)
}

/// Gives each warning once. One whose Event is refused, as before a new leader's epoch, is given at
/// the next pass.
async fn warn_of_ignored(
    cluster: &Cluster,
    service: &Service,
    ignored: Vec<String>,
    given: &mut Vec<String>,
) {
    given.retain(|message| ignored.contains(message));
    for message in ignored {
        let reason = "LoadBalancerSettingIgnored";
        if !given.contains(&message)
            && cluster.warn(&SERVICE, service.metadata(), reason, &message).await
        {
            given.push(message);
        }
    }
}

async fn attempt(
    cluster: &Cluster,
    provider: &dyn Provider,
    attempts: &mut Attempts<Inputs>,
    service: &mut Service,
    backends: Vec<Node>,
) {
    let balancer = load_balancer(service, backends);
    let is_wanted = service.spec().type_() == Some(ServiceType::LoadBalancer)
        && !service.metadata().deletion_timestamp().is_present();
    let uid = balancer.uid.clone();
    let wanted = is_wanted.then(|| balancer.clone());
    let inputs = (wanted.clone(), service.status().clone());

    if attempts.answered(&uid).is_some_and(|last| is_overwritten(last, &inputs)) {
        // Writing back before the next change or resync would make the two controllers overwrite
        // each other without end.
        attempts.record(&uid, inputs, Ok(()), RESYNC_PERIOD);
        cluster.warn(&SERVICE, service.metadata(), "LoadBalancerConflict", CONFLICT).await;
    } else if attempts.is_due(&uid, &inputs) {
        let result = if is_wanted {
            ensure(cluster, provider, service, balancer).await
        } else {
            release(cluster, provider, service, balancer).await
        };
        // With the status that was just written, so that this write does not count as a change.
        let inputs = (wanted, service.status().clone());
        if let Some(failure) = attempts.record(&uid, inputs, result, RESYNC_PERIOD)
            && !cluster.warn(&SERVICE, service.metadata(), "SyncLoadBalancerFailed", &failure).await
        {
            attempts.forget_failure(&uid);
        }
    }
}

/// Whether another writer has set the addresses of a load balancer that is otherwise unchanged.
fn is_overwritten((last_wanted, last_status): &Inputs, (wanted, status): &Inputs) -> bool {
    let ingress = status.load_balancer().ingress().as_slice();
    wanted.is_some()
        && wanted == last_wanted
        && !ingress.is_empty()
        && ingress != last_status.load_balancer().ingress().as_slice()
}

async fn ensure(
    cluster: &Cluster,
    provider: &dyn Provider,
    service: &mut Service,
    balancer: LoadBalancer,
) -> Result<()> {
    let mut finalizers = service.metadata().finalizers().to_vec();
    if provider.has_resources() && !finalizers.iter().any(|name| name == FINALIZER) {
        finalizers.push(FINALIZER.to_owned());
        cluster.patch(&SERVICE, service, typed!(Service { metadata: { finalizers } })).await?;
    }
    match provider.ensure_load_balancer(balancer).await {
        Ok(status) => publish(cluster, service, &status).await,
        Err(refusal) if refusal.code() == Code::FailedPrecondition => {
            publish(cluster, service, &LoadBalancerStatus::default()).await.and(Err(refusal))
        }
        Err(failure) => Err(failure),
    }
}

async fn release(
    cluster: &Cluster,
    provider: &dyn Provider,
    service: &mut Service,
    balancer: LoadBalancer,
) -> Result<()> {
    publish(cluster, service, &LoadBalancerStatus::default()).await?;
    let (ours, others): (Vec<_>, Vec<_>) =
        service.metadata().finalizers().to_vec().into_iter().partition(|name| name == FINALIZER);
    if ours.is_empty() {
        return Ok(());
    }
    match provider.delete_load_balancer(balancer).await {
        Err(failure) if failure.code() != Code::Unimplemented => Err(failure),
        _ => {
            let patch = typed!(Service { metadata: { finalizers: others } });
            cluster.patch(&SERVICE, service, patch).await
        }
    }
}

/// Writes a load balancer's addresses to the Service's status, unless they are there already.
async fn publish(
    cluster: &Cluster,
    service: &mut Service,
    status: &LoadBalancerStatus,
) -> Result<()> {
    let mode = if status.delivery() == Delivery::Proxied { "Proxy" } else { "VIP" };
    let ips = status.ips.iter().map(|ip| typed!(LoadBalancerIngress { ip, ip_mode: mode }));
    let hostnames =
        status.hostnames.iter().map(|hostname| typed!(LoadBalancerIngress { hostname }));
    let ingress: Vec<_> = ips.chain(hostnames).collect();
    let is_announced = status.delivery() == Delivery::Announced;
    let earlier = service.status().conditions();
    if service.status().load_balancer().ingress().as_slice() == ingress
        && earlier.is_true(ANNOUNCED_CONDITION) == is_announced
    {
        return Ok(());
    }

    let mut conditions: ListOf<Condition> =
        earlier.iter().filter(|other| other.type_() != ANNOUNCED_CONDITION).collect();
    if is_announced {
        let announced = typed!(Condition {
            type: ANNOUNCED_CONDITION,
            status: ConditionStatus::True,
            reason: "LoadBalancerPool",
            message: "a node announces the address by ARP",
        });
        conditions.set_condition(announced, cluster.api.now_us());
    }
    let patch = typed!(Service { status: { load_balancer: { ingress }, conditions } });
    cluster.patch_status(&SERVICE, service, patch).await
}

/// The nodes behind a Service's load balancer. With a health check, they are the nodes that have a
/// ready endpoint, unless none has one.
fn backends(service: &Service, nodes: &[core::Node], hosts: &Hosts<'_>) -> Vec<Node> {
    let mut nodes: Vec<_> = nodes.iter().map(describe).collect();
    let metadata = service.metadata();
    if has_health_check(service.json())
        && let Some(hosts) = hosts.get(&(metadata.namespace(), metadata.name()))
    {
        nodes.retain(|node| hosts.contains(&*node.name));
    }
    nodes
}

fn hosts(slices: &[EndpointSlice]) -> Hosts<'_> {
    let mut hosts = Hosts::new();
    for slice in slices {
        let service = (slice.metadata().namespace(), slice.metadata().labels().at(SERVICE_NAME));
        let endpoints = slice.endpoints().iter();
        for ready in endpoints.filter(|endpoint| endpoint.conditions().ready() != Some(false)) {
            hosts.entry(service).or_default().insert(ready.node_name());
        }
    }
    hosts
}

fn load_balancer(service: &Service, nodes: Vec<Node>) -> LoadBalancer {
    let metadata = service.metadata();
    let spec = service.spec();
    let number = |value: Option<i64>| u32::try_from(value?).ok();
    let port = |port: &ServicePort| Port {
        protocol: port.text(ServicePort::PROTOCOL).unwrap_or_default().to_owned(),
        port: number(port.port()).unwrap_or_default(),
        node_port: number(port.node_port()).unwrap_or_default(),
    };
    LoadBalancer {
        uid: metadata.uid().to_owned(),
        namespace: metadata.namespace().to_owned(),
        name: metadata.name().to_owned(),
        annotations: metadata
            .annotations()
            .iter()
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect(),
        ports: spec.ports().iter().map(port).collect(),
        ip_families: spec.ip_families().iter().flatten().map(|family| family.to_string()).collect(),
        requested_ip: spec.load_balancer_ip().to_owned(),
        source_ranges: spec.load_balancer_source_ranges().to_vec(),
        nodes,
        health_check_port: number(spec.health_check_node_port()).unwrap_or(PROXY_HEALTH_PORT),
    }
}
