//! Node ports of Services, and the port for their health check.

use std::sync::OnceLock;

use api_json::{Value, json};
use api_kinds::core::service::{has_health_check, has_node_ports, may_have_node_ports};
use api_kinds::{Cause, Reason};
use api_types::View;
use api_types::core::Service;

use super::allocations::Allocations;
use super::balancer_ports::BalancerPorts;
use crate::request::Context;
use crate::{Api, Status};

/// Where node ports are allocated: Kubernetes has no kind for them.
pub(crate) const NODE_PORTS: &str = "/registry/trireme.io/nodeports/";

/// Allocates a node port for each port, and one for the health check. Numbers that the client names
/// come first, so that none of them is drawn for another port.
pub(super) async fn allocate(
    api: &Api,
    context: &Context,
    service: &mut Value,
    old: Option<&Value>,
    allocations: &mut Allocations,
) -> Result<(), Status> {
    if !may_have_node_ports(service) {
        let ports = service["spec"].get_mut("ports").and_then(Value::as_array_mut);
        for port in ports.into_iter().flatten().filter_map(Value::as_object_mut) {
            port.remove("nodePort");
        }
        return Ok(());
    }

    let mut allocator = Allocator { api, context, allocations, balancers: OnceLock::new() };
    let had = old.map(keys).unwrap_or_default();
    let name = service["metadata"]["name"].as_str().unwrap_or_default().to_owned();
    let ports = service["spec"]["ports"].as_array().cloned().unwrap_or_default();
    let named = ports.iter().map(|port| port["nodePort"].as_i64().unwrap_or(0));
    for (index, number) in named.enumerate().filter(|(_, number)| *number != 0) {
        // No range has 0, so a negative number is refused as outside of it.
        let wanted = u64::try_from(number).unwrap_or(0);
        if had.contains(&port_key(wanted)) {
            continue;
        }
        if let Some(why) = allocator.take(service, wanted).await? {
            let field = format!("spec.ports[{index}].nodePort");
            let cause = Cause {
                reason: Reason::Invalid,
                field,
                message: format!("Invalid value: {number}: {why}"),
            };
            return Err(Status::invalid(context.kind, &name, &vec![cause]));
        }
    }

    let allocates_missing = has_node_ports(service);
    for (index, port) in ports.iter().enumerate() {
        if !allocates_missing || node_port(port) != 0 {
            continue;
        }
        let all = service["spec"]["ports"].as_array().map_or(&[][..], Vec::as_slice);
        let number = match of_other_protocol(all, index) {
            Some(number) => number,
            None => allocator.draw(service, "a nodePort").await?,
        };
        service["spec"]["ports"][index]["nodePort"] = number.into();
    }

    if has_health_check(service) {
        health_check_port(&mut allocator, service, &had).await?;
    }
    Ok(())
}

async fn health_check_port(
    allocator: &mut Allocator<'_>,
    service: &mut Value,
    had: &[String],
) -> Result<(), Status> {
    let wanted = service["spec"]["healthCheckNodePort"].as_u64().unwrap_or(0);
    if wanted == 0 {
        let number = allocator.draw(service, "a HealthCheck NodePort 0").await?;
        service["spec"]["healthCheckNodePort"] = number.into();
    } else if !had.contains(&port_key(wanted))
        && let Some(why) = allocator.take(service, wanted).await?
    {
        return Err(Status::internal(format!(
            "failed to allocate requested HealthCheck NodePort {wanted}: {why}"
        )));
    }
    Ok(())
}

/// The node port of a port; 0 for none.
fn node_port(port: &Value) -> u64 {
    port["nodePort"].as_u64().unwrap_or(0)
}

/// The keys allocated to the ports of a Service.
pub(super) fn keys(service: &Value) -> Vec<String> {
    let ports = service["spec"]["ports"].as_array().into_iter().flatten().map(node_port);
    let health_check = service["spec"]["healthCheckNodePort"].as_u64();
    ports.chain(health_check).filter(|number| *number != 0).map(port_key).collect()
}

fn port_key(number: u64) -> String {
    format!("{NODE_PORTS}{number}")
}

