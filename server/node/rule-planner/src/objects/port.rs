//! Ports and their protocols.

use api_json::{Text, Value};
use api_kinds::path::text;
use serde::{Deserialize, Serialize};

/// A transport protocol. It is displayed as nftables and SRV records spell it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Protocol {
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
    /// SCTP.
    Sctp,
}

impl Protocol {
    /// The protocol of a name in either case; TCP by default.
    pub fn named(name: &str) -> Self {
        match name {
            "UDP" | "udp" => Self::Udp,
            "SCTP" | "sctp" => Self::Sctp,
            _ => Self::Tcp,
        }
    }
}

impl std::fmt::Display for Protocol {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Sctp => "sctp",
        })
    }
}

/// A port of a Service, an EndpointSlice or a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Port {
    pub name: Text,
    pub protocol: Protocol,
    pub number: u16,
    /// Only a Service's port can have one.
    pub node_port: Option<u16>,
}

impl Port {
    pub fn read(port: &Value) -> Option<Self> {
        Some(Self {
            name: text(port, "name").into(),
            protocol: Protocol::named(text(port, "protocol")),
            number: port_number(&port["port"]).or(port_number(&port["containerPort"]))?,
            node_port: port_number(&port["nodePort"]),
        })
    }

    /// The number of the port with a name and a protocol.
    pub fn find(ports: &[Self], name: &str, protocol: Protocol) -> Option<u16> {
        ports.iter().find(|port| port.name == name && port.protocol == protocol).map(|port| port.number)
    }
}

pub(super) fn port_number(number: &Value) -> Option<u16> {
    u16::try_from(number.as_u64()?).ok().filter(|number| *number != 0)
}
