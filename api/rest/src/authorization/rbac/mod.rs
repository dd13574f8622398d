//! Role-based access control.
//!
//! A Role is read as a ClusterRole, which has all its fields, and a ClusterRoleBinding as a
//! RoleBinding, which has the same.

pub(crate) mod authorizer;
pub(crate) mod default_policy;
pub(crate) mod policy;
pub(crate) mod rule;