/// The node port of the same port with another protocol, which a port shares: DNS over UDP and TCP,
/// for example.
fn of_other_protocol(ports: &[Value], index: usize) -> Option<u64> {
    let port = &ports[index];
    let number = ports
        .iter()
        .filter(|other| other["port"] == port["port"])
        .map(node_port)
        .find(|number| *number != 0)?;
    let taken = ports
        .iter()
        .any(|other| node_port(other) == number && other["protocol"] == port["protocol"]);
    (!taken).then_some(number)
}

/// Allocates the node ports of one write.
struct Allocator<'a> {
    api: &'a Api,
    context: &'a Context,
    allocations: &'a mut Allocations,
    /// Read at the first allocation, which most updates do not make.
    balancers: OnceLock<BalancerPorts>,
}

impl Allocator<'_> {
    /// Allocates the first free node port from a random one on.
    async fn draw(&mut self, service: &Value, what: &str) -> Result<u64, Status> {
        let Self { api, context, allocations, balancers } = self;
        let (first, last) = port_range(api);
        let offset = (api.config.random)() % u128::from(last - first + 1);
        let start = first + u64::try_from(offset).unwrap_or(0);
        let balancers = balancers.get_or_init(|| balancer_ports(api, service));
        let snapshot = api.store.snapshot();
        for number in balancers.candidates((start..=last).chain(first..start)) {
            let key = port_key(number);
            let is_taken = allocations.contains(&key) || snapshot.get(key.as_bytes()).is_some();
            if !is_taken && allocations.add(api, context, key, payload(service)).await? {
                return Ok(number);
            }
        }
        Err(Status::internal(format!("failed to allocate {what}: range is full")))
    }

    /// Allocates a node port that the client names, or returns why it cannot be had. One number may
    /// serve several protocols of the same Service.
    async fn take(&mut self, service: &Value, number: u64) -> Result<Option<String>, Status> {
        let Self { api, context, allocations, balancers } = self;
        let (first, last) = port_range(api);
        if !(first..=last).contains(&number) {
            let range = format!("The range of valid ports is {first}-{last}");
            return Ok(Some(format!("provided port is not in the valid range. {range}")));
        }

        let key = port_key(number);
        if allocations.contains(&key) {
            return Ok(None);
        }
        if let Some(holder) = balancers.get_or_init(|| balancer_ports(api, service)).holder(number)
        {
            return Ok(Some(format!(
                "provided port is already allocated to the load balancer {holder}"
            )));
        }
        let is_free = allocations.add(api, context, key, payload(service)).await?;
        Ok((!is_free).then(|| "provided port is already allocated".to_owned()))
    }
}

/// The first and the last node port.
fn port_range(api: &Api) -> (u64, u64) {
    let (first, last) = api.config.node_ports;
    (first.into(), last.into())
}

fn balancer_ports(api: &Api, service: &Value) -> BalancerPorts {
    let (first, last) = port_range(api);
    BalancerPorts::read(&api.store.snapshot(), Service::of(service), &(first..=last))
}

/// The value of a port's key: the name of its Service.
pub(super) fn payload(service: &Value) -> raft_state::Payload {
    let metadata = &service["metadata"];
    let owner = json!({"namespace": metadata["namespace"], "name": metadata["name"]});
    raft_state::Payload::Opaque(owner.to_string().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_takes_the_number_of_its_other_protocol() {
        let check = |ports: Value, index: usize, expected: Option<u64>| {
            assert_eq!(of_other_protocol(ports.as_array().unwrap(), index), expected, "{ports}");
        };
        let port = |protocol: &str, port: u64, number: u64| json!({"protocol": protocol, "port": port, "nodePort": number});
        check(json!([port("TCP", 53, 0), port("UDP", 53, 30_053)]), 0, Some(30_053));
        check(json!([port("TCP", 53, 0), port("UDP", 54, 30_053)]), 0, None);
        check(json!([port("TCP", 53, 0), port("UDP", 53, 0)]), 0, None);
        check(
            json!([port("TCP", 53, 0), port("UDP", 53, 30_053), port("TCP", 54, 30_053)]),
            0,
            None,
        );
    }
}
