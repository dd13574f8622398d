//! Pod, in the form of `/network/pods`.

use std::net::IpAddr;

use api_json::{Text, Value};
use api_kinds::networking::cidr::parse_all;
use api_kinds::path::{items, text};

use super::port::Port;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Pod {
    pub labels: Value,
    pub node: Text,
    pub addresses: Box<[IpAddr]>,
    pub ports: Box<[Port]>,
}

impl Pod {
    pub fn read(pod: &Value) -> Self {
        Self {
            labels: pod["metadata"]["labels"].clone(),
            node: text(pod, "nodeName").into(),
            addresses: parse_all(pod, "addresses").into(),
            ports: items(pod, "ports").iter().filter_map(Port::read).collect(),
        }
    }
}
