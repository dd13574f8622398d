//! A provider out of process.

use std::time::Duration;

use tonic::transport::{Channel, Endpoint};
use tonic::{Response, Result, async_trait};

use crate::provider::cloud_provider_client::CloudProviderClient;
use crate::provider::{Empty, Instance, LoadBalancer, LoadBalancerStatus, Node, Provider, Route};

/// A provider that needs longer answers with an error, and is asked again.
const CALL_LIMIT: Duration = Duration::from_secs(30);

pub struct Grpc(CloudProviderClient<Channel>);

impl Grpc {
    pub fn new(endpoint: Endpoint) -> Self {
        Self(CloudProviderClient::new(
            endpoint.connect_timeout(CALL_LIMIT).timeout(CALL_LIMIT).connect_lazy(),
        ))
    }
}

#[async_trait]
impl Provider for Grpc {
    async fn instance(&self, node: Node) -> Result<Instance> {
        self.0.clone().get_instance(node).await.map(Response::into_inner)
    }

    async fn ensure_load_balancer(&self, balancer: LoadBalancer) -> Result<LoadBalancerStatus> {
        self.0.clone().ensure_load_balancer(balancer).await.map(Response::into_inner)
    }

    async fn delete_load_balancer(&self, balancer: LoadBalancer) -> Result<()> {
        self.0.clone().delete_load_balancer(balancer).await.map(drop)
    }

    async fn routes(&self) -> Result<Vec<Route>> {
        Ok(self.0.clone().list_routes(Empty {}).await?.into_inner().routes)
    }

    async fn create_route(&self, route: Route) -> Result<()> {
        self.0.clone().create_route(route).await.map(drop)
    }

    async fn delete_route(&self, route: Route) -> Result<()> {
        self.0.clone().delete_route(route).await.map(drop)
    }
}
