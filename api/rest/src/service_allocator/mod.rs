//! Cluster IPs and node ports of Services. Each is allocated by a key of its own before the Service that has it is written.
//!
//! A command touches one key, so an allocation whose Service was never written stays behind; the manager finds such keys
//! ([`crate::bootstrap::orphaned_allocations`]).

mod allocations;
mod cluster_ip;
mod node_port;

pub(crate) use allocations::Allocations;
pub(crate) use node_port::NODE_PORTS;

use api_kinds::core::service::has_cluster_ip;
use serde_json::{Value, json};

use crate::request::Context;
use crate::{Api, Status};

/// Allocates what a Service needs and fills it in. Nothing for other kinds.
pub(crate) async fn allocate(
    api: &Api,
    context: &Context,
    object: &mut Value,
    old: Option<&Value>,
) -> Result<Allocations, Status> {
    let mut allocations = Allocations::default();
    if context.kind.builtin_name() != "Service" {
        return Ok(allocations);
    }
    match allocate_all(api, context, object, old, &mut allocations).await {
        Ok(()) => Ok(allocations),
        Err(status) => {
            allocations.release(api, context).await;
            Err(status)
        }
    }
}

async fn allocate_all(
    api: &Api,
    context: &Context,
    service: &mut Value,
    old: Option<&Value>,
    allocations: &mut Allocations,
) -> Result<(), Status> {
    if has_cluster_ip(service) {
        let wanted = service["spec"]["clusterIP"].as_str().unwrap_or_default().to_owned();
        let had = old.is_some_and(|old| old["spec"]["clusterIP"] == wanted.as_str() && !wanted.is_empty());
        if !had {
            let address = cluster_ip::allocate(api, context, service, &wanted, allocations).await?;
            service["spec"]["clusterIP"] = address.clone().into();
            service["spec"]["clusterIPs"] = json!([address]);
        }
    } else if service["spec"]["clusterIP"] == "None" {
        service["spec"]["clusterIPs"] = json!(["None"]);
    }
    node_port::allocate(api, context, service, old, allocations).await
}

/// Gives back what the old form of a Service had and the new one does not need.
pub(crate) async fn release_unused(api: &Api, context: &Context, old: Option<&Value>, new: Option<&Value>) {
    if context.kind.builtin_name() != "Service" || context.dry_run {
        return;
    }
    let (had, has) = (old.map(keys_of).unwrap_or_default(), new.map(keys_of).unwrap_or_default());
    for key in had.into_iter().filter(|key| !has.contains(key)) {
        allocations::release(api, context, key).await;
    }
}

/// The keys allocated to a Service.
pub(crate) fn keys_of(service: &Value) -> Vec<String> {
    cluster_ip::key(service).into_iter().chain(node_port::keys(service)).collect()
}
