//! A tenant: a ServiceAccount that may edit one namespace, which has a quota.

use anyhow::{Context, Result};
use serde_json::json;
use tests_e2e::Client;
use tests_e2e::client::Credentials;

use crate::api::load::wait_for;

pub(super) const PODS: &str = "/api/v1/namespaces/tenant/pods";
const ACCOUNT: &str = "/api/v1/namespaces/tenant/serviceaccounts/default";
const QUOTAS: &str = "/api/v1/namespaces/tenant/resourcequotas";
const BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/tenant/rolebindings";

/// Creates the tenant, and connects it to the same servers as these administrators.
pub(super) async fn clients(admins: &[Client]) -> Result<Vec<Client>> {
    let (admin, metadata) = (&admins[0], json!({"name": "tenant"}));
    admin.post("/api/v1/namespaces", &json!({"metadata": metadata})).await?.ok()?;
    let hard = json!({"pods": "1M", "requests.cpu": "1M", "requests.memory": "1Pi"});
    admin.post(QUOTAS, &json!({"metadata": metadata, "spec": {"hard": hard}})).await?.ok()?;
    let role =
        json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "edit"});
    let subject = json!({"kind": "ServiceAccount", "namespace": "tenant", "name": "default"});
    admin
        .post(BINDINGS, &json!({"metadata": metadata, "roleRef": role, "subjects": [subject]}))
        .await?
        .ok()?;
    wait_for(admin, ACCOUNT, |_| true).await?;
    let issued = admin.post(&format!("{ACCOUNT}/token"), &json!({"spec": {}})).await?.success()?;
    let token = issued["status"]["token"].as_str().context("no token")?;
    let mut clients = Vec::new();
    for admin in admins {
        let client =
            Client::connect(admin.address(), &Credentials::insecure()).await?.with_bearer(token);
        wait_for(&client, &format!("{QUOTAS}/tenant"), |quota| {
            quota["status"]["used"]["pods"] == "0"
        })
        .await?;
        clients.push(client);
    }
    Ok(clients)
}
