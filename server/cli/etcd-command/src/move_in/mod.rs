//! Moving in: makes a store from the data directories of a stopped etcd cluster, whose files stay
//! as they are.
//!
//! Members stop at different points of the log. So all of them convert the same data: the database
//! of the member whose log ends highest, and the rest of that log.
//! `docs/decisions/api/in-etcds-place.md` has the reasons.

pub(crate) mod data_dir;
mod membership;
pub(crate) mod source;
pub(crate) mod store;
pub(crate) mod transfer;
mod v2_store;
