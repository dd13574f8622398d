//! The memory of requests: one [`Pool`] that REST, `trireme.v1` and etcd's API reserve from before they allocate.
//!
//! Each tenant has an [`Account`]. A request takes a [`Reservation`] for each [`Stage`] that it passes, and its response is a
//! [`Delivery`]. What a thread allocates and frees without awaiting is not reserved: the number of threads bounds it.

mod account;
mod body;
mod delivery;
mod lane;
mod old_versions;
mod operations;
mod pool;
mod stalls;
#[cfg(test)]
mod tests;

pub use account::{Account, NoRoom, OpenRequest, Reservation, SMALL_BYTES_MAX};
pub use body::BodyError;
pub use delivery::{Delivery, UNCOUNTED_BYTES_MAX};
pub use old_versions::PastError;
pub use operations::count_operations;
pub use pool::{Pool, Stage};
pub use stalls::Connection;
