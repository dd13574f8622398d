//! The route controller: a route in the cloud for each subnet of each of its nodes, and the condition `NetworkUnavailable`.

use api_json::{Value, json};
use api_kinds::core::node::NODE;
use panic_boundary::{Part, contain_future};
use tonic::{Result, Status};

use super::attempts::{Attempts, RESYNC_PERIOD};
use super::objects::{conditions_except, describe, has_condition};
use crate::cluster::{Cluster, MACHINES, texts};
use crate::provider::{Provider, Route};

const CONDITION: &str = "NetworkUnavailable";

pub async fn pass(cluster: &Cluster, provider: &dyn Provider, attempts: &mut Attempts<Vec<Route>>) {
    let mut nodes = cluster.list(MACHINES, "");
    nodes.retain(|node| node["spec"]["providerID"].is_string() && node["spec"]["podCIDR"].is_string());
    let wanted = nodes.iter().flat_map(routes_of).collect();
    if attempts.is_due("", &wanted) {
        let result = contain_future(Part::Controller, Box::pin(reconcile(cluster, provider, nodes, &wanted))).await;
        let result = result.unwrap_or_else(|panic| Err(Status::internal(panic.to_string())));
        if let Some(failure) = attempts.record("", wanted, result, RESYNC_PERIOD) {
            tracing::warn!(failure, "the cloud's routes are not as the nodes need them");
        }
    }
}

/// Goes on after a failure, and returns the first.
async fn reconcile(cluster: &Cluster, provider: &dyn Provider, nodes: Vec<Value>, wanted: &[Route]) -> Result<()> {
    let (present, mut result) = (provider.routes().await?, Ok(()));
    for route in missing(present.clone(), wanted) {
        result = result.and(provider.delete_route(route).await);
    }
    for mut node in nodes {
        let mut created = Ok(());
        for route in missing(routes_of(&node), &present) {
            created = created.and(provider.create_route(route).await);
        }
        let reported = report(cluster, &mut node, &created).await;
        result = result.and(created).and(reported);
    }
    result
}

async fn report(cluster: &Cluster, node: &mut Value, created: &Result<()>) -> Result<()> {
    let (status, reason, message) = match created {
        Ok(()) => ("False", "RouteCreated", "RouteController created a route"),
        Err(error) => ("True", "NoRouteCreated", error.message()),
    };
    if has_condition(node, CONDITION, status) {
        return Ok(());
    }
    let (mut conditions, now) = (conditions_except(node, CONDITION), cluster.now());
    conditions.push(
        json!({"type": CONDITION, "status": status, "reason": reason, "message": message, "lastTransitionTime": now}),
    );
    cluster.patch(&NODE, node, json!({"status": {"conditions": conditions}})).await
}

fn routes_of(node: &Value) -> Vec<Route> {
    let subnets = texts(&node["spec"], "podCIDRs").into_iter();
    subnets.map(|destination_cidr| Route { destination_cidr, node: Some(describe(node)) }).collect()
}

/// Those of some routes that are not among others.
fn missing(mut routes: Vec<Route>, others: &[Route]) -> Vec<Route> {
    routes.retain(|route| others.iter().all(|other| identity(other) != identity(route)));
    routes
}

fn identity(route: &Route) -> (&str, Option<&str>) {
    (&route.destination_cidr, route.node.as_ref().map(|node| &*node.name))
}
