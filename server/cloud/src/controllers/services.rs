//! The service controller: a load balancer for each Service of that type without a class, and its addresses in the status.

use std::collections::BTreeSet;

use api_json::{Value, json};
use api_kinds::core::service::{SERVICE, has_health_check};
use api_kinds::networking::cidr::ANNOUNCED_CONDITION;
use api_kinds::networking::endpoint_slice::ENDPOINT_SLICE;
use api_kinds::path::{entries, has, items, text};
use tonic::{Code, Result};

use super::attempts::{Attempts, RESYNC_PERIOD};
use super::objects::{conditions_except, describe, has_condition, is_ready};
use super::set_aside::SetAside;
use crate::cluster::{BALANCED_SERVICES, Cluster, MACHINES, Selection, texts};
use crate::provider::load_balancer_status::Delivery;
use crate::provider::{LoadBalancer, LoadBalancerStatus, Node, Port, Provider};

/// Keeps a Service until its load balancer is deleted.
const FINALIZER: &str = "service.kubernetes.io/load-balancer-cleanup";
const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
const SERVICE_NAME: &str = "kubernetes.io/service-name";
/// Where every node's service proxy answers health checks.
const PROXY_HEALTH_PORT: u32 = 10256;
static SLICES: Selection = Selection(&ENDPOINT_SLICE, &[SERVICE_NAME]);

/// The load balancer that a Service wants, and the status that it has.
type Question = (Option<LoadBalancer>, Value);

/// Returns what the outcome depends on; `None` when no Service has a load balancer.
pub async fn pass(
    cluster: &Cluster,
    provider: &dyn Provider,
    attempts: &mut Attempts<Question>,
    set_aside: &mut SetAside,
) -> Option<Vec<Selection>> {
    attempts.prune();
    let mut services = cluster.list(BALANCED_SERVICES, "");
    services.retain(|service| !has(&service["spec"], "loadBalancerClass"));
    services.first()?;
    let slices = services.iter().any(has_health_check).then_some(SLICES);
    let mut nodes = cluster.list(MACHINES, "");
    nodes.retain(|node| is_ready(node) && !has(&node["metadata"]["labels"], EXCLUDED));
    for service in services {
        set_aside
            .run(cluster, &SERVICE, &service, Box::pin(attempt(cluster, provider, attempts, service.clone(), &nodes)))
            .await;
    }
    Some([BALANCED_SERVICES, MACHINES].into_iter().chain(slices).collect())
}

async fn attempt(
    cluster: &Cluster,
    provider: &dyn Provider,
    attempts: &mut Attempts<Question>,
    mut service: Value,
    nodes: &[Value],
) {
    let balancer = load_balancer(&service, backends(cluster, &service, nodes));
    let is_wanted = service["spec"]["type"] == "LoadBalancer" && !has(&service["metadata"], "deletionTimestamp");
    let (uid, wanted) = (balancer.uid.clone(), is_wanted.then(|| balancer.clone()));
    if attempts.is_due(&uid, &(wanted.clone(), service["status"].clone())) {
        let result = match is_wanted {
            true => ensure(cluster, provider, &mut service, balancer).await,
            false => release(cluster, provider, &mut service, balancer).await,
        };
        if let Some(failure) = attempts.record(&uid, (wanted, service["status"].clone()), result, RESYNC_PERIOD) {
            cluster.warn(&SERVICE, &service, "SyncLoadBalancerFailed", &failure).await;
        }
    }
}

