//! Kinds of the network: Services' addresses and endpoints, Ingress, NetworkPolicy.

pub mod cidr;
pub mod endpoint_slice;
pub mod ingress;
pub mod ingress_class;
pub mod ip_address;
pub mod network_policy;
pub mod service_cidr;

use std::ops::RangeInclusive;

use api_types::core::TypedLocalObjectReference;

use crate::findings::Findings;
use crate::names;
use crate::validation::Cursor;

/// The ports of masters, of the nodes' tunnel and of agents. No Service gets them at a machine's
/// address: it could cut the masters off from each other, and then could not be deleted.
pub const CLUSTER_PORTS: [RangeInclusive<u16>; 4] =
    [2379..=2380, 6440..=6449, 8472..=8472, 10250..=10256];

/// No load balancer gets it at a machine's address: the administrator would be locked out.
pub const SSH_PORT: u16 = 22;

/// Findings about a reference to an object by group, kind and name.
fn typed_reference(reference: Cursor<'_, TypedLocalObjectReference>, findings: &mut Findings) {
    if let Some(group) = reference.find(TypedLocalObjectReference::API_GROUP) {
        group.name(names::dns1123_subdomain, findings);
    }
    reference.field(TypedLocalObjectReference::KIND).required_name(names::path_segment, findings);
    reference.field(TypedLocalObjectReference::NAME).required_name(names::path_segment, findings);
}
