//! Nodes, routes and load balancers with a cloud that is a table in memory.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use api_json::{Value, json};
use tonic::{Result, Status, async_trait};

use super::TestCluster;
use crate::cluster::Cluster;
use crate::provider::instance::State;
use crate::provider::{
    Instance, LoadBalancer, LoadBalancerStatus, Node, NodeAddress, Provider, Route,
};

const UNINITIALIZED: &str = "node.cloudprovider.kubernetes.io/uninitialized";

#[derive(Default)]
struct Resources {
    /// An instance runs unless it is here.
    instances: BTreeMap<&'static str, State>,
    balancers: BTreeMap<String, LoadBalancer>,
    routes: Vec<Route>,
    /// Whether the creation of routes and the deletion of load balancers fail.
    is_broken: bool,
}

#[derive(Clone, Default)]
struct Cloud(Arc<Mutex<Resources>>);

impl Cloud {
    fn resources(&self) -> MutexGuard<'_, Resources> {
        self.0.lock().unwrap()
    }

    fn unless_broken(&self) -> Result<MutexGuard<'_, Resources>> {
        Some(self.resources())
            .filter(|resources| !resources.is_broken)
            .ok_or_else(|| Status::unavailable("an outage"))
    }

    fn destinations(&self) -> Vec<String> {
        self.resources().routes.iter().map(|route| route.destination_cidr.clone()).collect()
    }
}

#[async_trait]
impl Provider for Cloud {
    async fn instance(&self, node: Node) -> Result<Instance> {
        Ok(Instance {
            state: self
                .resources()
                .instances
                .get(&*node.name)
                .copied()
                .unwrap_or(State::Running)
                .into(),
            provider_id: format!("test://{}", node.name),
            addresses: vec![NodeAddress {
                r#type: "ExternalIP".to_owned(),
                address: "203.0.113.7".to_owned(),
            }],
            zone: "rack-1".to_owned(),
            ..Instance::default()
        })
    }

    async fn ensure_load_balancer(&self, balancer: LoadBalancer) -> Result<LoadBalancerStatus> {
        self.resources().balancers.insert(balancer.name.clone(), balancer);
        Ok(LoadBalancerStatus {
            ips: vec!["203.0.113.1".to_owned()],
            ..LoadBalancerStatus::default()
        })
    }

    async fn delete_load_balancer(&self, balancer: LoadBalancer) -> Result<()> {
        self.unless_broken()?.balancers.remove(&balancer.name);
        Ok(())
    }

    async fn routes(&self) -> Result<Vec<Route>> {
        Ok(self.resources().routes.clone())
    }

    async fn create_route(&self, route: Route) -> Result<()> {
        self.unless_broken()?.routes.push(route);
        Ok(())
    }

    async fn delete_route(&self, route: Route) -> Result<()> {
        self.resources().routes.retain(|other| *other != route);
        Ok(())
    }
}

async fn start() -> (TestCluster, Cloud) {
    let (cluster, cloud) = (TestCluster::new().await, Cloud::default());
    let (seen, provider) =
        (Cluster { store: cluster.store.clone(), api: cluster.api.clone() }, cloud.clone());
    tokio::spawn(async move { Box::pin(crate::controllers::run(&seen, &provider)).await });
    (cluster, cloud)
}

/// The spec of a node that was started with `--cloud-provider=external`.
fn uninitialized() -> Value {
    json!({"taints": [{"key": UNINITIALIZED, "value": "true", "effect": "NoSchedule"}]})
}

fn has_taint(node: &Value, key: &str) -> bool {
    node["spec"]["taints"].as_array().into_iter().flatten().any(|taint| taint["key"] == key)
}

fn network_condition(node: &Value) -> [&str; 2] {
    let mut conditions = node["status"]["conditions"].as_array().into_iter().flatten();
    let condition = conditions.find(|condition| condition["type"] == "NetworkUnavailable").unwrap();
    ["status", "reason"].map(|field| condition[field].as_str().unwrap())
}

