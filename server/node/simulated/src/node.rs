//! A simulated node: registration, heartbeat, pods.

use std::sync::Arc;
use std::time::Duration;

use api_json::{Value, json};
use api_kinds::path::entries;
use api_kube::{Client, Error};
use server_pod_planner::node::{LEASE_NAMESPACE, LEASE_RENEW_US, Machine};

use crate::addresses::{node_address, pod_address};
use crate::behaviour::Behaviour;
use crate::metrics::AgentMetrics;
use crate::now_us;
use crate::pods;

/// Between attempts to register.
const RETRY: Duration = Duration::from_millis(500);

/// The annotation with which a node offers a folder to the provisioner `trireme.io/local-path`.
const VOLUMES: &str = "trireme.io/local-volumes";
/// The folder that the volumes of a simulated node name. Nothing is written there.
const VOLUMES_FOLDER: &str = "/var/lib/trireme/volumes";
/// Prefix of the annotations that name volumes to remove.
const RELEASED: &str = "released.trireme.io/";

/// Runs a node until the future is dropped.
pub(crate) async fn run(name: String, number: u32, client: Client, behaviour: Behaviour, counts: Arc<AgentMetrics>) {
    let machine = Machine {
        address: node_address(number).to_string(),
        cpu: behaviour.node_cpu.clone(),
        memory: behaviour.node_memory.clone(),
        pods: behaviour.node_pods,
        version: format!("v1.37.0-trireme-{}", env!("CARGO_PKG_VERSION")),
        name,
    };
    let uid = register(&machine, number, &client).await;
    tracing::info!(node = machine.name, "registered");
    counts.registered.inc();
    tokio::join!(heartbeat(&machine, number, &uid, &client, &counts), pods::run(&machine, number, &client, &behaviour));
}

/// Registers, for as long as it takes, and returns the Node's uid.
async fn register(machine: &Machine, number: u32, client: &Client) -> String {
    let subnet = format!("{}/24", pod_address(number, 0));
    loop {
        let mut node = machine.object(now_us());
        node["metadata"]["annotations"][VOLUMES] = VOLUMES_FOLDER.into();
        node["spec"] = json!({"podCIDR": subnet, "podCIDRs": [subnet]});
        let registered = match client.create("/api/v1/nodes", &node).await {
            Err(error) if error.code() == 409 => report(machine, client).await,
            other => other,
        };
        match registered {
            Ok(node) => return node["metadata"]["uid"].as_str().unwrap_or_default().to_owned(),
            Err(error) => {
                tracing::warn!(node = machine.name, %error, "cannot register yet");
                tokio::time::sleep(RETRY).await;
            }
        }
    }
}

async fn report(machine: &Machine, client: &Client) -> Result<Value, Error> {
    let path = format!("/api/v1/nodes/{}/status", machine.name);
    client.merge(&path, &json!({"status": machine.status(now_us())})).await
}

/// Renews the Lease, and reports a status anew that others have called unknown.
async fn heartbeat(machine: &Machine, number: u32, uid: &str, client: &Client, counts: &AgentMetrics) {
    let period = Duration::from_micros(LEASE_RENEW_US.unsigned_abs());
    let mut tick = tokio::time::interval(period);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        let renewed = renew(machine, uid, client).await;
        counts.renewed(renewed.is_ok());
        if let Err(error) = renewed {
            tracing::warn!(node = machine.name, %error, "cannot renew the lease");
        }
        match client.get(&format!("/api/v1/nodes/{}", machine.name)).await {
            Ok(node) if is_ready(&node) => {
                tend_volumes(machine, &node, client).await;
                if let Some(patch) = extended_resources(&node) {
                    // Repeated at the next heartbeat.
                    drop(client.merge(&format!("/api/v1/nodes/{}/status", machine.name), &patch).await);
                }
            }
            Ok(_) => drop(report(machine, client).await),
            Err(error) if error.code() == 404 => drop(register(machine, number, client).await),
            Err(error) => tracing::warn!(node = machine.name, %error, "cannot read the node"),
        }
    }
}

/// Confirms the removal of released volumes, and offers its folder if the Node does not yet.
async fn tend_volumes(machine: &Machine, node: &Value, client: &Client) {
    let annotations = || entries(&node["metadata"], "annotations").map(|(name, _)| name);
    let released: Vec<&str> = annotations().filter(|name| name.starts_with(RELEASED)).collect();
    if released.is_empty() && annotations().any(|name| name == VOLUMES) {
        return;
    }
    let mut changes = json!({VOLUMES: VOLUMES_FOLDER});
    released.into_iter().for_each(|name| changes[name] = Value::Null);
    let patch = json!({"metadata": {"annotations": changes}});
    if let Err(error) = client.merge(&format!("/api/v1/nodes/{}", machine.name), &patch).await {
        tracing::warn!(node = machine.name, %error, "cannot annotate the node");
    }
}

/// The patch that makes allocatable what users have added to the capacity, and no longer what they have removed.
fn extended_resources(node: &Value) -> Option<Value> {
    let (status, mut changes) = (&node["status"], Value::Null);
    for (name, _) in entries(status, "capacity").chain(entries(status, "allocatable")) {
        if name.contains('/') && status["allocatable"][name] != status["capacity"][name] {
            changes[name] = status["capacity"][name].clone();
        }
    }
    (!changes.is_null()).then(|| json!({"status": {"allocatable": changes}}))
}

async fn renew(machine: &Machine, uid: &str, client: &Client) -> Result<Value, Error> {
    let leases = format!("/apis/coordination.k8s.io/v1/namespaces/{LEASE_NAMESPACE}/leases");
    let lease = machine.lease(uid, now_us());
    match client.merge(&format!("{leases}/{}", machine.name), &json!({"spec": lease["spec"]})).await {
        Err(error) if error.code() == 404 => client.create(&leases, &lease).await,
        other => other,
    }
}

fn is_ready(node: &Value) -> bool {
    node["status"]["conditions"]
        .as_array()
        .is_some_and(|all| all.iter().any(|c| c["type"] == "Ready" && c["status"] == "True"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extended_resources_follow_the_capacity() {
        let status = json!({"capacity": {"cpu": "2", "a.io/new": "1"}, "allocatable": {"cpu": "1", "a.io/gone": "1"}});
        let patch = extended_resources(&json!({"status": status})).unwrap();
        assert_eq!(patch["status"]["allocatable"], json!({"a.io/new": "1", "a.io/gone": null}));
        assert_eq!(extended_resources(&json!({"status": {"capacity": {"cpu": "2"}}})), None);
    }
}
