//! The cluster's DNS zone, which turns records into responses.

use std::collections::BTreeSet;

use hickory_proto::ProtoError;
use hickory_proto::op::{Message, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::{CNAME, PTR, SOA, SRV, TXT};
use hickory_proto::rr::{Name, RData, Record, RecordType};

use super::records::{self, Record as Data};
use crate::cluster::Cluster;

/// The server is on the client's node, so asking again costs little.
const TTL_S: u32 = 5;
/// All targets of an SRV record are equal.
const SRV_WEIGHT: u16 = 100;

/// The zone of the cluster's domain, the nodes' names, and the reverse zones of their addresses.
pub struct Zone {
    origin: Name,
    soa: Record,
}

impl Zone {
    /// The zone of a domain.
    ///
    /// # Errors
    /// When the domain is no DNS name.
    pub fn new(domain: &str) -> Result<Self, ProtoError> {
        let origin = Name::from_ascii(domain)?.append_domain(&Name::root())?;
        // The serial and the times are for secondary servers, of which there are none.
        let soa = SOA::new(
            origin.prepend_label("ns")?,
            origin.prepend_label("hostmaster")?,
            1,
            7200,
            1800,
            86400,
            TTL_S,
        );
        Ok(Self { soa: Record::from_rdata(origin.clone(), TTL_S, RData::SOA(soa)), origin })
    }

    /// `None` when the name is not the cluster's.
    pub fn answer(&self, cluster: &Cluster, query: &Query) -> Option<Message> {
        let is_forward = self.origin.zone_of(&query.name);
        let of_node = || records::node_addresses(cluster, &dotted(query.name.iter()));
        let found = if is_forward {
            self.lookup(cluster, &query.name).or_else(of_node)
        } else if matches!(query.query_type, RecordType::A | RecordType::AAAA)
            && let Some(addresses) = of_node()
        {
            // Other servers may have a node's other records, such as MX.
            Some(addresses)
        } else {
            // An address outside the cluster is for other servers to answer.
            let records = Self::reverse(cluster, &query.name)?;
            (!records.is_empty()).then_some(records)
        };

        let code = if found.is_some() { ResponseCode::NoError } else { ResponseCode::NXDomain };
        let mut response = Message::error_msg(0, OpCode::Query, code);
        response.metadata.authoritative = true;

        let is_asked = |kind| {
            query.query_type == RecordType::ANY
                || [query.query_type, RecordType::CNAME].contains(&kind)
        };
        let soa = (query.name == self.origin).then(|| self.soa.clone());
        response.answers = self
            .records(&query.name, found)
            .chain(soa)
            .filter(|record| is_asked(record.record_type()))
            .collect();

        if response.answers.is_empty() && is_forward {
            response.authorities.push(self.soa.clone());
        }
        Some(response)
    }

    fn lookup(&self, cluster: &Cluster, name: &Name) -> Option<BTreeSet<Data>> {
        let own_labels = name.iter().take(name.iter().count() - self.origin.iter().count());
        records::lookup(cluster, &dotted(own_labels))
    }

    fn reverse(cluster: &Cluster, name: &Name) -> Option<BTreeSet<Data>> {
        let range = name.parse_arpa_name().ok()?;
        if range.prefix_len() != range.max_prefix_len() {
            return None;
        }
        records::reverse(cluster, range.addr())
    }

    fn records(&self, name: &Name, found: Option<BTreeSet<Data>>) -> impl Iterator<Item = Record> {
        found
            .into_iter()
            .flatten()
            .filter_map(|data| Some(Record::from_rdata(name.clone(), TTL_S, self.rdata(data)?)))
    }

    fn rdata(&self, data: Data) -> Option<RData> {
        let below =
            |origin: &Name, name: String| Name::from_ascii(name).ok()?.append_domain(origin).ok();
        Some(match data {
            Data::Address(address) => address.into(),
            Data::Service(port, name) => {
                RData::SRV(SRV::new(0, SRV_WEIGHT, port, below(&self.origin, name)?))
            }
            Data::Pointer(name) => RData::PTR(PTR(below(&self.origin, name)?)),
            Data::NodePointer(name) => RData::PTR(PTR(below(&Name::root(), name)?)),
            Data::Alias(name) => RData::CNAME(CNAME(below(&Name::root(), name)?)),
            Data::Text(text) => RData::TXT(TXT::try_from(text.to_owned()).ok()?),
        })
    }
}

/// Labels as a name in lower case, without a final dot.
fn dotted<'a>(labels: impl Iterator<Item = &'a [u8]>) -> String {
    labels.map(String::from_utf8_lossy).collect::<Vec<_>>().join(".").to_ascii_lowercase()
}
