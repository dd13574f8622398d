//! Tests of the etcd API over a store in one process, as clients use it: framed messages in, frames
//! and trailers out.

mod client;
mod elections;
mod gateway;
mod kv;
mod lagging;
mod leases;
mod locks;
mod maintenance;
mod memory;
mod txn;
mod users;
mod watches;
