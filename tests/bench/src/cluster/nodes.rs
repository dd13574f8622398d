//! Node objects, and the heartbeats that keep them ready.

use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};
use tests_e2e::Client;
use tests_e2e::client::Reply;
use tokio::task::JoinSet;

use super::ControlPlane;
use super::calls::Calls;

const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
pub const ZONE: &str = "topology.kubernetes.io/zone";
const ZONES: usize = 10;

/// Registers nodes. They renew their leases once a period, until the tasks are dropped.
pub async fn start(
    plane: &ControlPlane,
    count: usize,
    period: Duration,
    calls: &Calls,
) -> Result<JoinSet<()>> {
    plane
        .create(
            LEASES,
            count,
            |number| json!({"metadata": {"name": name(number)}, "spec": {"holderIdentity": name(number)}}),
        )
        .await?;
    let heartbeats = calls.repeat(&plane.clients, count, period, renew);
    plane.create("/api/v1/nodes", count, node).await?;
    wait_until_untainted(&plane.clients[0], count).await?;
    Ok(heartbeats)
}

pub fn name(number: usize) -> String {
    format!("node-{number}")
}

fn node(number: usize) -> Value {
    let resources = json!({"cpu": "32", "memory": "128Gi", "pods": "110"});
    let labels =
        json!({"kubernetes.io/hostname": name(number), ZONE: format!("zone-{}", number % ZONES)});
    let ready = json!({"type": "Ready", "status": "True", "reason": "KubeletReady"});
    json!({
        "metadata": {"name": name(number), "labels": labels},
        "status": {"capacity": resources, "allocatable": resources, "conditions": [ready]},
    })
}

async fn renew(client: Client, number: usize) -> Result<Reply> {
    let patch = json!({"spec": {"renewTime": format!("{:.6}", jiff::Timestamp::now())}});
    client.merge(&format!("{LEASES}/{}", name(number)), &patch).await
}

/// A new node is tainted until the node controller has seen it ready.
async fn wait_until_untainted(client: &Client, count: usize) -> Result<()> {
    for number in 0..count {
        super::wait_for(client, &format!("/api/v1/nodes/{}", name(number)), |node| {
            node["spec"]["taints"][0].is_null()
        })
        .await?;
    }
    Ok(())
}
