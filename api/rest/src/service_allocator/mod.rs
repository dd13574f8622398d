//! Cluster IPs and node ports of Services. Each is allocated by a key of its own before the Service
//! that has it is written.
//!
//! A command touches one key, so an allocation whose Service was never written stays behind; the
//! manager finds such keys ([`crate::bootstrap::orphaned_allocations`]).

mod allocations;
mod balancer_ports;
mod cluster_ip;
mod node_port;
mod ranges;

pub(crate) use allocations::Allocations;
pub(crate) use cluster_ip::is_cluster_ip;
pub(crate) use node_port::NODE_PORTS;
pub(crate) use ranges::{api_address, default_service_cidr};

use api_json::Value;
use api_kinds::accessors::text;
use raft_state::Payload;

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
    cluster_ip::allocate(api, context, service, old, allocations).await?;
    node_port::allocate(api, context, service, old, allocations).await
}

/// Releases what the old version of a Service had and the new one does not need.
pub(crate) async fn release_unused(
    api: &Api,
    context: &Context,
    old: Option<&Value>,
    new: Option<&Value>,
) {
    if context.kind.builtin_name() != "Service" || context.dry_run {
        return;
    }
    let had = old.map(keys_of).unwrap_or_default();
    let has = new.map(keys_of).unwrap_or_default();
    for key in had.into_iter().filter(|key| !has.contains(key)) {
        allocations::release(api, context, key).await;
    }
}

/// The keys allocated to a Service, with their values. An IPAddress is as old as its Service.
pub(crate) fn entries_of(
    service: &Value,
    uid: &dyn Fn() -> String,
) -> Result<Vec<(String, Payload)>, Status> {
    let ports =
        node_port::keys(service).into_iter().map(|key| Ok((key, node_port::payload(service))));
    let created = text(&service["metadata"], "creationTimestamp");
    let addresses = cluster_ip::addresses(service).into_iter().map(|address| {
        Ok((cluster_ip::key(address), cluster_ip::payload(service, address, &uid(), created)?))
    });
    addresses.chain(ports).collect()
}

/// The keys allocated to a Service.
pub(crate) fn keys_of(service: &Value) -> Vec<String> {
    cluster_ip::keys(service).chain(node_port::keys(service)).collect()
}
