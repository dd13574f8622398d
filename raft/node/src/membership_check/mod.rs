//! Fencing: the I/O of the membership check. `raft/membership` decides whether this member may
//! found, join, vote and acknowledge; these modules bring it the facts, and carry out its
//! decisions.

mod empty_directory;
pub(crate) mod facts;
pub(crate) mod gate;
pub(crate) mod inquiry;
pub(crate) mod repairing;
pub(crate) mod running;
pub(crate) mod starting;
