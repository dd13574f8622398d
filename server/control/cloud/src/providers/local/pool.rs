//! The pool of `--load-balancer-pool`, and the choice of a Service's address from it.
//!
//! Services of one namespace can share an address. Those of different namespaces never do, because
//! either could later take the other's port.

use std::collections::{BTreeSet, HashMap};
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::str::FromStr;

use api_kinds::networking::cidr::IpNet;
use api_types::View;
use api_types::core::{Service, ServiceSpec};
use tonic::{Result, Status};

use super::requests;
use super::service::{ingress, name_of};
use super::sharing::conflicts;

/// A part of the pool: an IPv4 address, `FIRST-LAST`, or the hosts of a CIDR.
#[derive(Clone, Debug)]
pub struct AddressRange(RangeInclusive<Ipv4Addr>);

impl FromStr for AddressRange {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        let ends = match text.parse() {
            Ok(IpNet::V4(range)) => range.hosts().next().zip(range.hosts().next_back()),
            _ => first.parse().ok().zip(last.parse().ok()),
        };
        let range = ends.map(|(first, last)| first..=last).filter(|range| !range.is_empty());
        range
            .map(Self)
            .ok_or("expected IPv4 addresses, as 192.0.2.200-192.0.2.250 or 192.0.2.192/26")
    }
}

pub struct Pool(pub Vec<AddressRange>);

impl Pool {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The address of the pool that a text names.
    pub fn find(&self, text: &str) -> Option<Ipv4Addr> {
        let address = text.parse().ok()?;
        self.0.iter().any(|range| range.0.contains(&address)).then_some(address)
    }

    /// The addresses of the pool in a Service's status.
    pub fn held_by(&self, service: &Service) -> impl Iterator<Item = Ipv4Addr> {
        ingress(service).iter().filter_map(|point| self.find(point.ip()))
    }

    /// The first of these: the Service's `loadBalancerIP`, the address that it has, that of
    /// MetalLB's annotation, that of a Service with the same sharing key, and an unused one.
    pub fn choose(&self, service: &Service, others: &[Service]) -> Result<Ipv4Addr> {
        let requested = service.spec().load_balancer_ip();
        if !requested.is_empty() {
            return self.grant(requested, service, others);
        }
        let obstacle = self.obstacles(service, others);
        let is_usable = |address: &Ipv4Addr| obstacle(*address).is_none();
        if let Some(address) = self.held_by(service).find(is_usable) {
            return Ok(address);
        }
        if let Some(annotated) = requests::annotated_address(service) {
            return self.grant(annotated, service, others);
        }

        let key = requests::sharing_key(service);
        let partners = others.iter().filter(|it| key.is_some() && requests::sharing_key(it) == key);
        let of_partners: BTreeSet<_> = partners.flat_map(|partner| self.held_by(partner)).collect();
        let shared = of_partners.into_iter().find(is_usable);
        let taken: BTreeSet<_> = others.iter().flat_map(|other| self.held_by(other)).collect();
        let mut all = self.0.iter().flat_map(|range| range.0.clone());
        shared
            .or_else(|| all.find(|address| !taken.contains(address)))
            .ok_or_else(|| Status::resource_exhausted("--load-balancer-pool has no free address"))
    }

    /// A requested address, if the Service can have it.
    pub fn grant(
        &self,
        requested: &str,
        service: &Service,
        others: &[Service],
    ) -> Result<Ipv4Addr> {
        let refusal = |why: &str| {
            Status::failed_precondition(format!(
                "{requested} is not a free address of --load-balancer-pool: {why}"
            ))
        };
        let address = self.find(requested).ok_or_else(|| refusal("add it, or ask for another"))?;
        self.obstacles(service, others)(address).map_or(Ok(address), |why| Err(refusal(&why)))
    }

    /// Says why a Service cannot have an address beside the Services that have it. One that has it
    /// already keeps it in a conflict within its namespace: that may be the other's edit, or the
    /// first half of an upgrade.
    fn obstacles(
        &self,
        service: &Service,
        others: &[Service],
    ) -> impl Fn(Ipv4Addr) -> Option<String> {
        let mut holders = HashMap::<_, Vec<_>>::new();
        for other in others {
            for address in self.held_by(other) {
                holders.entry(address).or_default().push(other);
            }
        }
        let conflict = conflicts(service);
        move |address| {
            let is_new = self.held_by(service).all(|held| held != address);
            holders.get(&address)?.iter().find_map(|holder| {
                let why = match foreign(service, holder) {
                    None if is_new => conflict(holder),
                    why => why,
                }?;
                Some(format!("{} has it, and {why}", name_of(holder)))
            })
        }
    }
}

/// Why two Services never share an address.
fn foreign(service: &Service, holder: &Service) -> Option<&'static str> {
    if service.metadata().namespace() != holder.metadata().namespace() {
        Some("only Services of one namespace share an address")
    } else if holder.spec().has(ServiceSpec::LOAD_BALANCER_CLASS) {
        Some("it belongs to another controller")
    } else {
        None
    }
}
