//! Role-based access control.

pub(crate) mod authorizer;
pub(crate) mod default_policy;
pub(crate) mod policy;
pub(crate) mod rule;
