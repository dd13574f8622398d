//! Objects in the store: their encoding, reads at a resourceVersion, and writes that are retried
//! when an object has changed.

pub(crate) mod attribution;
pub(crate) mod cached_forms;
pub(crate) mod codec;
pub(crate) mod conflict_queue;
mod index_refresh;
pub(crate) mod lazy_index;
mod partial_decoder;
pub(crate) mod partial_object;
pub(crate) mod pods_by_node;
pub(crate) mod quota_queue;
pub(crate) mod read;
pub(crate) mod retry;
pub(crate) mod selection_predicate;
pub(crate) mod staging;
pub(crate) mod watch_index;
pub(crate) mod write;
mod write_error;
