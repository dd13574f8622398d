//! For `./x release`: the load whose profile guides the compiler. Code that it leaves out is made
//! small, and not fast.

use anyhow::Result;
use clap::Parser;
use http::Method;
use serde_json::json;
use tests_e2e::{Client, Cluster};

use crate::api::binding::pod_spec;
use crate::api::load::{load, wait_for};
use crate::{Cli, run};

const BENCHMARKS: [&str; 7] = [
    "api --alone --pods=5000 --gets=15000 --watchers=20 --watched=300 --deployed=1500 --agents=15 --definitions=20",
    "store --alone --seconds=0.3",
    "store --alone --seconds=0.3 --tls",
    "schedule --alone --nodes=500 --pods=1500",
    "scale --size=0.01 --cluster",
    "scale --size=0.1 --only=keys",
    "history --writes=5000 --versions=400000",
];
const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";
const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
const EDITED_OBJECTS: usize = 1000;
const WORKERS: usize = 16;

/// Runs a little of most benchmarks, and what clients do besides.
///
/// # Errors
/// When a request fails.
pub async fn train() -> Result<()> {
    for arguments in BENCHMARKS {
        Box::pin(run(Cli::parse_from(["bench"].into_iter().chain(arguments.split(' '))).benchmark))
            .await?;
    }
    let cluster = Cluster::up(3, 0)?;
    let client = cluster.client(0).await?;
    wait_for(&client, "/api/v1/namespaces/default/serviceaccounts/default", |_| true).await?;
    load(&[client], &[], WORKERS, EDITED_OBJECTS, edit).await.map(drop)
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
