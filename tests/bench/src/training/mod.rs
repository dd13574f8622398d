//! For `./x release`: the load whose profile guides the compiler. Code that it leaves out is made
//! small, and not fast.

mod history;
mod history_fill;
mod store;
mod streams;
mod tenant;
mod watches;

use anyhow::Result;
use clap::Parser;
use http::Method;
use serde_json::json;
use tests_e2e::{Client, Cluster};

use crate::api::binding::pod_spec;
use crate::api::custom;
use crate::api::load::{load, wait_for};
use crate::api::measured_api::{POD_TYPE, PODS, create_objects};
use crate::{Cli, run};

const BENCHMARKS: [&str; 5] = [
    "api --alone --pods=1000 --deployed=1500 --agents=15 --definitions=20",
    "schedule --alone --nodes=500 --pods=1500",
    "scale --size=0.01 --cluster",
    "scale --size=0.1 --only=keys",
    "history --writes=5000",
];
const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";
const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
const EDITED_OBJECTS: usize = 1000;
const WORKERS: usize = 16;
/// Enough to keep three masters busy.
const BUSY_WORKERS: usize = 64;
/// The numbers of requests are their weights in the profile. A tenant creates a quarter as many
/// pods, and each pod is read three times.
const CREATED_PODS: usize = 5000;
const CONNECTIONS: usize = 8;
const LISTS: usize = 5;
const WATCHERS: usize = 20;
const WATCHED_WRITES: usize = 300;

/// Runs a little of most benchmarks, and what clients do besides.
///
/// # Errors
/// When a request fails.
pub async fn train() -> Result<()> {
    for arguments in BENCHMARKS {
        Box::pin(run(Cli::parse_from(["bench"].into_iter().chain(arguments.split(' '))).benchmark))
            .await?;
    }
    for scheme in ["http", "https"] {
        store::train(scheme).await?;
    }
    history::train().await?;
    train_objects().await
}

/// Kubernetes' API, for an administrator and a tenant.
async fn train_objects() -> Result<()> {
    let cluster = Cluster::up(3, 0)?;
    let mut admins = Vec::new();
    for index in 0..CONNECTIONS {
        admins.push(cluster.client(index % 3).await?);
    }
    wait_for(&admins[0], "/api/v1/namespaces/default/serviceaccounts/default", |_| true).await?;
    load(&admins[..1], &[], WORKERS, EDITED_OBJECTS, edit).await?;

    create_and_get(&admins, PODS, CREATED_PODS).await?;
    for _ in 0..LISTS {
        admins[0].get(PODS).await?.ok()?;
    }
    create_and_get(&tenant::clients(&admins).await?, tenant::PODS, CREATED_PODS / 4).await?;
    watches::fan_out(&admins, WATCHERS, BUSY_WORKERS, WATCHED_WRITES).await?;

    custom::define(&admins[0]).await?;
    for admin in &admins {
        wait_for(admin, custom::OBJECTS, |_| true).await?;
    }
    create_objects(&admins, BUSY_WORKERS, custom::OBJECTS, custom::TYPE, CREATED_PODS / 2).await
}

async fn create_and_get(clients: &[Client], path: &'static str, pods: usize) -> Result<()> {
    create_objects(clients, BUSY_WORKERS, path, POD_TYPE, pods).await?;
    let get = move |client: Client, number: usize| async move {
        client.get(&format!("{path}/pod-{}", number % pods)).await?.ok()
    };
    load(clients, &[], BUSY_WORKERS, 3 * pods, get).await.map(drop)
}

/// The life of an object under kubectl, Helm and client-go: applies, patches, protobuf, selectors,
/// and its deletion.
async fn edit(client: Client, number: usize) -> Result<()> {
    let (name, protobuf) = (format!("app-{number}"), client.clone().accepting(PROTOBUF));
    let (path, labels) = (format!("{DEPLOYMENTS}/{name}"), json!({"app": name}));
    for version in 0..2 {
        let template = json!({"metadata": {"labels": labels}, "spec": pod_spec("nobody")});
        let spec = json!({"minReadySeconds": version, "selector": {"matchLabels": labels}, "template": template});
        let object = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec});
        let applied = format!("{path}?fieldManager=training");
        client
            .send(Method::PATCH, &applied, "application/apply-patch+yaml", object.to_string())
            .await?
            .ok()?;
    }
    for (kind, patch) in [
        (
            "strategic-merge-patch",
            json!({"spec": {"template": {"spec": {"containers": [{"name": "main", "image": "b"}]}}}}),
        ),
        ("json-patch", json!([{"op": "add", "path": "/metadata/labels", "value": labels}])),
    ] {
        client
            .send(Method::PATCH, &path, &format!("application/{kind}+json"), patch.to_string())
            .await?
            .ok()?;
    }
    let replaced =
        protobuf.send(Method::PUT, &path, PROTOBUF, protobuf.get(&path).await?.body).await?;
    // The controller writes the status meanwhile.
    if replaced.status != http::StatusCode::CONFLICT {
        replaced.ok()?;
    }
    protobuf
        .get(&format!("/api/v1/namespaces/default/pods?labelSelector=app!={name}&limit=20"))
        .await?
        .ok()?;
    client.delete(&path).await?.ok()
}
