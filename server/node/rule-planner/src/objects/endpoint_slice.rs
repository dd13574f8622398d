//! EndpointSlice.

use std::net::IpAddr;

use api_json::{Text, Value};
use api_kinds::path::{items, text};

use super::name::Name;
use super::port::Port;

#[derive(Debug)]
pub(crate) struct EndpointSlice {
    pub service: Name,
    pub ports: Box<[Port]>,
    pub endpoints: Box<[Endpoint]>,
}

#[derive(Debug)]
pub(crate) struct Endpoint {
    pub address: IpAddr,
    pub hostname: Text,
    pub node: Text,
    pub is_ready: bool,
    /// Whether it is terminating, and still serves.
    pub is_draining: bool,
    pub for_zones: Box<[Text]>,
    pub for_nodes: Box<[Text]>,
}

impl EndpointSlice {
    pub fn read(slice: &Value) -> Self {
        let metadata = &slice["metadata"];
        Self {
            service: Name::new(text(metadata, "namespace"), text(&metadata["labels"], "kubernetes.io/service-name")),
            ports: items(slice, "ports").iter().filter_map(Port::read).collect(),
            endpoints: items(slice, "endpoints").iter().filter_map(Endpoint::read).collect(),
        }
    }
}

impl Endpoint {
    fn read(endpoint: &Value) -> Option<Self> {
        let conditions = &endpoint["conditions"];
        let hints = |list| items(&endpoint["hints"], list).iter().map(|hint| text(hint, "name").into()).collect();
        Some(Self {
            address: endpoint["addresses"][0].as_str()?.parse().ok()?,
            hostname: text(endpoint, "hostname").into(),
            node: text(endpoint, "nodeName").into(),
            is_ready: conditions["ready"] != false,
            is_draining: conditions["terminating"] == true && conditions["serving"] != false,
            for_zones: hints("forZones"),
            for_nodes: hints("forNodes"),
        })
    }
}
