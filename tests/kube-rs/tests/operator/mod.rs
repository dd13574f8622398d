//! An operator written with kube-rs, and the life of its definition, through a change of the
//! leader.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::StreamExt;
use kube::api::{
    Api, ApiResource, DeleteParams, DynamicObject, GroupVersionKind, Patch, PatchParams,
};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::runtime::controller::{Action, Controller};
use kube::runtime::watcher;
use kube::{Client, Resource, ResourceExt};
use serde_json::{Value, json};
use tests_e2e::Cluster;

type Objects = Api<DynamicObject>;

const POLL: Duration = Duration::from_millis(100);
const PATIENCE: Duration = Duration::from_secs(60);

fn resource(group: &str, kind: &str) -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk(group, "v1", kind))
}

fn definition(plural: &str, storage: &str) -> Value {
    let version = |name| {
        let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
        json!({"name": name, "served": true, "storage": name == storage, "schema": schema, "subresources": {"status": {}}})
    };
    let names = json!({"plural": plural, "kind": "Greeting"});
    json!({"spec": {"group": "example.com", "scope": "Namespaced", "names": names, "versions": [version("v1"), version("v2")]}})
}

/// The objects of one kind.
struct Collection {
    api: Objects,
    resource: ApiResource,
}

impl Collection {
    fn namespaced(client: &Client, resource: ApiResource) -> Self {
        Self { api: Api::default_namespaced_with(client.clone(), &resource), resource }
    }

    fn cluster_wide(client: &Client, resource: ApiResource) -> Self {
        Self { api: Api::all_with(client.clone(), &resource), resource }
    }

    async fn apply(&self, name: &str, mut object: Value) -> kube::Result<DynamicObject> {
        object["apiVersion"] = json!(self.resource.api_version);
        object["kind"] = json!(self.resource.kind);
        object["metadata"]["name"] = name.into();
        self.api.patch(name, &PatchParams::apply("operator").force(), &Patch::Apply(object)).await
    }

    /// Waits until an object has a value at a JSON pointer. A missing object is `null`.
    async fn until(&self, name: &str, pointer: &str, expected: Value) -> Result<()> {
        let reached = async {
            while !self
                .api
                .get_opt(name)
                .await
                .is_ok_and(|found| json!(found).pointer(pointer) == Some(&expected))
            {
                tokio::time::sleep(POLL).await;
            }
        };
        tokio::time::timeout(PATIENCE, reached)
            .await
            .with_context(|| format!("{name}{pointer} is not {expected}"))
    }
}

/// Keeps a ConfigMap with the spec of each Greeting.
struct Operator {
    greetings: Collection,
    maps: Collection,
}

async fn reconcile(greeting: Arc<DynamicObject>, operator: Arc<Operator>) -> kube::Result<Action> {
    let (name, owner) =
        (greeting.name_any(), greeting.controller_owner_ref(&operator.greetings.resource));
    operator
        .maps
        .apply(
            &name,
            json!({"metadata": {"ownerReferences": [owner]}, "data": greeting.data["spec"]}),
        )
        .await?;
    let status = json!({"status": {"observedGeneration": greeting.metadata.generation}});
    operator
        .greetings
        .api
        .patch_status(&name, &PatchParams::default(), &Patch::Merge(status))
        .await?;
    Ok(Action::await_change())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_works_from_installation_to_removal() -> Result<()> {
    const NAME: &str = "greetings.example.com";
    const RIVAL: &str = "rivals.example.com";
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let cluster = Cluster::up(3, 0)?;
    let kubeconfig = Kubeconfig::read_from(cluster.dir().join("kubeconfig"))?;
    let client = kube::Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default())
        .await?
        .try_into()?;
    let definitions = Collection::cluster_wide(
        &client,
        resource("apiextensions.k8s.io", "CustomResourceDefinition"),
    );
    definitions.apply(NAME, definition("greetings", "v1")).await?;
    definitions.until(NAME, "/status/conditions/1/reason", json!("InitialNamesAccepted")).await?;
    definitions.apply(RIVAL, definition("rivals", "v1")).await?;
    definitions.until(RIVAL, "/status/conditions/0/reason", json!("ListKindConflict")).await?;

    let operator = Arc::new(Operator {
        greetings: Collection::namespaced(&client, resource("example.com", "Greeting")),
        maps: Collection::namespaced(&client, resource("", "ConfigMap")),
    });
    let Operator { greetings, maps } = &*operator;
    let controller = Controller::new_with(
        greetings.api.clone(),
        watcher::Config::default(),
        greetings.resource.clone(),
    );
    tokio::spawn(
        controller.run(reconcile, |_, _, _| Action::requeue(POLL), operator.clone()).count(),
    );
    greetings.apply("a", json!({"spec": {"text": "hello"}})).await?;
    maps.until("a", "/data/text", json!("hello")).await?;

    cluster.kill(&format!("m{}", cluster.leader().await? + 1))?;
    greetings.until("a", "/status/observedGeneration", json!(1)).await?;
    greetings
        .apply(
            "a",
            json!({"metadata": {"finalizers": ["example.com/kept"]}, "spec": {"text": "again"}}),
        )
        .await?;
    greetings.until("a", "/status/observedGeneration", json!(2)).await?;

    assert_eq!(
        definitions.apply(NAME, definition("greetings", "v2")).await?.data["status"]["storedVersions"],
        json!(["v1", "v2"])
    );
    let migrations = Collection::cluster_wide(
        &client,
        resource("storagemigration.k8s.io", "StorageVersionMigration"),
    );
    migrations
        .apply(
            "to-v2",
            json!({"spec": {"resource": {"group": "example.com", "resource": "greetings"}}}),
        )
        .await?;
    migrations.until("to-v2", "/status/conditions/1/type", json!("Succeeded")).await?;
    definitions.until(NAME, "/status/storedVersions", json!(["v2"])).await?;

    definitions.api.delete(NAME, &DeleteParams::default()).await?;
    // The deletion counts as a generation.
    greetings.until("a", "/status/observedGeneration", json!(3)).await?;
    greetings.apply("a", json!({"spec": {"text": "again"}})).await?;
    definitions.until(NAME, "", Value::Null).await?;
    maps.until("a", "", Value::Null).await?;
    definitions.until(RIVAL, "/status/conditions/1/reason", json!("InitialNamesAccepted")).await
}
