//! `metrics.k8s.io` without metrics-server, for `kubectl top` and autoscalers: a request asks the
//! kubelets that it concerns.
//!
//! It is served while any node runs containers, unless an APIService of its name exists. Nothing
//! runs in the background.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api_json::{Value, json};
use api_kinds::Kind;
use api_kinds::accessors::{integer, items, text};
use api_kinds::core::node::NODE;
use api_kinds::core::serving::is_unreachable;
use api_kinds::pod::POD;
use api_types::View;
use api_types::core::Node;
use axum::body::Body;
use axum::extract::Request;
use futures::StreamExt;
use raft_state::Snapshot;

use crate::connect::kubelet_of_node;
use crate::outbound::read_limited;
use crate::request::query::Query;
use crate::storage::codec;
use crate::storage::selection_predicate::SelectionPredicate;
use crate::{Api, Status, StatusReason};

/// The name of its APIService.
pub(super) const NAME: &str = "v1beta1.metrics.k8s.io";
const VERSION: &str = "metrics.k8s.io/v1beta1";
/// A node that takes longer is left out of the answer.
const NODE_LIMIT: Duration = Duration::from_secs(5);
/// Nodes that are asked at the same time, and the largest summary of each: together they bound a
/// request's memory.
const PARALLEL: usize = 32;
const SUMMARY_BYTES_MAX: usize = 4 << 20;
/// How the versions of real container runtimes begin. Simulated nodes have nothing to measure.
const RUNTIMES: [&str; 3] = ["containerd:", "cri-o:", "docker:"];

