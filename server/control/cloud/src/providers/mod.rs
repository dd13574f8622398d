//! The providers, and the flag that chooses one.

mod grpc;
mod local;

use std::net::Ipv4Addr;
use std::str::FromStr;

use tonic::transport::Endpoint;

pub use self::local::AddressRange;
use crate::cluster::Cluster;
use crate::provider::Provider;

/// The value of `--cloud-provider`.
#[derive(Clone, Debug, Default)]
pub enum ProviderChoice {
    /// Load balancers without a cloud.
    #[default]
    Local,
    /// No provider: another program does this work through the API.
    External,
    /// A provider out of process.
    Grpc(Box<Endpoint>),
}

impl ProviderChoice {
    pub(crate) fn open(
        self,
        cluster: &Cluster,
        pool: Vec<AddressRange>,
        virtual_address: Option<Ipv4Addr>,
    ) -> Option<Box<dyn Provider>> {
        match self {
            Self::Local => {
                let pool = local::Pool(pool);
                Some(Box::new(local::Local { cluster: cluster.clone(), pool, virtual_address }))
            }
            Self::External => None,
            Self::Grpc(endpoint) => Some(Box::new(grpc::Grpc::new(*endpoint))),
        }
    }
}

impl FromStr for ProviderChoice {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match (text, Endpoint::from_shared(text.to_owned())) {
            ("local", _) => Ok(Self::Local),
            ("external", _) => Ok(Self::External),
            (_, Ok(endpoint)) if text.starts_with("unix:///") || text.starts_with("http://") => {
                Ok(Self::Grpc(Box::new(endpoint)))
            }
            _ => Err("expected local, external, unix:///PATH or http://HOST:PORT"),
        }
    }
}
