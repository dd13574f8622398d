//! The objects that every cluster of the search begins with.

use anyhow::Result;
use api_json::json;
use futures::future::try_join_all;

use super::clients::{Clients, TENANT_GROUP};
use super::masters::{Masters, STORE_BUDGET, VOTERS};
use super::options::Options;
use super::wait::until;
use super::{bystanders, heartbeats};
use crate::seeds;

pub(super) async fn create(
    options: &Options,
    masters: &Masters,
    clients: &Clients<'_>,
) -> Result<()> {
    until("the budget follows the memory limit", async || {
        Ok((1..options.memory_mib << 20)
            .contains(&masters.gauge(STORE_BUDGET).await?)
            .then_some(()))
    })
    .await?;

    let binding = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding", "metadata": {"name": TENANT_GROUP},
        "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"}, "subjects": [{"kind": "Group", "name": TENANT_GROUP}],
    });
    // The quota would refuse pods before the budget does.
    let fixtures = seeds::fixtures().filter(|fixture| fixture["kind"] != "ResourceQuota");
    for object in fixtures.chain([binding, heartbeats::lease()]) {
        clients.create(&object).await?;
    }
    clients.create_namespace(bystanders::NAMESPACE).await?;
    try_join_all((0..VOTERS).map(|master| masters.wait_until_current(master))).await.map(drop)
}
