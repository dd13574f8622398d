//! Auditing: a record of who asked for what and how it ended, as events of `audit.k8s.io/v1`.

pub(crate) mod annotations;
pub(crate) mod buffer;
mod event;
pub(crate) mod grpc_call;
mod history;
pub(crate) mod policy;
pub(crate) mod record;
mod webhook;

pub(crate) use annotations::annotate;