#[tokio::test(start_paused = true)]
async fn a_new_node_is_completed_from_its_instance() {
    let (cluster, cloud) = start().await;
    cluster.add_node(1, uninitialized()).await;
    cluster.add_node(2, json!({})).await;
    let node = cluster.get("nodes/n1");
    assert_eq!(node["spec"]["providerID"], "test://n1");
    assert_eq!(node["metadata"]["labels"], json!({"topology.kubernetes.io/zone": "rack-1"}));
    assert_eq!(
        node["status"]["addresses"],
        json!([{"type": "ExternalIP", "address": "203.0.113.7"}])
    );
    assert!(!has_taint(&node, UNINITIALIZED));
    assert_eq!(network_condition(&node), ["False", "RouteCreated"]);
    assert!(cluster.get("nodes/n2")["spec"]["providerID"].is_null(), "it is not the cloud's");
    assert_eq!(cloud.destinations(), ["10.42.1.0/24"]);
}

#[tokio::test(start_paused = true)]
async fn only_a_node_that_is_not_ready_follows_its_instance() {
    const SHUT_DOWN: &str = "node.cloudprovider.kubernetes.io/shutdown";
    let (cluster, cloud) = start().await;
    cloud.resources().instances.extend([("n1", State::ShutDown), ("n2", State::Deleted)]);
    for number in [1, 2] {
        cluster.add_node(number, json!({"providerID": format!("test://n{number}")})).await;
    }
    assert!(!has_taint(&cluster.get("nodes/n1"), SHUT_DOWN));
    assert_eq!(cluster.warnings("n2"), ["the cloud has no instance for this node"]);
    assert_eq!(cloud.destinations(), ["10.42.1.0/24", "10.42.2.0/24"]);
    for node in ["n1", "n2"] {
        cluster.set_ready(node, "False").await;
    }
    assert!(has_taint(&cluster.get("nodes/n1"), SHUT_DOWN));
    assert!(cluster.get("nodes/n2").is_null());
    assert_eq!(cloud.destinations(), ["10.42.1.0/24"]);
    cluster.set_ready("n1", "True").await;
    assert!(!has_taint(&cluster.get("nodes/n1"), SHUT_DOWN));
}

#[tokio::test(start_paused = true)]
async fn a_node_without_its_route_says_so_until_it_has_it() {
    let (cluster, cloud) = start().await;
    cloud.resources().is_broken = true;
    cluster.add_node(1, uninitialized()).await;
    assert_eq!(network_condition(&cluster.get("nodes/n1")), ["True", "NoRouteCreated"]);
    cloud.resources().is_broken = false;
    cluster.add_node(2, uninitialized()).await;
    assert_eq!(network_condition(&cluster.get("nodes/n1")), ["False", "RouteCreated"]);
}

#[tokio::test(start_paused = true)]
async fn a_service_is_kept_until_its_load_balancer_is_deleted() {
    let (cluster, cloud) = start().await;
    cluster.add_node(1, uninitialized()).await;
    for name in ["web", "stuck"] {
        cluster.add_balancer(name, 80, json!({"loadBalancerSourceRanges": ["192.0.2.0/24"]})).await;
    }
    let (service, balancer) =
        (cluster.get("services/web"), cloud.resources().balancers["web"].clone());
    assert_eq!(
        service["status"]["loadBalancer"]["ingress"],
        json!([{"ip": "203.0.113.1", "ipMode": "Proxy"}])
    );
    assert_eq!(service["spec"]["ports"][0]["nodePort"], balancer.ports[0].node_port);
    assert_eq!((&*balancer.nodes[0].name, &*balancer.source_ranges[0]), ("n1", "192.0.2.0/24"));
    cluster.delete("services/web").await;
    cloud.resources().is_broken = true;
    cluster.delete("services/stuck").await;
    assert!(cluster.get("services/web").is_null());
    let finalizers = json!(["service.kubernetes.io/load-balancer-cleanup"]);
    assert_eq!(cluster.get("services/stuck")["metadata"]["finalizers"], finalizers);
    assert_eq!(cluster.warnings("stuck"), ["an outage"]);
    assert_eq!(cloud.resources().balancers.keys().collect::<Vec<_>>(), ["stuck"]);
}
