//! Admission and conversion webhooks that hang, and an admission webhook that reads the API.

use std::time::Duration;

use anyhow::{Context, Result};
use api_json::{Value, json};
use futures::future::try_join_all;
use http::Method;
use tokio::task::JoinSet;

use super::target::{NAMESPACE, Target};
use super::webhook_server::{Behavior, WebhookServer};
use crate::memory::api::{self, Api};
use crate::memory::call::{Call, Outcome};
use crate::memory::clients::{ADMIN, User};
use crate::memory::wait::until;

/// A Helm release near the size limit.
const LARGE_BYTES: usize = 900_000;
/// The operator's concurrent writes. Their 9 MB fit into the smallest master several times.
const OPERATOR_WRITES: usize = 10;
/// What the webhook reads. A reserve for tiny requests must not be enough to pass.
const SETTINGS_BYTES: usize = 40_000;
/// The custom objects have 1 MB together, so their lists need little memory.
const CUSTOM_OBJECTS: usize = 50;
const CUSTOM_OBJECT_BYTES: usize = 20_000;
/// About the first backoff of an informer.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// An operator sends large writes at once. Its own webhook reads a ConfigMap for each, and all must
/// be served.
pub(super) async fn read_during_admission(target: &Target<'_>) -> Result<()> {
    let namespace = "reading-webhook";
    target
        .clients
        .require(&Api::Rest.write(NAMESPACE, "settings", "x".repeat(SETTINGS_BYTES)))
        .await?;
    let read = Box::new(Api::Rest.read(NAMESPACE, "settings"));
    let server =
        WebhookServer::start(Behavior::Read(target.dial(User::Tenant, Api::Rest).await?, read))
            .await?;
    register(target, namespace, &server).await?;

    let operator = target.dial(User::Tenant, Api::Rest).await?;
    until("the webhook is in force", async || {
        api::dry_run(namespace, 1).require(&operator).await?;
        Ok(server.was_called().then_some(()))
    })
    .await?;
    let write = api::dry_run(namespace, LARGE_BYTES);
    try_join_all((0..OPERATOR_WRITES).map(|_| write.require(&operator)))
        .await
        .context("the operator")?;
    target.observe().await
}

pub(super) async fn hang_admission(target: &Target<'_>) -> Result<()> {
    let namespace = "hung-admission";
    let server = WebhookServer::start(Behavior::Hang).await?;
    register(target, namespace, &server).await?;
    keep_calling(target, &server, &api::dry_run(namespace, LARGE_BYTES)).await
}

pub(super) async fn hang_conversion(target: &Target<'_>) -> Result<()> {
    let clients = target.clients;
    let name = "machines.sweep.example.com";
    let collection = |version: &str| format!("/apis/sweep.example.com/{version}/machines");
    let version = |name: &str| {
        let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
        json!({"name": name, "served": true, "storage": name == "v1", "schema": {"openAPIV3Schema": schema}})
    };
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": name},
        "spec": {
            "group": "sweep.example.com", "scope": "Cluster", "names": {"kind": "Machine", "plural": "machines"},
            "versions": [version("v1")],
        },
    });
    clients.create(&definition).await?;
    until("the custom kind is served", async || {
        let response = clients.send(ADMIN, 0, &Call::get("list", collection("v1"))).await?;
        Ok((response.outcome == Outcome::Served).then_some(()))
    })
    .await?;
    for number in 0..CUSTOM_OBJECTS {
        let object = json!({
            "apiVersion": "sweep.example.com/v1", "kind": "Machine", "metadata": {"name": format!("m{number}")},
            "spec": {"text": "x".repeat(CUSTOM_OBJECT_BYTES)},
        });
        clients
            .require(&Call::rest("create", Method::POST, collection("v1"), object.to_string()))
            .await?;
    }

    let patch = async |spec: Value| {
        let path = format!("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{name}");
        clients
            .require(&Call::rest(
                "merge patch",
                Method::PATCH,
                path,
                json!({"spec": spec}).to_string(),
            ))
            .await
    };
    let server = WebhookServer::start(Behavior::Hang).await?;
    let webhook =
        json!({"conversionReviewVersions": ["v1"], "clientConfig": client_config(&server)});
    let conversion = json!({"strategy": "Webhook", "webhook": webhook});
    patch(json!({"versions": [version("v1"), version("v2")], "conversion": conversion})).await?;
    target.masters.wait_until_current(target.master).await?;

    keep_calling(
        target,
        &server,
        &Call::get("list", collection("v2") + "?limit=500&resourceVersion=0"),
    )
    .await?;
    patch(json!({"conversion": {"strategy": "None", "webhook": null}})).await.map(drop)
}

/// Creates a namespace, and a validating webhook for dry runs in it. No controller sends those.
async fn register(target: &Target<'_>, namespace: &str, server: &WebhookServer) -> Result<()> {
    let configuration = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration", "metadata": {"name": namespace},
        "webhooks": [{
            "name": "sweep.example.com", "clientConfig": client_config(server),
            "admissionReviewVersions": ["v1"], "sideEffects": "None", "timeoutSeconds": 30,
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
            "matchConditions": [{"name": "dry-run", "expression": "request.dryRun"}],
            "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]}],
        }],
    });
    target.clients.create_namespace(namespace).await?;
    target.clients.create(&configuration).await?;
    target.masters.wait_until_current(target.master).await
}

fn client_config(server: &WebhookServer) -> Value {
    json!({"url": server.url.as_str(), "caBundle": server.ca_bundle.as_str()})
}

/// All clients repeat a call that needs the hung webhook, whatever its outcome, while the
/// bystanders are observed.
async fn keep_calling(target: &Target<'_>, server: &WebhookServer, call: &Call) -> Result<()> {
    let mut callers = JoinSet::<()>::new();
    for client in 0..target.options.clients {
        let connection = target.clients.connect(client, target.master, call).await?;
        let call = call.clone();
        callers.spawn(async move {
            loop {
                let _ = call.send(connection.clone()).await;
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        });
    }
    server.wait_until_called().await?;
    target.observe().await
}
