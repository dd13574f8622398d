//! The service resolver: a Service's port becomes one of its ready endpoints.
//!
//! Masters run no service proxy, so they never dial a cluster IP (kube-apiserver's `--enable-aggregator-routing`).

use api_kinds::path::{items, text};
use raft_state::Snapshot;
use serde_json::Value;

use crate::Api;
use crate::dialer::{DialError, Peer};
use crate::storage::cached_forms::decoded;

/// A port of a Service.
#[derive(Clone, Copy)]
pub(crate) enum ServicePort<'a> {
    Number(u16),
    /// Empty for the port without a name.
    Name(&'a str),
}

/// A ready endpoint, chosen at random, without TLS.
pub(crate) fn resolve(api: &Api, namespace: &str, name: &str, port: ServicePort<'_>) -> Result<Peer, DialError> {
    let mut ready = endpoints(&api.store.snapshot(), namespace, name, port)?;
    let chosen = (api.config.random)()
        .checked_rem(ready.len() as u128)
        .ok_or_else(|| DialError::NoEndpoints(name.to_owned()))?;
    Ok(ready.swap_remove(chosen as usize))
}

/// All ready endpoints.
pub(crate) fn endpoints(
    snapshot: &Snapshot,
    namespace: &str,
    name: &str,
    port: ServicePort<'_>,
) -> Result<Vec<Peer>, DialError> {
    let service = snapshot.get(format!("/registry/core/services/{namespace}/{name}").as_bytes());
    let spec = &decoded(service.ok_or_else(|| DialError::NoService(name.to_owned()))?)["spec"];
    let port_name = match port {
        ServicePort::Name(port) => port,
        ServicePort::Number(port) if spec["type"] == "ExternalName" => {
            return Ok(vec![Peer { host: text(spec, "externalName").to_owned(), port, node: None, tls: None }]);
        }
        ServicePort::Number(port) => {
            let found = items(spec, "ports")
                .iter()
                .find(|found| found["protocol"] == "TCP" && port_number(&found["port"]) == Some(port));
            text(found.ok_or_else(|| DialError::NoPort { service: name.to_owned(), port: port.to_string() })?, "name")
        }
    };
    let prefix = format!("/registry/discovery.k8s.io/endpointslices/{namespace}/");
    let slices = snapshot.range(prefix.as_bytes(), None).map(|entry| decoded(entry));
    let mut ready = Vec::new();
    for slice in slices.filter(|slice| slice["metadata"]["labels"]["kubernetes.io/service-name"] == name) {
        let port = items(slice, "ports").iter().find(|port| text(port, "name") == port_name);
        let Some(port) = port.and_then(|port| port_number(&port["port"])) else { continue };
        for endpoint in items(slice, "endpoints") {
            // An endpoint that does not say is ready.
            if endpoint["conditions"]["ready"].as_bool() != Some(false) {
                let node = endpoint["nodeName"].as_str().map(str::to_owned);
                ready.push(Peer {
                    host: endpoint["addresses"][0].as_str().unwrap_or_default().to_owned(),
                    port,
                    node,
                    tls: None,
                });
            }
        }
    }
    Ok(ready)
}

/// The port that a field names; `None` for 0.
pub(crate) fn port_number(field: &Value) -> Option<u16> {
    u16::try_from(field.as_u64()?).ok().filter(|port| *port != 0)
}
