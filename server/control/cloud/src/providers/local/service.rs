//! What all parts of the local provider read of a Service.

use api_types::core::{LoadBalancerIngress, Service};

/// A Service in the words of a message.
pub fn name_of(service: &Service) -> String {
    format!("the Service {}/{}", service.metadata().namespace(), service.metadata().name())
}

pub fn ingress(service: &Service) -> &[LoadBalancerIngress] {
    service.status().load_balancer().ingress()
}
