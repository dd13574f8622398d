//! The history of objects, served: the list of changes, the API at a past moment, purges, and the
//! leader's upkeep.

mod access;
mod budget;
pub(crate) mod changes;
mod moment;
pub(crate) mod past;
pub(crate) mod purge;
mod table;
mod upkeep;

pub(crate) use moment::Moment;
