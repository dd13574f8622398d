//! What a Service asks of its load balancer in the terms of MetalLB and of k3s' ServiceLB, which
//! charts use. A request is either followed or gets a warning.

use std::net::Ipv4Addr;

use api_types::core::Service;

use super::pool::Pool;
use super::service::ingress;

/// The prefixes of MetalLB's annotations. As in MetalLB, the first takes precedence.
const METALLB: [&str; 2] = ["metallb.io/", "metallb.universe.tf/"];
const ADDRESSES: &str = "loadBalancerIPs";
const SHARING_KEY: &str = "allow-shared-ip";
/// MetalLB writes this annotation itself, so it is no request.
const ALLOCATED_FROM: &str = "ip-allocated-from-pool";
/// The prefix of ServiceLB's labels and annotations, which choose the nodes.
const SERVICE_LB: &str = "svccontroller.k3s.cattle.io/";
/// The most messages about one Service. Each is an Event, and annotations can ask for thousands.
const MESSAGES_MAX: usize = 10;

fn metallb_annotation<'a>(service: &'a Service, name: &str) -> Option<&'a str> {
    let annotations = service.metadata().annotations();
    let mut values = METALLB.iter().map(|prefix| annotations.at(&format!("{prefix}{name}")));
    values.find(|value| !value.is_empty())
}

/// The address in MetalLB's annotation. Of one for each family, it is the IPv4 one.
pub fn annotated_address(service: &Service) -> Option<&str> {
    let list = metallb_annotation(service, ADDRESSES)?;
    list.split(',').map(str::trim).find(|it| it.parse::<Ipv4Addr>().is_ok()).or(Some(list))
}

/// Services with the same key ask for one address.
pub fn sharing_key(service: &Service) -> Option<&str> {
    metallb_annotation(service, SHARING_KEY)
}

/// A message for each request that a Service's load balancer does not follow.
pub fn ignored(service: &Service, pool: &Pool) -> Vec<String> {
    let metadata = service.metadata();
    let keys = metadata.annotations().iter().chain(metadata.labels().iter());
    let mut messages: Vec<_> = keys.filter_map(|(key, _)| ignored_key(key)).collect();

    // A Service without an address has an event that says why.
    let points = ingress(service);
    let lacks = |address: &str| !points.is_empty() && points.iter().all(|it| it.ip() != address);
    let mut note = |source: &str, address: &str, step_in_pool: &str| {
        if !address.is_empty() && lacks(address) {
            let step = match pool.find(address) {
                Some(_) => step_in_pool,
                None => "only an IPv4 address of --load-balancer-pool can be chosen",
            };
            messages.push(format!("{source} asks for {address}, and is ignored: {step}"));
        }
    };
    note(
        "spec.loadBalancerIP",
        service.spec().load_balancer_ip(),
        "another Service has that address, or this one is on the virtual address",
    );
    for address in metallb_annotation(service, ADDRESSES).unwrap_or_default().split(',') {
        let step = "to move a Service that has an address, set spec.loadBalancerIP";
        note("MetalLB's annotation loadBalancerIPs", address.trim(), step);
    }
    messages.truncate(MESSAGES_MAX);
    messages
}

fn ignored_key(key: &str) -> Option<String> {
    if key.starts_with(SERVICE_LB) {
        return Some(format!(
            "{key} is ignored: to keep load balancers off a node, label it \
             node.kubernetes.io/exclude-from-external-load-balancers"
        ));
    }
    let name = METALLB.iter().find_map(|prefix| key.strip_prefix(prefix))?;
    (![ADDRESSES, SHARING_KEY, ALLOCATED_FROM].contains(&name)).then(|| {
        format!(
            "{key} is ignored: choose an address of --load-balancer-pool with spec.loadBalancerIP, \
             or install MetalLB and set --cloud-provider=external"
        )
    })
}
