//! The interface of a cloud. `proto/cloud.proto` is the same interface out of process, and says
//! what each call means.

use api_types::core::Service;
use tonic::{Result, Status, async_trait};

pub use self::messages::*;

#[allow(unused_qualifications, reason = "generated")]
mod messages {
    tonic::include_proto!("trireme.cloud.v1");
}

/// Gives a warning for each setting of a Service that its load balancer does not follow.
pub type IgnoredSettings<'a> = Box<dyn Fn(&Service) -> Vec<String> + Send + Sync + 'a>;

#[async_trait]
pub trait Provider: Send + Sync {
    /// Whether it manages anything outside the cluster's objects. If not, only
    /// `ensure_load_balancer` is called.
    fn has_resources(&self) -> bool {
        true
    }

    async fn instance(&self, _: Node) -> Result<Instance> {
        Err(Status::unimplemented("instances"))
    }

    async fn ensure_load_balancer(&self, balancer: LoadBalancer) -> Result<LoadBalancerStatus>;

    /// `_all` are the Services with load balancers.
    fn ignored_settings<'a>(&'a self, _all: &'a [Service]) -> IgnoredSettings<'a> {
        Box::new(|_| Vec::new())
    }

    async fn delete_load_balancer(&self, _: LoadBalancer) -> Result<()> {
        Ok(())
    }

    async fn routes(&self) -> Result<Vec<Route>> {
        Err(Status::unimplemented("routes"))
    }

    async fn create_route(&self, _: Route) -> Result<()> {
        Err(Status::unimplemented("routes"))
    }

    async fn delete_route(&self, _: Route) -> Result<()> {
        Err(Status::unimplemented("routes"))
    }
}