/// The APIService that describes it; `None` while no node has containers to measure.
pub(super) fn api_service(snapshot: &Snapshot) -> Option<Value> {
    let field = memchr::memmem::Finder::new(r#""containerRuntimeVersion":""#);
    let runs_containers = |node: &[u8]| {
        let version =
            field.find(node).map(|start| &node[start + field.needle().len()..]).unwrap_or_default();
        RUNTIMES.iter().any(|name| version.starts_with(name.as_bytes()))
    };
    snapshot
        .range(NODE.key_prefix().as_bytes(), None)
        .find(|entry| runs_containers(&entry.value()))?;
    Some(json!({
        "spec": {"group": "metrics.k8s.io", "version": "v1beta1", "groupPriorityMinimum": 100, "service": {}},
        "status": {"conditions": [{"type": "Available", "status": "True"}]},
    }))
}

/// Answers a GET of a path with its query.
pub(super) async fn get(api: &Api, target: &str) -> Result<Value, Status> {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let path = path.strip_prefix(&format!("/apis/{VERSION}")).ok_or_else(Status::no_such_path)?;
    let (kind, namespace, name) = match path.split_terminator('/').skip(1).collect::<Vec<_>>()[..] {
        [] => return Ok(discovery()),
        ["nodes"] => (&NODE, None, None),
        ["nodes", name] => (&NODE, None, Some(name)),
        ["pods"] => (&POD, None, None),
        ["namespaces", namespace, "pods"] => (&POD, Some(namespace), None),
        ["namespaces", namespace, "pods", name] => (&POD, Some(namespace), Some(name)),
        _ => return Err(Status::no_such_path()),
    };

    let selected = select(api, kind, namespace, name, &Query::parse(query)?)?;
    let summaries = summaries(api, &selected).await;
    let Some(name) = name else {
        let measure =
            |(node, metadata): &(String, Value)| metrics(kind, metadata, summaries.get(node)?);
        let measured: Vec<_> = selected.iter().filter_map(measure).collect();
        let kind = format!("{}MetricsList", kind.kind);
        return Ok(json!({"apiVersion": VERSION, "kind": kind, "metadata": {}, "items": measured}));
    };

    let (node, metadata) = selected.first().ok_or_else(|| Status::not_found(kind, name))?;
    let summary = summaries.get(node);
    if summary.is_none() && !node.is_empty() {
        return Err(Status::unavailable(format!(
            "the node {node} has not answered with its metrics: try again, or check the node"
        )));
    }
    summary.and_then(|summary| metrics(kind, metadata, summary)).ok_or_else(|| {
        let message = format!("{} {name:?} has no metrics yet, or does not run", kind.plural);
        Status::new(404, StatusReason::NotFound, message).about("", kind.plural, name)
    })
}

fn discovery() -> Value {
    let resources = [&NODE, &POD].map(|kind| {
        json!({"name": kind.plural, "singularName": "", "namespaced": kind.namespaced(),
            "kind": format!("{}Metrics", kind.kind), "verbs": ["get", "list"]})
    });
    json!({"apiVersion": "v1", "kind": "APIResourceList", "groupVersion": VERSION, "resources": resources})
}

/// The node and the shown metadata of each selected object.
fn select(
    api: &Api,
    kind: &'static Kind,
    namespace: Option<&str>,
    name: Option<&str>,
    query: &Query,
) -> Result<Vec<(String, Value)>, Status> {
    let mut predicate = SelectionPredicate::parse(
        kind,
        query.label_selector.as_deref(),
        query.field_selector.as_deref(),
    )?;
    if let Some(name) = name {
        predicate = predicate.named(name);
    }

    let snapshot = api.store.snapshot();
    let mut selected = Vec::new();
    let prefix =
        kind.key_prefix() + &namespace.map(|namespace| format!("{namespace}/")).unwrap_or_default();
    for entry in
        snapshot.range(prefix.as_bytes(), None).filter(|entry| predicate.selects(kind, entry))
    {
        let object = codec::decode(kind, entry)?;
        let node = if kind.namespaced() {
            text(&object["spec"], "nodeName")
        } else {
            text(&object["metadata"], "name")
        };
        let shown = ["name", "namespace", "labels"]
            .into_iter()
            .filter_map(|field| Some((field, object["metadata"].get(field)?.clone())));
        selected.push((node.to_owned(), shown.collect()));
    }
    Ok(selected)
}

/// The summaries of the objects' nodes, without those that give none in time.
async fn summaries(api: &Api, objects: &[(String, Value)]) -> BTreeMap<String, Value> {
    let nodes: BTreeSet<_> = objects.iter().map(|(node, _)| node.clone()).collect();
    let requests = futures::stream::iter(nodes).map(|node| async move {
        let summary = tokio::time::timeout(NODE_LIMIT, summary(api, &node)).await.ok()??;
        Some((node, summary))
    });
    requests.buffer_unordered(PARALLEL).filter_map(std::future::ready).collect().await
}

async fn summary(api: &Api, node: &str) -> Option<Value> {
    let node =
        codec::decode(&NODE, api.store.snapshot().get(NODE.key("", node).as_bytes())?).ok()?;
    if is_unreachable(Node::of(&node)) {
        return None;
    }
    let request =
        Request::get("/stats/summary?only_cpu_and_memory=true").body(Body::empty()).ok()?;
    let answer = api.config.dialer.send(kubelet_of_node(&node).ok()?, request).await.ok()?;
    api_json::from_slice(&read_limited(answer.into_body(), SUMMARY_BYTES_MAX).await.ok()?).ok()
}

/// The NodeMetrics or PodMetrics of an object, from the summary of its node.
fn metrics(kind: &Kind, metadata: &Value, summary: &Value) -> Option<Value> {
    let usage = |stats: &Value| {
        let nano_cores = integer(&stats["cpu"], "usageNanoCores");
        let bytes = integer(&stats["memory"], "workingSetBytes");
        json!({"cpu": format!("{nano_cores}n"), "memory": format!("{}Ki", bytes / 1024)})
    };

    // A kubelet does not report the window of its rates. The default is about the period of
    // autoscalers.
    let window_ms = summary.get("node")?["cpu"]["windowMilliseconds"].as_u64().unwrap_or(15_000);
    let mut metrics = json!({"apiVersion": VERSION, "kind": format!("{}Metrics", kind.kind), "metadata": metadata,
        "timestamp": summary["node"]["memory"]["time"], "window": format!("{}s", window_ms as f64 / 1e3)});

    if kind.namespaced() {
        let is_this_pod = |pod: &&Value| {
            ["namespace", "name"].iter().all(|field| pod["podRef"][*field] == metadata[*field])
        };
        let pod = items(summary, "pods").iter().find(is_this_pod)?;
        let containers = items(pod, "containers");
        // An autoscaler would take a container that has no rate yet for an idle one.
        let lacks_rate = |stats: &Value| stats["cpu"]["windowMilliseconds"].as_u64() == Some(0);
        if containers.is_empty() || containers.iter().any(lacks_rate) {
            return None;
        }
        metrics["containers"] = containers
            .iter()
            .map(|stats| json!({"name": stats["name"], "usage": usage(stats)}))
            .collect();
    } else {
        metrics["usage"] = usage(&summary["node"]);
    }
    Some(metrics)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_has_no_metrics_until_each_container_has_a_rate() {
        let pods = api_kinds::registry::by_resource("", "v1", "pods").unwrap();
        let name = json!({"namespace": "a", "name": "b"});
        for (window_ms, is_served) in [(json!(0), false), (json!(1000), true), (Value::Null, true)]
        {
            let containers = json!([{"name": "c", "cpu": {"windowMilliseconds": window_ms}}]);
            let summary = json!({"node": {}, "pods": [{"podRef": name, "containers": containers}]});
            assert_eq!(metrics(pods, &name, &summary).is_some(), is_served, "{window_ms}");
        }
    }
}
