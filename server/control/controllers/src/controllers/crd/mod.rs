//! The life of a CustomResourceDefinition: its names, the migration of its objects, and its
//! deletion.

pub(super) mod finalizer;
pub(super) mod naming;
mod status;
pub(super) mod storage_migration;
