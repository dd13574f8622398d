//! What masters serve beside the Kubernetes API: gRPC, etcd's API, monitoring, the web page.

pub mod etcd;
pub mod grpc;
pub mod master_discovery;
pub mod metrics_port;
pub mod monitoring;
pub mod reencryption;
pub mod revocation_check;
pub mod ui;
