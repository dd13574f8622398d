//! Addresses of simulated nodes and their pods.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::sync::Arc;

use api_types::core::Pod;
use parking_lot::Mutex;

/// The hosts of a /24 that pods get. As on a real node, the first is the gateway's.
const POD_HOSTS: RangeInclusive<u8> = 2..=254;

/// The address of a node: simulated nodes share the loopback range.
pub(crate) fn node_address(number: u32) -> Ipv4Addr {
    Ipv4Addr::from(u32::from(Ipv4Addr::new(127, 1, 0, 1)) + number)
}

/// The `index`-th pod address of a node. Each node has a /24, counted up from 10.244.0.0.
pub(crate) fn pod_address(number: u32, index: u8) -> Ipv4Addr {
    Ipv4Addr::from(u32::from(Ipv4Addr::new(10, 244, 0, 0)) + (number << 8) + u32::from(index))
}

/// The pod addresses of one node.
pub(crate) struct PodAddresses {
    number: u32,
    taken: Arc<Mutex<BTreeSet<Ipv4Addr>>>,
}

/// A pod's address, which is free again when this is dropped.
pub(crate) struct PodAddress {
    pub ip: Ipv4Addr,
    taken: Arc<Mutex<BTreeSet<Ipv4Addr>>>,
}

impl PodAddresses {
    pub fn new(number: u32) -> Self {
        Self { number, taken: Arc::default() }
    }

    /// The address in a pod's status if that is free, else the first free one. `None` for a pod
    /// that needs none, or when all are taken.
    pub fn take(&self, pod: &Pod) -> Option<PodAddress> {
        if pod.spec().host_network() == Some(true) || pod.status().is_finished() {
            return None;
        }
        let mut taken = self.taken.lock();
        let all = POD_HOSTS.map(|host| pod_address(self.number, host));
        let mut free = all.filter(|ip| !taken.contains(ip));
        let reported = pod.status().pod_ip().parse().ok();
        let ip = free.clone().find(|ip| Some(*ip) == reported).or_else(|| free.next())?;
        taken.insert(ip);
        Some(PodAddress { ip, taken: self.taken.clone() })
    }
}

impl Drop for PodAddress {
    fn drop(&mut self) {
        self.taken.lock().remove(&self.ip);
    }
}

#[cfg(test)]
mod tests {
    use api_json::json;
    use api_types::View;

    use super::*;

    #[test]
    fn a_pod_keeps_the_address_that_it_has_reported() {
        let addresses = PodAddresses::new(1);
        let mut held = Vec::new();
        for (pod, expected) in [
            (json!({"status": {"podIP": "10.244.1.7"}}), Some("10.244.1.7")),
            (json!({"status": {"podIP": "10.244.1.7"}}), Some("10.244.1.2")),
            (json!({"status": {"podIP": "10.244.1.0"}}), Some("10.244.1.3")),
            (json!({"status": {"podIP": "10.244.1.4", "phase": "Succeeded"}}), None),
            (json!({"spec": {"hostNetwork": true}}), None),
            (json!({}), Some("10.244.1.4")),
        ] {
            let address = addresses.take(Pod::of(&pod));
            assert_eq!(address.as_ref().map(|it| it.ip.to_string()).as_deref(), expected, "{pod}");
            held.push(address);
        }

        held.clear();
        let next = addresses.take(Pod::of(&json!({}))).unwrap();
        assert_eq!(next.ip, pod_address(1, 2));
    }
}
