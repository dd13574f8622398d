//! When Services of one namespace can share an address, and the warnings for those that cannot.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::Ipv4Addr;

use api_kinds::core::service::has_health_check;
use api_types::View;
use api_types::core::{Service, ServicePort};

use super::pool::Pool;
use super::requests;
use super::service::name_of;

/// What a Service needs of its address.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Claim<'a> {
    Port(Option<i64>, Option<&'a str>),
    /// One node announces the address, and it needs endpoints of the Service.
    LocalTraffic,
}

fn claims(service: &Service) -> impl Iterator<Item = Claim<'_>> {
    let ports = service.spec().ports().iter();
    ports
        .map(|port| Claim::Port(port.port(), port.text(ServicePort::PROTOCOL)))
        .chain(has_health_check(service.json()).then_some(Claim::LocalTraffic))
}

impl Claim<'_> {
    /// Why two Services cannot both have this claim.
    fn conflict(self, service: &Service, holder: &Service) -> Option<&'static str> {
        let selector = service.spec().selector();
        match self {
            _ if is_same(service, holder) => None,
            Self::Port(..) => Some("Services that share an address need different ports"),
            Self::LocalTraffic if !selector.is_empty() && selector == holder.spec().selector() => {
                None
            }
            Self::LocalTraffic => {
                Some("with externalTrafficPolicy Local, both need the same selector")
            }
        }
    }
}

/// Says why a Service cannot share an address with another of its namespace, as they are.
pub fn conflicts(service: &Service) -> impl Fn(&Service) -> Option<&'static str> {
    let own: HashSet<_> = claims(service).collect();
    move |holder| {
        let mut common = claims(holder).filter(|claim| own.contains(claim));
        common.find_map(|claim| claim.conflict(service, holder))
    }
}

/// An index of the Services on the pool's addresses. A tenant chooses how many there are, and how
/// many ports they have, so a warning must not take a comparison with each.
pub struct Neighbors<'a> {
    pool: &'a Pool,
    /// The first Service with a claim, and the first in conflict with that. Whichever Service is in
    /// conflict over the claim is so with one of these two.
    by_claim: HashMap<(&'a str, Ipv4Addr, Claim<'a>), Vec<&'a Service>>,
    /// A Service on each address of a namespace's sharing key.
    by_key: HashMap<(&'a str, &'a str), BTreeMap<Ipv4Addr, &'a Service>>,
}

impl<'a> Neighbors<'a> {
    pub fn new(pool: &'a Pool, services: &'a [Service]) -> Self {
        let mut index = Self { pool, by_claim: HashMap::new(), by_key: HashMap::new() };
        for service in services {
            let Some(address) = pool.held_by(service).next() else { continue };
            let namespace = service.metadata().namespace();
            for claim in claims(service) {
                let holders = index.by_claim.entry((namespace, address, claim)).or_default();
                match holders[..] {
                    [] => holders.push(service),
                    [first] if claim.conflict(service, first).is_some() => holders.push(service),
                    _ => {}
                }
            }
            let is_moving =
                pool.find(service.spec().load_balancer_ip()).is_some_and(|to| to != address);
            if let Some(key) = requests::sharing_key(service).filter(|_| !is_moving) {
                index.by_key.entry((namespace, key)).or_default().entry(address).or_insert(service);
            }
        }
        index
    }

    /// A warning if a Service is in conflict with another on its address, or is not on the address
    /// of its sharing key.
    pub fn warning(&self, service: &Service) -> Option<String> {
        let address = self.pool.held_by(service).next()?;
        let namespace = service.metadata().namespace();
        let in_conflict = claims(service).find_map(|claim| {
            self.by_claim.get(&(namespace, address, claim))?.iter().find_map(|other| {
                let why = claim.conflict(service, other)?;
                Some(format!("{} has the same address, but {why}", name_of(other)))
            })
        });
        in_conflict.or_else(|| {
            let mut partners =
                self.by_key.get(&(namespace, requests::sharing_key(service)?))?.iter();
            let (_, other) = partners.find(|(at, it)| **at != address && !is_same(service, it))?;
            Some(format!(
                "MetalLB's annotation allow-shared-ip is ignored: {} has another address. \
                 To move a Service, set spec.loadBalancerIP",
                name_of(other)
            ))
        })
    }
}

