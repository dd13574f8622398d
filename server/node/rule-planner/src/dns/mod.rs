//! The cluster's DNS: its records, and the messages that carry them.

mod message;
mod records;
mod zone;

pub use message::{encode, parse};
pub use records::{Record, lookup, reverse};
pub use zone::Zone;
