//! Deployments, and a watch of their pods.

use anyhow::{Context, Result};
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::{Value, json};
use tests_e2e::Client;
use tests_e2e::client::Watch;

pub const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
pub const PODS: &str = "/api/v1/namespaces/default/pods";

/// The name of a Deployment and of its Service, and the label `app` of its pods.
pub fn app(number: usize) -> String {
    format!("app-{number}")
}

pub fn deployment(number: usize, replicas: usize) -> Value {
    let labels = json!({"app": app(number)});
    let container = json!({
        "name": "main", "image": "registry.example/app:1", "ports": [{"containerPort": 8080}],
        "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}},
    });
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [container]}});
    json!({"metadata": {"name": app(number)}, "spec": {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}})
}

#[derive(Deserialize)]
struct Event {
    object: Pod,
}

/// A pod, as far as it is decoded.
#[derive(Deserialize)]
pub struct Pod {
    pub metadata: Metadata,
    pub spec: Spec,
    #[serde(default)]
    status: Status,
}

impl Pod {
    /// From its creation to its binding, if it is bound.
    pub fn seconds_until_bound(&self) -> Option<i64> {
        let bound =
            self.status.conditions.iter().find(|condition| condition.r#type == "PodScheduled")?;
        Some(bound.last_transition_time?.as_second() - self.metadata.creation_timestamp.as_second())
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    conditions: Vec<Condition>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Condition {
    r#type: String,
    last_transition_time: Option<Timestamp>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Metadata {
    pub name: String,
    pub deletion_timestamp: Option<String>,
    creation_timestamp: Timestamp,
    resource_version: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Spec {
    pub node_name: Option<String>,
}

/// A watch of all pods that goes on when the server ends it.
pub struct PodWatch {
    client: Client,
    watch: Watch,
    version: String,
}

impl PodWatch {
    pub async fn open(client: &Client) -> Result<Self> {
        Ok(Self {
            client: client.clone(),
            watch: client.watch(&format!("{PODS}?watch=true&resourceVersion=0")).await?,
            version: "0".to_owned(),
        })
    }

    pub async fn next(&mut self) -> Result<Pod> {
        loop {
            let line = tokio::time::timeout(super::STALL_LIMIT, self.watch.next_line())
                .await
                .context("no pod changes")??;
            match line.map(|line| serde_json::from_slice(&line)) {
                Some(Ok(Event { object })) => {
                    self.version.clone_from(&object.metadata.resource_version);
                    return Ok(object);
                }
                // A Status: the version has expired.
                Some(Err(_)) => *self = Self::open(&self.client).await?,
                None => {
                    self.watch = self
                        .client
                        .watch(&format!("{PODS}?watch=true&resourceVersion={}", self.version))
                        .await?
                }
            }
        }
    }
}
