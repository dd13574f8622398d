//! The fields of API objects that controllers read.

mod job_pod;
mod labels;
pub(crate) mod lazy_object;
mod meta;
pub mod node;
mod object;
mod pod;
mod pod_claims;
mod resource;
pub mod service;
pub mod storage;
mod toleration;
mod workload;

pub use job_pod::{JOB_TRACKING, JobPod};
pub use labels::Labels;
pub use lazy_object::LazyObject;
pub use meta::{FOREGROUND, Meta, ORPHAN, Owner};
pub use node::NodeExt;
pub use object::{Object, Parsed};
pub use pod::{Fencing, NamedPort, Phase, Pod};
pub use pod_claims::PodClaims;
pub use resource::{HasStatus, Resource};
pub use storage::VolumeOrClaim;
pub use toleration::{Toleration, tolerated_us};
pub use workload::{Deployment, ReplicaSet, RollingUpdate, amount};
