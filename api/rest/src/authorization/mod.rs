//! Authorization: whether a user may do something. Administrators, the Node authorizer, RBAC, and a webhook, in this order.

pub(crate) mod attributes;
pub(crate) mod chain;
pub(crate) mod escalation;
pub(crate) mod node;
pub(crate) mod rbac;
pub(crate) mod read_barrier;
pub(crate) mod request_info;
pub(crate) mod state;
pub(crate) mod streams;
pub(crate) mod watch_permit;
mod webhook;

pub(crate) use attributes::{Attributes, Decision};
pub(crate) use chain::{allowed, authorize_request, check_creation, forbidden, is_always_allowed, with_policy};
