//! The inputs from which rules are generated.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use crate::attachment::Attachment;
use crate::cluster::Cluster;
use crate::local_node::LocalNode;

pub(crate) struct Inputs<'a> {
    pub node: &'a LocalNode,
    pub zone: &'a str,
    pub cluster: &'a Cluster,
    pub attachments: &'a [Attachment],
    pub master_addresses: &'a [IpAddr],
    pub unreachable_masters: &'a BTreeSet<SocketAddr>,
}
