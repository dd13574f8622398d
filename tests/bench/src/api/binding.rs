//! The rate of binding: from the first POST of a Deployment to the binding of the last pod.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::{Value, json};
use tests_e2e::Client;

use super::load::Meter;

const DEPLOYMENTS: usize = 10;

/// The longest time between two events: after that the cluster is stuck.
const EVENT_LIMIT: Duration = Duration::from_secs(120);

/// Binds pods to nodes without agents, so that nothing else happens to them.
///
/// # Errors
/// When an answer is an error.
pub(super) async fn on_bare_nodes(client: &Client, servers: &[i32], pods: usize) -> Result<Value> {
    for number in 0..pods.div_ceil(100) {
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": format!("bench-{number}")}});
        client.post("/api/v1/nodes", &node).await?.success()?;
        let ready = json!({"status": {
            "capacity": {"cpu": "64", "memory": "256Gi", "pods": "200"},
            "allocatable": {"cpu": "64", "memory": "256Gi", "pods": "200"},
            "conditions": [{"type": "Ready", "status": "True", "reason": "KubeletReady"}],
        }});
        client.merge(&format!("/api/v1/nodes/bench-{number}/status"), &ready).await?.success()?;
        // No agent removes the taint that every new node gets.
        let untainted = json!({"spec": {"taints": []}});
        client.merge(&format!("/api/v1/nodes/bench-{number}"), &untainted).await?.success()?;
    }
    let meter = Meter::start(servers)?;
    let times = deploy(client, pods, false).await?;
    let mut measured = meter.stop(pods)?;
    measured["per_second"] = times.bound_per_second.into();
    Ok(measured)
}

/// Binds pods to simulated nodes, whose agents run them at the same time.
///
/// # Errors
/// When an answer is an error.
pub(super) async fn on_agents(client: &Client, pods: usize) -> Result<Value> {
    let times = deploy(client, pods, true).await?;
    let measured = json!({"bound_per_second": times.bound_per_second, "running_per_second": times.running_per_second});
    println!("trireme: with agents {measured}");
    Ok(measured)
}

struct Times {
    bound_per_second: f64,
    running_per_second: f64,
}

/// A watch event, as far as it is decoded.
#[derive(Deserialize)]
struct Event<'a> {
    #[serde(borrow)]
    object: Pod<'a>,
}

#[derive(Deserialize)]
struct Pod<'a> {
    #[serde(borrow)]
    metadata: Metadata<'a>,
    #[serde(borrow, default)]
    spec: Spec<'a>,
    #[serde(borrow, default)]
    status: Status<'a>,
}

#[derive(Deserialize)]
struct Metadata<'a> {
    #[serde(default)]
    name: &'a str,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec<'a> {
    node_name: &'a str,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Status<'a> {
    phase: &'a str,
}

async fn deploy(client: &Client, pods: usize, until_running: bool) -> Result<Times> {
    let each = pods / DEPLOYMENTS;
    let begun = Instant::now();
    for number in 0..DEPLOYMENTS {
        let name = format!("bench-{number}");
        let deployment = json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name},
            "spec": {
                "replicas": each,
                "selector": {"matchLabels": {"deployment": name}},
                "template": {
                    "metadata": {"labels": {"deployment": name, "timed": "yes"}},
                    "spec": pod_spec("default-scheduler"),
                },
            },
        });
        client
            .post("/apis/apps/v1/namespaces/default/deployments", &deployment)
            .await?
            .success()?;
    }
    let path =
        "/api/v1/namespaces/default/pods?watch=true&resourceVersion=0&labelSelector=timed%3Dyes";
    let mut events = client.watch(path).await?;
    let (mut bound, mut running) = (BTreeSet::new(), BTreeSet::new());
    let mut bound_s = 0.0;
    while bound.len() < each * DEPLOYMENTS || (until_running && running.len() < each * DEPLOYMENTS)
    {
        let line =
            tokio::time::timeout(EVENT_LIMIT, events.next_line()).await.with_context(|| {
                format!(
                    "no event for too long: {} pods are bound, {} running",
                    bound.len(),
                    running.len()
                )
            })??;
        // A server may end a watch that has fallen behind: the client lists and watches again.
        let Some(line) = line.filter(|line| !line.starts_with(br#"{"type":"ERROR""#)) else {
            events = client.watch(path).await?;
            continue;
        };
        let event: Event<'_> = serde_json::from_slice(&line)?;
        if !event.object.spec.node_name.is_empty()
            && bound.insert(event.object.metadata.name.to_owned())
        {
            bound_s = begun.elapsed().as_secs_f64();
        }
        if event.object.status.phase == "Running" {
            running.insert(event.object.metadata.name.to_owned());
        }
    }
    #[expect(clippy::cast_precision_loss, reason = "some thousand pods")]
    let rate = |count: usize, seconds: f64| (count as f64 / seconds).round();
    Ok(Times {
        bound_per_second: rate(bound.len(), bound_s),
        running_per_second: rate(running.len(), begun.elapsed().as_secs_f64()),
    })
}

/// The spec of the benchmark's pods.
pub(crate) fn pod_spec(scheduler: &str) -> Value {
    json!({
        "schedulerName": scheduler,
        "containers": [{
            "name": "main", "image": "registry.example/app:1.2.3", "ports": [{"containerPort": 8080, "name": "http"}],
            "env": [{"name": "A", "value": "1"}, {"name": "B", "value": "2"}],
            "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}, "limits": {"memory": "128Mi"}},
            "readinessProbe": {"httpGet": {"path": "/ready", "port": 8080}, "periodSeconds": 5},
        }],
    })
}
