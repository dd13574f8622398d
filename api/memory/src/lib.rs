//! The memory of clients: one [`Pool`] that REST, `trireme.v1` and etcd's API reserve from before
//! they allocate.
//!
//! 1. A client may take three quarters of what the others leave. So no client waits while there is
//!    memory, and the client that holds most waits first: `shares.rs`.
//! 2. When that does not help, the connections that hold most are closed: `eviction.rs`.
//!
//! Each connection has an [`Account`], from which its requests take [`Reservation`]s. A response is
//! a [`Delivery`]. What a thread allocates and frees without awaiting is not reserved: the number
//! of threads bounds it.

mod account;
mod body;
mod connection;
mod delivery;
mod eviction;
mod old_versions;
mod operations;
mod pool;
mod shares;
#[cfg(test)]
mod tests;
mod usage;

pub use account::{Account, NoRoom, Reservation, STREAM_BYTES};
pub use body::BodyError;
pub use delivery::{Delivery, UNCOUNTED_BYTES_MAX};
pub use eviction::HeapLevel;
pub use old_versions::PastError;
pub use operations::{count_fields, count_operations};
pub use pool::{Pool, PoolSize, Shortage, Tenant};
pub use usage::MemoryStage;