async fn ensure(cluster: &Cluster, provider: &dyn Provider, service: &mut Value, balancer: LoadBalancer) -> Result<()> {
    let mut finalizers = texts(&service["metadata"], "finalizers");
    if provider.has_resources() && !finalizers.iter().any(|name| name == FINALIZER) {
        finalizers.push(FINALIZER.to_owned());
        cluster.patch(&SERVICE, service, json!({"metadata": {"finalizers": finalizers}})).await?;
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
    service: &mut Value,
    balancer: LoadBalancer,
) -> Result<()> {
    publish(cluster, service, &LoadBalancerStatus::default()).await?;
    let (ours, others): (Vec<_>, Vec<_>) =
        texts(&service["metadata"], "finalizers").into_iter().partition(|it| it == FINALIZER);
    if ours.is_empty() {
        return Ok(());
    }
    match provider.delete_load_balancer(balancer).await {
        Err(failure) if failure.code() != Code::Unimplemented => Err(failure),
        _ => cluster.patch(&SERVICE, service, json!({"metadata": {"finalizers": others}})).await,
    }
}

async fn publish(cluster: &Cluster, service: &mut Value, status: &LoadBalancerStatus) -> Result<()> {
    let mode = if status.delivery() == Delivery::Proxied { "Proxy" } else { "VIP" };
    let ips = status.ips.iter().map(|ip| json!({"ip": ip, "ipMode": mode}));
    let ingress: Vec<_> = ips.chain(status.hostnames.iter().map(|name| json!({"hostname": name}))).collect();
    let is_announced = status.delivery() == Delivery::Announced;
    let was_announced = has_condition(service, ANNOUNCED_CONDITION, "True");
    if items(&service["status"]["loadBalancer"], "ingress") == ingress && was_announced == is_announced {
        return Ok(());
    }
    let mut conditions = conditions_except(service, ANNOUNCED_CONDITION);
    conditions.extend(is_announced.then(|| {
        json!({
            "type": ANNOUNCED_CONDITION, "status": "True", "lastTransitionTime": cluster.now(),
            "reason": "LoadBalancerPool", "message": "a node announces the address by ARP",
        })
    }));
    cluster
        .patch(&SERVICE, service, json!({"status": {"loadBalancer": {"ingress": ingress}, "conditions": conditions}}))
        .await
}

fn backends(cluster: &Cluster, service: &Value, nodes: &[Value]) -> Vec<Node> {
    let (mut nodes, metadata): (Vec<_>, _) = (nodes.iter().map(describe).collect(), &service["metadata"]);
    if has_health_check(service) {
        let slices = cluster.list(SLICES, text(metadata, "namespace"));
        let own = slices.iter().filter(|slice| slice["metadata"]["labels"][SERVICE_NAME] == metadata["name"]);
        let ready = own.flat_map(|slice| items(slice, "endpoints")).filter(|it| it["conditions"]["ready"] != false);
        let hosts: BTreeSet<_> = ready.map(|endpoint| text(endpoint, "nodeName")).collect();
        nodes.retain(|node| hosts.is_empty() || hosts.contains(&*node.name));
    }
    nodes
}

fn load_balancer(service: &Value, nodes: Vec<Node>) -> LoadBalancer {
    let (metadata, spec) = (&service["metadata"], &service["spec"]);
    let [uid, namespace, name] = ["uid", "namespace", "name"].map(|field| text(metadata, field).to_owned());
    let number = |value: &Value| u32::try_from(value.as_u64()?).ok();
    let port = |port: &Value| Port {
        protocol: text(port, "protocol").to_owned(),
        port: number(&port["port"]).unwrap_or_default(),
        node_port: number(&port["nodePort"]).unwrap_or_default(),
    };
    let annotations =
        entries(metadata, "annotations").filter_map(|(key, value)| Some((key.into(), value.as_str()?.into())));
    LoadBalancer {
        uid,
        namespace,
        name,
        annotations: annotations.collect(),
        ports: items(spec, "ports").iter().map(port).collect(),
        ip_families: texts(spec, "ipFamilies"),
        requested_ip: text(spec, "loadBalancerIP").to_owned(),
        source_ranges: texts(spec, "loadBalancerSourceRanges"),
        nodes,
        health_check_port: number(&spec["healthCheckNodePort"]).unwrap_or(PROXY_HEALTH_PORT),
    }
}
