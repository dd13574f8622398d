//! Tests of the state machine through its public interface.

mod model;
mod object_history;
mod transaction;
mod txn;
mod watch_cache;
mod watch_model;