fn is_same(service: &Service, other: &Service) -> bool {
    service.metadata().uid() == other.metadata().uid()
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    fn pool() -> Pool {
        Pool(vec!["198.51.100.1-198.51.100.9".parse().unwrap()])
    }

    /// A Service on the pool's first address. With a selector, its traffic policy is Local.
    fn service(uid: usize, ports: impl Iterator<Item = usize>, app: Option<&str>) -> Service {
        let ports: Vec<_> = ports.map(|port| json!({"port": port, "protocol": "TCP"})).collect();
        let selector = app.filter(|app| !app.is_empty()).map(|app| json!({"app": app}));
        Service::from_json(json!({
            "metadata": {"namespace": "test", "name": format!("s{uid}"), "uid": uid.to_string(),
                "annotations": {"metallb.io/allow-shared-ip": "key"}},
            "spec": {"type": "LoadBalancer", "ports": ports, "selector": selector,
                "externalTrafficPolicy": if app.is_some() { "Local" } else { "Cluster" }},
            "status": {"loadBalancer": {"ingress": [{"ip": "198.51.100.1"}]}},
        }))
    }

    #[test]
    fn the_index_finds_each_conflict_among_four_services() {
        const APPS: [Option<&str>; 4] = [None, Some(""), Some("a"), Some("b")];
        let pool = pool();
        // Three bits for each Service: its selector, and whether it has a common port.
        for bits in 0..1 << 12 {
            let shape = |uid: usize| (bits >> (3 * uid)) & 7;
            let port = |uid: usize| if shape(uid) < 4 { 80 } else { 81 + uid };
            let one = |uid| service(uid, [port(uid)].into_iter(), APPS[shape(uid) % 4]);
            let all: Vec<_> = (0..4).map(one).collect();
            let neighbors = Neighbors::new(&pool, &all);
            for own in &all {
                let has_conflict = all.iter().any(|other| conflicts(own)(other).is_some());
                assert_eq!(neighbors.warning(own).is_some(), has_conflict, "{bits:04o}");
            }
        }
    }

    /// In pairs, these would take 400 million comparisons of Services, and as many of ports.
    #[test]
    fn many_services_and_many_ports_on_one_address() {
        let mut all: Vec<_> = (0..20_000).map(|n| service(n, n + 1..n + 2, Some("a"))).collect();
        all.push(service(20_000, 20_001..40_000, None));
        all.push(service(20_001, 39_999..60_000, None));
        let pool = pool();
        let neighbors = Neighbors::new(&pool, &all);
        let warned = all.iter().filter(|service| neighbors.warning(service).is_some());
        let warned: Vec<_> = warned.map(|service| service.metadata().name()).collect();
        assert_eq!(warned, ["s20000", "s20001"]);

        let newcomer = |ports| {
            let mut service = service(99_999, ports, None);
            service.json_mut()["status"] = json!({});
            pool.choose(&service, &all).unwrap().to_string()
        };
        assert_eq!(newcomer(60_000..65_000), "198.51.100.1");
        assert_eq!(newcomer(59_999..65_000), "198.51.100.2");
    }

    #[test]
    fn a_partner_that_is_about_to_move_causes_no_warning() {
        let pool = pool();
        for (requested, is_warned) in [("", true), ("198.51.100.2", true), ("198.51.100.1", false)]
        {
            let mut all = [service(0, 80..81, None), service(1, 81..82, None)];
            let partner = all[1].json_mut();
            partner["status"]["loadBalancer"]["ingress"] = json!([{"ip": "198.51.100.2"}]);
            partner["spec"]["loadBalancerIP"] = requested.into();
            let warning = Neighbors::new(&pool, &all).warning(&all[0]);
            assert_eq!(warning.is_some(), is_warned, "{requested}");
        }
    }
}
